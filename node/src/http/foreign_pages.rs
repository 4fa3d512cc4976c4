//! Checks the headers of a request before the node does anything for it.
//!
//! The checks protect a node from web pages. Any page can make a browser send requests to any
//! address, also to this node. The page does not see the answer, but a write needs no answer.
//!
//! - Cross-site requests: browsers name the page that sends a request in `Sec-Fetch-Site` and
//!   `Origin`. Requests of foreign pages are refused. A link on a foreign page may be followed,
//!   since that page does not see where it leads.
//! - DNS rebinding: a page can point its own name at the visitor's machine, and the browser then
//!   takes the node for a part of that page. So on loopback `Host` must be an address, `localhost`,
//!   or a name of the node from its configuration.

use std::net::{Ipv4Addr, Ipv6Addr};

use axum::http::header::{
    HOST, HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH, ORIGIN,
};
use axum::http::request::Parts;
use axum::http::{Method, Version};

use super::App;
use super::policies::takes_conditions;
use super::problem::Problem;
use crate::config::Config;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const SEC_FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// Checks a request. `is_local` is true if it came over loopback.
///
/// # Errors
/// 400: none or several `Host`. 403: another web page sent it. 501: it has a condition.
pub(super) fn check(app: &App, is_local: bool, request: &Parts) -> Result<(), Problem> {
    let mut host = None;
    let mut origin = None;
    // One loop over all headers is faster than five look-ups: requests have few headers.
    for (name, value) in &request.headers {
        match *name {
            HOST if host.is_some() => return Err(Problem::bad_host("several")),
            HOST => host = Some(value.as_bytes()),
            ORIGIN => origin = Some(value.as_bytes()),
            IF_MATCH | IF_NONE_MATCH if !takes_conditions(app, request.uri.path()) => {
                return Err(Problem::conditional(name));
            }
            ref other if *other == SEC_FETCH_SITE => fetched_from(value, request)?,
            _ => {}
        }
    }
    let Some(host) = host else {
        // HTTP/1.0 does not require it, and no browser speaks HTTP/1.0.
        let is_old = request.version < Version::HTTP_11;
        return if is_old { Ok(()) } else { Err(Problem::bad_host("no")) };
    };
    if let Some(origin) = origin {
        let from = origin.iter().position(|&byte| byte == b'/').map(|at| &origin[at..]);
        let from = from.and_then(|from| from.strip_prefix(b"//"));
        if !from.is_some_and(|from| from.eq_ignore_ascii_case(host)) {
            return Err(Problem::foreign_page());
        }
    }
    if is_local && !is_own(&app.config, host) {
        return Err(Problem::foreign_host(&String::from_utf8_lossy(host)));
    }
    Ok(())
}

/// Refuses the request if a foreign page sent it, as `site`, the value of `Sec-Fetch-Site`, says.
fn fetched_from(site: &HeaderValue, request: &Parts) -> Result<(), Problem> {
    let follows_link = |headers: &HeaderMap| {
        request.method == Method::GET
            && headers.get(SEC_FETCH_MODE).is_some_and(|mode| mode == "navigate")
    };
    match site.as_bytes() {
        b"same-origin" | b"none" => Ok(()),
        _ if follows_link(&request.headers) => Ok(()),
        _ => Err(Problem::foreign_page()),
    }
}

/// True if `host` is an address or a name of this node. No foreign page can own it then.
fn is_own(config: &Config, host: &[u8]) -> bool {
    let Ok(host) = std::str::from_utf8(host) else { return false };
    let name = name_of(host);
    let address = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    name.parse::<Ipv4Addr>().is_ok()
        || address.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
        || name.eq_ignore_ascii_case("localhost")
        || [&config.http, &config.advertise.http]
            .into_iter()
            .chain(&config.security.names)
            .any(|own| name.eq_ignore_ascii_case(name_of(own)))
}

/// Returns `host` without its port.
fn name_of(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_own_names_are_accepted() {
        let mut config = Config::new("test", "a", Vec::new());
        config.advertise.http = "db.example:80".to_owned();
        for own in ["127.0.0.1", "10.0.0.1:80", "[::1]", "[::1]:8001", "LocalHost:1", "DB.example"]
        {
            assert!(is_own(&config, own.as_bytes()), "{own}");
        }
        config.security.names = vec!["shop.internal".to_owned()];
        assert!(is_own(&config, b"Shop.internal:443") && !is_own(&config, b"a.shop.internal"));
        for foreign in ["", "::1", "[::1", "evil", "1.2.3.4.evil", "localhost.evil:1", "a:b:1"] {
            assert!(!is_own(&config, foreign.as_bytes()), "{foreign}");
        }
        assert!(!is_own(&config, b"\xff"));
    }
}
