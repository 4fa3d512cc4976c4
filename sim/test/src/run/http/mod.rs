//! Operations over HTTP: their templates, redirects, and the meaning of responses.

mod exchange;
mod tls;

use std::time::Duration;

use serde_json::Value;
use starling_world::time;

pub(super) use self::exchange::Outgoing;
use self::exchange::Response;
use super::client::{Miss, Reply, Request};
use super::wire;
use crate::file::requests::{Http, HttpRequest};
use crate::file::workload::Target;

const REDIRECTS_MAX: usize = 10;

pub(super) async fn send(
    http: &Http,
    request: &Request,
    target: &Target,
    limit: Duration,
) -> Result<Reply, Miss> {
    let (template, deadline) = (&http.requests[&request.name], time::now() + limit);
    let mut outgoing = Outgoing {
        method: template.method.clone(),
        headers: template
            .headers
            .iter()
            .map(|(name, value)| (name.clone(), request.fill(value)))
            .collect(),
        body: request.fill(&template.body).into(),
        ..Outgoing::get(target.has_tls, &target.address, &request.fill(&template.path))
    };
    for _ in 0..=REDIRECTS_MAX {
        // Once a redirect has made it a GET, no failure says that the operation had no effect.
        let is_original = outgoing.method == template.method;
        let refused = if is_original { Miss::Failed } else { Miss::Unknown };
        let unsent = if is_original { Miss::Unsent } else { Miss::Unknown };
        let stream = wire::connect(&outgoing.address, limit).await.map_err(unsent)?;
        let late = |_| Miss::Unknown(format!("no response within {limit:?}"));
        let response =
            time::timeout_at(deadline, outgoing.exchange(stream)).await.map_err(late)??;
        return match response.status {
            status if http.no_effect.contains(&status) => Err(refused(response.to_string())),
            status if is_original && template.absent.contains(&status) => Ok(Reply::default()),
            status if is_original && template.rejected.contains(&status) => {
                Ok(Reply { result: false.into(), ..Reply::default() })
            }
            200..=299 => Ok(reply(template, &request.name, &response)),
            301..=303 | 307 | 308 if redirect(&mut outgoing, &response).is_some() => continue,
            _ => Err(Miss::Unknown(response.to_string())),
        };
    }
    Err(Miss::Unknown(format!("more than {REDIRECTS_MAX} redirects")))
}

/// Makes `request` the one that `response` asks for. `None`: it names no place.
fn redirect(request: &mut Outgoing, response: &Response) -> Option<()> {
    let location = response.location.as_deref()?;
    let absolute =
        location.split_once("//").filter(|(scheme, _)| ["", "http:", "https:"].contains(scheme));
    let own = request.path.split('?').next()?;
    request.path = if let Some((scheme, rest)) = absolute {
        let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        request.has_tls = scheme == "https:" || scheme.is_empty() && request.has_tls;
        let is_host = |name: &str| name.eq_ignore_ascii_case("host");
        // A server repeats the name that the file has given it, which DNS may not know.
        if !request.headers.iter().any(|(name, value)| is_host(name) && value == host) {
            request.headers.retain(|(name, _)| !is_host(name));
            let port = if host.contains(':') {
                ""
            } else if request.has_tls {
                ":443"
            } else {
                ":80"
            };
            request.address = format!("{host}{port}");
        }
        format!("/{}", path.strip_prefix('/').unwrap_or(path))
    } else if location.starts_with('/') {
        location.to_owned()
    } else if location.starts_with('?') {
        format!("{own}{location}")
    } else {
        let (mut folder, mut rest) = (own.rsplit_once('/')?.0, location.trim_start_matches("./"));
        while let Some(later) = rest.strip_prefix("../") {
            (folder, rest) = (folder.rsplit_once('/').unwrap_or_default().0, later);
        }
        format!("{folder}/{rest}")
    };
    if response.status == 303 || response.status == 302 && request.method == "POST" {
        (request.method, request.body) = ("GET".to_owned(), Default::default());
        request.headers.retain(|(name, _)| !name.to_lowercase().starts_with("content-"));
    }
    Some(())
}

fn reply(template: &HttpRequest, operation: &str, response: &Response) -> Reply {
    let (text, may_be_cut) = (response.body.trim(), !response.has_length);
    let json = serde_json::from_str::<Value>(text).ok();
    let at = |pointer: &String| Some(json.as_ref()?.pointer(pointer).cloned().unwrap_or_default());
    // The start of a number or of a plain text is one too. Other JSON shows its end.
    let is_doubtful = match &json {
        Some(json) => json.is_number() && response.has_met_death,
        None => response.has_met_death || text.is_empty() || template.result.is_some(),
    };
    let result = match (&template.result, &json) {
        // No operation that needs a result accepts an object.
        _ if may_be_cut && is_doubtful => {
            serde_json::json!({ "a body without Content-Length, which may be cut short": text })
        }
        (Some(pointer), _) => at(pointer).unwrap_or(text.into()),
        (None, Some(plain @ (Value::Bool(_) | Value::Number(_)))) => plain.clone(),
        (None, _) if ["cas", "acquire"].contains(&operation) => true.into(),
        (None, _) => json.clone().unwrap_or(text.into()),
    };
    Reply {
        result,
        receipt: template.receipt.as_ref().and_then(at).unwrap_or_default(),
        may_be_cut,
    }
}

#[cfg(test)]
mod tests {
    use super::{Outgoing, Response, redirect};

    #[test]
    fn a_location_counts_from_the_request() {
        for (status, location, expected) in [
            (307, "http://b:81/x?y", "POST b:81/x?y"),
            (308, "https://b", "POST b:443/"),
            (301, "//b?y", "POST b:80/?y"),
            (302, "/x?y=http://b", "GET a:1/x?y=http://b"),
            (303, "x", "GET a:1/p/x"),
            (307, "../x", "POST a:1/x"),
            (307, "?y", "POST a:1/p/q?y"),
        ] {
            let mut request =
                Outgoing { method: "POST".to_owned(), ..Outgoing::get(false, "a:1", "/p/q?r/s") };
            redirect(
                &mut request,
                &Response { status, location: Some(location.to_owned()), ..Response::default() },
            );
            assert_eq!(format!("{} {}{}", request.method, request.address, request.path), expected);
        }
    }
}
