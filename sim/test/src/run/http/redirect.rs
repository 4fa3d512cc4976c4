//! Where a redirect leads.

use super::exchange::{Outgoing, Response};

/// Makes `request` the one that `response` asks for. `None`: it names no place.
pub(super) fn follow(request: &mut Outgoing, response: &Response) -> Option<()> {
    let location = response.header("location").next()?;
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

/// Removes what the file has given `request` for its own site alone (RFC 9110, section 15.4).
pub(super) fn remove_credentials(request: &mut Outgoing) {
    const PRIVATE: [&str; 3] = ["authorization", "proxy-authorization", "cookie"];
    request.headers.retain(|(name, _)| !PRIVATE.iter().any(|own| name.eq_ignore_ascii_case(own)));
}

#[cfg(test)]
mod tests {
    use super::{Outgoing, Response, follow};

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
            let headers = vec![("location".to_owned(), location.to_owned())];
            follow(&mut request, &Response { status, headers, ..Response::default() });
            assert_eq!(format!("{} {}{}", request.method, request.address, request.path), expected);
        }
    }
}
