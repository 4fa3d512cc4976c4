//! The cookies of one client (RFC 6265). The library keeps them by their sites, paths and
//! lifetimes.
//!
//! `Domain` and `Secure` do not apply: a workload reaches a site by the names of its replicas, and
//! often behind the proxy that has TLS.

use std::cmp::Reverse;

use cookie_store::{Cookie, CookieStore, RawCookie};
use time::{Date, Duration, Month};
use url::Url;

use super::exchange::Outgoing;

/// The limits of browsers.
const COOKIES_MAX: usize = 180;
const COOKIE_BYTES_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Jar {
    store: CookieStore,
    /// The domain, the path and the name of each cookie, the oldest first. The store has no order.
    ages: Vec<[String; 3]>,
}

impl Jar {
    /// Takes the header `Set-Cookie` of the response to a request for `path`.
    pub(super) fn set(&mut self, line: &str, site: &str, path: &str, now_ms: u64) {
        let Some((cookie, url)) = parse(line, now_ms).zip(url(site, path)) else { return };
        let Ok(cookie) = Cookie::try_from_raw_cookie(&cookie, &url) else { return };
        let own = key(&cookie);
        self.store.remove(&own[0], &own[1], &own[2]);
        self.ages.retain(|other| *other != own);
        // An error says that it has expired.
        if self.store.insert(cookie, &url).is_ok() {
            self.ages.push(own);
        }
        if self.ages.len() > COOKIES_MAX {
            let is_gone =
                |[domain, path, name]: &[String; 3]| !self.store.contains(domain, path, name);
            let [domain, path, name] =
                self.ages.remove(self.ages.iter().position(is_gone).unwrap_or(0));
            self.store.remove(&domain, &path, &name);
        }
    }

    /// The value of the newest cookie with this name.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        let mut named = self.ages.iter().rev().filter(|key| key[2] == name);
        named.find_map(|[domain, path, name]| Some(self.store.get(domain, path, name)?.value()))
    }

    /// Adds the cookies for `request` to its header `Cookie`.
    pub(super) fn add_to(&self, request: &mut Outgoing, site: &str) {
        let mut sent =
            url(site, &request.path).map(|url| self.store.matches(&url)).unwrap_or_default();
        if sent.is_empty() {
            return;
        }
        sent.sort_by_cached_key(|cookie| {
            let own = key(cookie);
            (Reverse(cookie.path.len()), self.ages.iter().position(|other| *other == own))
        });
        let pairs = sent.iter().map(|cookie| format!("{}={}", cookie.name(), cookie.value()));
        let line = Vec::from_iter(pairs).join("; ");
        match request.headers.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case("cookie")) {
            Some((_, own)) => *own = format!("{own}; {line}"),
            None => request.headers.push(("Cookie".to_owned(), line)),
        }
    }
}

/// `site` is empty for the workload's own targets.
fn url(site: &str, path: &str) -> Option<Url> {
    let host = if site.is_empty() { "target.invalid" } else { site };
    Url::parse(&format!("https://{host}/{}", path.strip_prefix('/').unwrap_or(path))).ok()
}

fn key(cookie: &Cookie<'_>) -> [String; 3] {
    [String::from(&cookie.domain), String::from(&cookie.path), cookie.name().to_owned()]
}

/// The cookie of `line`, with its date as an age. The library does not have the client's clock, and
/// it reads only the usual forms of a date.
fn parse(line: &str, now_ms: u64) -> Option<RawCookie<'static>> {
    let mut cookie = RawCookie::parse(line.to_owned()).ok()?;
    cookie.unset_domain();
    cookie.unset_expires();
    let attributes = line.split(';').skip(1).filter_map(|part| part.split_once('='));
    let dates = attributes.filter(|(name, _)| name.trim().eq_ignore_ascii_case("expires"));
    let expires_s = dates.filter_map(|(_, text)| date_s(text)).last();
    if let Some(expires_s) = expires_s.filter(|_| cookie.max_age().is_none()) {
        cookie.set_max_age(Duration::seconds((expires_s - (now_ms / 1_000) as i64).max(0)));
    }
    (cookie.name().len() + cookie.value().len() <= COOKIE_BYTES_MAX).then_some(cookie)
}

/// The Unix time of a date, as section 5.1.1 reads it: its parts may come in any order.
fn date_s(text: &str) -> Option<i64> {
    const MONTHS: &str = "jan feb mar apr may jun jul aug sep oct nov dec";
    let (mut clock, mut day, mut month, mut year) = (None, None, None, None);
    for token in text.split(|c: char| c.is_ascii() && !c.is_ascii_alphanumeric() && c != ':') {
        let digits = &token[..token.bytes().take_while(u8::is_ascii_digit).count()];
        let is_month = |name: &str| token.to_ascii_lowercase().starts_with(name);
        if clock.is_none() && time_of_day(token).is_some() {
            clock = time_of_day(token);
        } else if day.is_none() && (1..=2).contains(&digits.len()) {
            day = digits.parse::<u8>().ok();
        } else if let Some(at) = MONTHS.split(' ').position(is_month).filter(|_| month.is_none()) {
            month = Month::try_from(at as u8 + 1).ok();
        } else if year.is_none() && (2..=4).contains(&digits.len()) {
            year = digits.parse::<i32>().ok();
        }
    }
    let year = match year? {
        short @ 0..70 => short + 2000,
        short @ 70..100 => short + 1900,
        100..1601 => return None,
        whole => whole,
    };
    let ([hour, minute, second], date) =
        (clock?, Date::from_calendar_date(year, month?, day?).ok()?);
    Some(date.with_hms(hour, minute, second).ok()?.assume_utc().unix_timestamp())
}

fn time_of_day(token: &str) -> Option<[u8; 3]> {
    let end = token.find(|c: char| !c.is_ascii_digit() && c != ':').unwrap_or(token.len());
    let mut fields = token[..end].split(':');
    let mut next = || fields.next().filter(|field| field.len() <= 2)?.parse().ok();
    Some([next()?, next()?, next()?])
}

#[cfg(test)]
mod tests {
    use super::{COOKIES_MAX, Jar, Outgoing, date_s};

    fn sent(jar: &Jar, site: &str, path: &str) -> String {
        let mut request = Outgoing::get(false, "a:1", path);
        jar.add_to(&mut request, site);
        request.headers.pop().unwrap_or_default().1
    }

    #[test]
    fn a_cookie_goes_to_its_site_and_path_until_it_ends() {
        let mut jar = Jar::default();
        for line in [
            "all=old; Path=/",
            "all=a=b; path=/; Secure; HttpOnly; Domain=example.com",
            "folder=1",
            "aged=1; Path=/; Expires=Thu, 01 Jan 1970 00:00:00 GMT; Max-Age=900",
            "dated=1; Path=/; Expires=Thu, 01 Jan 1970 01:00:00 GMT",
            "gone=1; Path=/",
            "gone=deleted; expires=Thu, 01-Jan-1970 00:00:01 UTC; path=/",
            "no pair",
        ] {
            jar.set(line, "", "/app/login?next=/x/y", 5_000);
        }
        assert_eq!(sent(&jar, "", "/app?x"), "folder=1; all=a=b; aged=1; dated=1");
        jar.set("aged=; Path=/; Max-Age=-1", "", "/", 5_000);
        assert_eq!(sent(&jar, "", "/apple"), "all=a=b; dated=1");
        assert_eq!(sent(&jar, "other", "/app"), "");
        assert_eq!((jar.value("all"), jar.value("gone")), (Some("a=b"), None));
    }

    #[test]
    fn the_oldest_cookie_makes_room() {
        let mut jar = Jar::default();
        for number in 0..=COOKIES_MAX {
            jar.set(&format!("c{number}=1"), "", "/", 0);
        }
        assert!(sent(&jar, "", "/").starts_with("c1=1; c2=1"));
    }

    #[test]
    fn a_date_may_have_any_form_of_the_standard() {
        for text in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 UTC",
            "Sun Nov  6 8:49:37 1994",
            "08:49:37Z november 6th, 1994 -0000",
        ] {
            assert_eq!(date_s(text), Some(784_111_777), "{text}");
        }
        assert_eq!(date_s("Wed, 31 Dec 1969 23:59:59 GMT"), Some(-1));
        for text in ["", "0", "30 Feb 2020 00:00:00", "1 Jan 1600 0:0:0", "1 Jan 2020 24:00:00"] {
            assert_eq!(date_s(text), None, "{text}");
        }
    }
}
