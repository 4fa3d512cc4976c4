//! The cookies of one client, by their sites, paths and lifetimes (RFC 6265).
//!
//! `Domain` and `Secure` do not apply: a workload reaches a site by the names of its replicas, and
//! often behind the proxy that has TLS.

use std::cmp::Reverse;
use std::time::UNIX_EPOCH;

use super::exchange::Outgoing;

/// The limits of browsers.
const COOKIES_MAX: usize = 180;
const COOKIE_BYTES_MAX: usize = 4_096;

/// The oldest cookie is the first.
#[derive(Default)]
pub(super) struct Jar(Vec<Cookie>);

struct Cookie {
    site: String,
    path: String,
    name: String,
    value: String,
    /// By the client's wall clock.
    expires_ms: u64,
}

impl Jar {
    /// Takes the header `Set-Cookie` of the response to a request for `path`.
    pub(super) fn set(&mut self, line: &str, site: &str, path: &str, now_ms: u64) {
        let mut parts = line.split(';');
        let Some((name, value)) = parts.next().and_then(|pair| pair.split_once('=')) else {
            return;
        };
        let folder = without_query(path).rsplit_once('/').unwrap_or_default().0;
        let (mut path, mut max_age, mut expires) = (folder, None, None);
        for (attribute, text) in parts.filter_map(|part| part.split_once('=')) {
            let text = text.trim();
            match attribute.trim().to_ascii_lowercase().as_str() {
                "path" if text.starts_with('/') => path = text,
                "max-age" => max_age = text.parse::<i64>().ok(),
                "expires" => expires = date_ms(text),
                _ => {}
            }
        }
        let by_age = max_age.map(|age| now_ms.saturating_add_signed(age.saturating_mul(1_000)));
        let new = Cookie {
            site: site.to_owned(),
            path: if path.is_empty() { "/" } else { path }.to_owned(),
            name: name.trim().to_owned(),
            value: value.trim().to_owned(),
            expires_ms: by_age.or(expires).unwrap_or(u64::MAX),
        };
        if new.name.len() + new.value.len() > COOKIE_BYTES_MAX {
            return;
        }
        self.0.retain(|old| (&old.site, &old.path, &old.name) != (&new.site, &new.path, &new.name));
        self.0.push(new);
        self.0.retain(|cookie| cookie.expires_ms > now_ms);
        if self.0.len() > COOKIES_MAX {
            self.0.remove(0);
        }
    }

    /// The value of the newest cookie with this name.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|cookie| cookie.name == name).map(|cookie| cookie.value.as_str())
    }

    /// Adds the cookies for `request` to its header `Cookie`.
    pub(super) fn add_to(&self, request: &mut Outgoing, site: &str, now_ms: u64) {
        let mut sent = Vec::new();
        for cookie in self.0.iter().filter(|one| one.site == site && one.expires_ms > now_ms) {
            let rest = without_query(&request.path).strip_prefix(&cookie.path);
            let is_below = |rest: &str| rest.starts_with('/') || cookie.path.ends_with('/');
            if rest.is_some_and(|rest| rest.is_empty() || is_below(rest)) {
                sent.push(cookie);
            }
        }
        if sent.is_empty() {
            return;
        }
        sent.sort_by_key(|cookie| Reverse(cookie.path.len()));
        let pairs = sent.iter().map(|cookie| format!("{}={}", cookie.name, cookie.value));
        let line = Vec::from_iter(pairs).join("; ");
        match request.headers.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case("cookie")) {
            Some((_, own)) => *own = format!("{own}; {line}"),
            None => request.headers.push(("Cookie".to_owned(), line)),
        }
    }
}

fn without_query(path: &str) -> &str {
    path.split('?').next().unwrap_or_default()
}

fn date_ms(text: &str) -> Option<u64> {
    // PHP and others put dashes into the usual form.
    let date = httpdate::parse_http_date(text)
        .or_else(|_| httpdate::parse_http_date(&text.replace('-', " ")));
    date.ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::{Jar, Outgoing};

    #[test]
    fn a_cookie_goes_to_its_site_and_path_until_it_ends() {
        let mut jar = Jar::default();
        for line in [
            "all=old; Path=/",
            "all=a=b; path=/; Secure; HttpOnly",
            "folder=1",
            "short=1; Path=/; Expires=Fri, 01 Jan 2100 00:00:00 GMT; Max-Age=2",
            "gone=1; Path=/",
            "gone=deleted; expires=Thu, 01-Jan-1970 00:00:01 GMT; path=/",
            "no pair",
        ] {
            jar.set(line, "", "/app/login?next=/x/y", 5_000);
        }
        let sent = |site, path, now_ms| {
            let mut request = Outgoing::get(false, "a:1", path);
            jar.add_to(&mut request, site, now_ms);
            request.headers.pop().unwrap_or_default().1
        };
        assert_eq!(sent("", "/app?x", 6_000), "folder=1; all=a=b; short=1");
        assert_eq!(sent("", "/apple", 7_000), "all=a=b");
        assert_eq!(sent("other", "/app", 6_000), "");
        assert_eq!((jar.value("all"), jar.value("gone")), (Some("a=b"), None));
    }
}
