//! One template as a request with its redirects, and the meaning of the response.

use std::net::SocketAddr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use starling_world::net::TcpStream;
use starling_world::time::{self, Instant};

use super::exchange::{Outgoing, Response};
use super::select::{Found, Page};
use super::unmatched::{self, Due};
use super::{Session, redirect};
use crate::file::http::request::Body;
use crate::file::http::selector::Selector;
use crate::file::http::{Http, Template};
use crate::file::placeholders;
use crate::file::text::shown;
use crate::file::workload::{Model, Target, Workload};
use crate::run::client::{Miss, Reply, Request};
use crate::run::{service, wire};

const REDIRECTS_MAX: usize = 10;
const CAPTURE_BYTES_MAX: usize = 1 << 20;

/// What a browser encodes in a form.
const IN_FORMS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'*').remove(b'-').remove(b'.').remove(b'_');

/// An operation under way.
pub(super) struct Call<'a> {
    pub(super) workload: &'static Workload,
    pub(super) http: &'static Http,
    pub(super) request: &'a Request,
    pub(super) target: &'static Target,
    pub(super) deadline: Instant,
    pub(super) session: &'a mut Session,
}

pub(super) enum Answer {
    Success(Response),
    /// The status alone gives the result of the operation.
    Settled(Reply),
}

impl Call<'_> {
    /// Sends the request of `template`, and keeps its captures.
    pub(super) async fn perform(&mut self, template: &'static Template) -> Result<Answer, Miss> {
        let mut outgoing = self.outgoing(template);
        for _ in 0..=REDIRECTS_MAX {
            // Once a redirect has made it a GET, no failure says that the operation had no effect.
            let is_original = outgoing.method == template.method;
            let response = match self.exchange(&outgoing).await {
                Err(miss) if !is_original => return Err(Miss::Unknown(miss.into_reason())),
                other => other?,
            };
            let status = response.status;
            let is_redirect = matches!(status, 301..=303 | 307 | 308)
                && redirect::follow(&mut outgoing, &response).is_some();
            let miss = if self.http.no_effect.contains(&status) {
                let refused = if is_original { Miss::Failed } else { Miss::Unknown };
                refused(response.to_string())
            } else if is_redirect && self.session.is_logged_in && self.is_login(&outgoing.path) {
                Miss::Unknown(format!("status {status}, to the login at {}", shown(&outgoing.path)))
            } else if is_original && template.absent.contains(&status) {
                return Ok(Answer::Settled(Reply::default()));
            } else if is_original && template.rejected.contains(&status) {
                return Ok(Answer::Settled(Reply { result: false.into(), ..Reply::default() }));
            } else if template.is_success(status) {
                match self.capture(template, &response) {
                    Ok(()) => return Ok(Answer::Success(response)),
                    Err(miss) => miss,
                }
            } else if is_redirect {
                continue;
            } else {
                Miss::Unknown(response.to_string())
            };
            // Sites say in many ways that a session has ended, but not with an error of their own.
            if status < 500 {
                self.session.is_logged_in = false;
            }
            return Err(miss);
        }
        Err(Miss::Unknown(format!("more than {REDIRECTS_MAX} redirects")))
    }

    fn value(&self, name: &str) -> String {
        self.session.captured.get(name).cloned().unwrap_or_else(|| self.request.field(name))
    }

    fn fill(&self, template: &str) -> String {
        placeholders::fill(template, |name| Ok(self.value(name)))
            .expect("the file's templates were checked")
    }

    fn outgoing(&self, template: &Template) -> Outgoing {
        let mut headers = Vec::new();
        for (name, value) in &template.headers {
            headers.push((name.clone(), self.fill(value)));
        }
        let body = match &template.body {
            Body::Text(text) => self.fill(text),
            Body::Form(fields) => {
                if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type")) {
                    let kind = "application/x-www-form-urlencoded";
                    headers.push(("Content-Type".to_owned(), kind.to_owned()));
                }
                let encode = |text| utf8_percent_encode(&self.fill(text), IN_FORMS).to_string();
                let pairs = fields.iter().map(|(a, b)| format!("{}={}", encode(a), encode(b)));
                Vec::from_iter(pairs).join("&")
            }
        };
        Outgoing {
            method: template.method.clone(),
            headers,
            body: body.into(),
            ..Outgoing::get(self.target.has_tls, &self.target.address, &self.fill(&template.path))
        }
    }

    /// Sends `outgoing` with the client's cookies, and keeps those of the response.
    async fn exchange(&mut self, outgoing: &Outgoing) -> Result<Response, Miss> {
        let left = self.deadline.since(time::now());
        let stream = wire::connect(&outgoing.address, left).await.map_err(Miss::Unsent)?;
        let (site, mut outgoing) = (self.site(&outgoing.address, &stream), outgoing.clone());
        if !site.is_empty() || !self.is_at_target_port(&stream) {
            redirect::remove_credentials(&mut outgoing);
        }
        self.session.jar.add_to(&mut outgoing, site);
        let late = |_| Miss::Unknown(format!("no response within {:?}", self.workload.timeout));
        let response =
            time::timeout_at(self.deadline, outgoing.exchange(stream)).await.map_err(late)??;
        for line in response.header("set-cookie").filter(|_| self.http.has_cookies) {
            self.session.jar.set(line, site, &outgoing.path, time::wall_clock_ms());
        }
        Ok(response)
    }

    /// The owner of the cookies of `address`, to which `stream` leads. The services of all targets
    /// are one site, which has no name, whatever a redirect calls them.
    fn site<'a>(&self, address: &'a str, stream: &TcpStream) -> &'a str {
        let is_target = self.workload.targets.iter().any(|target| {
            let is_peer = |peer: SocketAddr| service::has_address(target.place.0, peer.ip());
            target.address == address || stream.peer_addr().is_ok_and(is_peer)
        });
        if is_target { "" } else { address.split(':').next().unwrap_or_default() }
    }

    /// Another port is another origin. But a site may move its clients from HTTP to HTTPS.
    fn is_at_target_port(&self, stream: &TcpStream) -> bool {
        let port = stream.peer_addr().map_or(0, |peer| peer.port());
        self.workload.targets.iter().any(|own| own.port == port || (own.port, port) == (80, 443))
    }

    /// True if `location` is a page of the login, which no operation asks for. The pages after the
    /// first one that changes something are those of a user who is logged in.
    fn is_login(&self, location: &str) -> bool {
        let mut operations = self.http.requests.values().flatten();
        for login in &self.http.login {
            if login.path != "/" && is_page(location, &self.fill(&login.path)) {
                return !operations.any(|template| is_page(location, &self.fill(&template.path)));
            } else if !login.is_safe() {
                break;
            }
        }
        false
    }

    fn capture(&mut self, template: &'static Template, response: &Response) -> Result<(), Miss> {
        if template.captures.is_empty() {
            return Ok(());
        }
        let page = Page::new(response);
        for (name, selector) in &template.captures {
            let found = self.select(selector, &page)?;
            unmatched::note(selector, &found, Due::Always, response);
            let text = match found.into_values().into_iter().next() {
                Some(Value::String(text)) => text,
                Some(Value::Null) | None => {
                    return Err(Miss::Unknown(format!("no `{name}` to capture in {response}")));
                }
                Some(other) => other.to_string(),
            };
            if text.len() > CAPTURE_BYTES_MAX {
                return Err(Miss::Unknown(format!("the capture `{name}` is longer than 1 MiB")));
            }
            self.session.captured.insert(name.clone(), text);
        }
        Ok(())
    }

    fn select(&self, selector: &Selector, page: &Page<'_>) -> Result<Found, Miss> {
        let pattern = selector.pattern(|name| self.value(name)).map_err(Miss::Unknown)?;
        Ok(page.select(&pattern, &self.session.jar))
    }

    /// The result and the receipt in the last response of an operation.
    pub(super) fn reply(
        &self,
        template: &'static Template,
        response: &Response,
    ) -> Result<Reply, Miss> {
        let (page, may_be_cut) = (Page::new(response), !response.has_length);
        let text = response.body.trim();
        let result = match &template.result {
            Some(selector) => self.result(selector, &page)?,
            None if page.may_be_cut_short() => None,
            None => Some(match &page.json {
                Some(plain @ (Value::Bool(_) | Value::Number(_))) => plain.clone(),
                _ if ["cas", "acquire"].contains(&self.request.name.as_str()) => true.into(),
                Some(json) => json.clone(),
                None => text.into(),
            }),
        };
        // No operation that needs a result accepts an object.
        let result = result.unwrap_or_else(
            || serde_json::json!({ "a body without Content-Length, which may be cut short": text }),
        );
        let mut receipt = Value::Null;
        if let Some(selector) = &template.receipt {
            let found = self.select(selector, &page)?;
            if !result.is_null() {
                unmatched::note(selector, &found, Due::Always, response);
            }
            receipt = found.into_values().into_iter().next().unwrap_or_default();
        }
        Ok(Reply { result, receipt, may_be_cut })
    }

    /// `None`: the end of the body may be missing, and the result with it.
    fn result(&self, selector: &'static Selector, page: &Page<'_>) -> Result<Option<Value>, Miss> {
        let found = self.select(selector, page)?;
        let is_doubtful = match found {
            Found::NoJson => !page.response.has_length,
            Found::InHead(_) => false,
            Found::One(_) | Found::Many(_) | Found::Nothing | Found::Empty => {
                page.may_be_cut_short()
            }
        };
        if is_doubtful {
            return Ok(None);
        }
        unmatched::note(selector, &found, Due::of(self.workload, self.request), page.response);
        // The elements of these results are arrays themselves.
        let is_nested = match self.workload.model {
            Model::Log => self.request.name == "read",
            Model::Transactions(_) => true,
            Model::None
            | Model::Register
            | Model::Set
            | Model::Counter { .. }
            | Model::Lock { .. }
            | Model::Queue(_) => false,
        };
        Ok(Some(match found {
            Found::NoJson => page.response.body.trim().into(),
            Found::Many(all) if is_nested || all.len() > 1 => all.into(),
            other @ (Found::One(_)
            | Found::InHead(_)
            | Found::Many(_)
            | Found::Nothing
            | Found::Empty) => other.into_values().pop().unwrap_or_default(),
        }))
    }
}

/// True if `location` has the path of `page`, and each part of its query.
fn is_page(location: &str, page: &str) -> bool {
    fn split(text: &str) -> (&str, Vec<&str>) {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        (path.trim_end_matches('/'), query.split('&').filter(|part| !part.is_empty()).collect())
    }
    let ((path, query), (own_path, own_query)) = (split(location), split(page));
    path == own_path && own_query.iter().all(|part| query.contains(part))
}
