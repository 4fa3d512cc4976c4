//! What became of one request of a test, and whether that is an error or a delay.
//!
//! Many tests provoke errors on purpose. So a request is compared with its *usual* one: the same
//! request in the round before the faults. Nothing here looks at the world.

use std::collections::BTreeMap;

use super::message::{Message, is_gap, words};
use crate::program_output::severity;
use crate::run::decode::names::is_tls;
use crate::run::http::{Expected, Framing};

/// A response is delayed if it takes so much longer than usual. No node is down for less.
const DELAY_NS: u64 = 500_000_000;

/// A request with its response. The opening of a connection is one too, with an empty request.
#[derive(Clone, Default)]
pub(super) struct Exchange {
    pub(super) request: Message,
    /// As the test has got it.
    pub(super) response: Message,
    /// These times are on the test's clock, which stands still while the test is held.
    pub(super) began_ns: u64,
    pub(super) responded_ns: Option<u64>,
    /// When the test closed the connection, or the `sequel` came.
    pub(super) over_ns: Option<u64>,
    pub(super) sequel: Sequel,
    /// The response came during an outage, or after some service had met a broken connection.
    pub(super) is_exposed: bool,
    pub(super) treatment: Treatment,
    /// The response is a [stand-in](Self::stand_in).
    pub(super) has_stand_in: bool,
}

/// What the test has seen next on the connection.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Sequel {
    #[default]
    Nothing,
    Request,
    Closed,
    /// The connection was refused or reset, or has timed out.
    Broken,
}

/// What the relay has done to carry the test at one request.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Treatment {
    /// For how long the test was held, from this request up to the next.
    pub(super) held_ns: u64,
    pub(super) is_resent: bool,
}

impl Exchange {
    pub(super) const fn is_opening(&self) -> bool {
        self.request.len == 0
    }

    /// True if it is safe to repeat, by RFC 9110.
    pub(super) fn is_read(&self) -> bool {
        let line = self.request.line();
        self.request.is_whole() && (line.starts_with("GET ") || line.starts_with("HEAD "))
    }

    pub(super) fn took_ns(&self) -> u64 {
        self.responded_ns.map_or(0, |ns| ns - self.began_ns)
    }

    /// True if it was under way during all of this time.
    pub(super) fn spans(&self, from_ns: u64, to_ns: u64) -> bool {
        self.began_ns <= from_ns && self.responded_ns.is_none_or(|ns| ns >= to_ns)
    }

    /// True if the request has surely met an error, or got no response.
    pub(super) fn has_failed(&self, usual: Option<&Self>) -> bool {
        let is_new = |holds: fn(&Self) -> bool| holds(self) && !usual.is_some_and(holds);
        is_new(|one| one.sequel == Sequel::Broken)
            || is_new(|one| one.responded_ns.is_none() || one.response.is_partial())
            || self.is_error_response(usual)
    }

    /// True if its HTTP response reports an error. Outside of an outage, a status such as 404 does
    /// not: it is the system's considered word.
    pub(super) fn is_error_response(&self, usual: Option<&Self>) -> bool {
        let Some(status) = self.response.status() else { return false };
        if usual.and_then(|usual| usual.response.status()) != Some(status) {
            let is_transient = matches!(status, 408 | 409 | 423 | 425 | 429 | 500..);
            if is_transient || self.is_exposed && (status >= 400 || usual.is_some()) {
                return true;
            }
        }
        self.is_exposed && (self.names_new_trouble(usual) || self.may_be_cut(usual))
    }

    /// GraphQL and JSON-RPC report errors with the status 200.
    fn names_new_trouble(&self, usual: Option<&Self>) -> bool {
        let known = usual.map(|usual| usual.response.words()).unwrap_or_default();
        self.response.words().difference(&known).any(|word| severity(word).is_some())
    }

    /// A body without a length looks whole if its sender dies in the middle.
    fn may_be_cut(&self, usual: Option<&Self>) -> bool {
        let is_suspect = |usual: &Self| {
            self.response.body.len() < usual.response.body.len()
                || self.is_read() && !self.has_usual_response(usual)
        };
        self.response.framing == Framing::Rest && usual.is_none_or(is_suspect)
    }

    /// True if an outage may have cut its stream, or caused an error that the relay cannot read.
    pub(super) fn may_have_failed(&self, usual: Option<&Self>) -> bool {
        if self.response.is_whole() {
            return false;
        }
        let is_closed = self.sequel == Sequel::Closed;
        let Some(usual) = usual else { return self.is_exposed };
        self.is_exposed && !self.has_usual_response(usual)
            || is_closed && usual.sequel == Sequel::Request
    }

    /// True if the response was late, or the test has waited in vain for the connection's end.
    pub(super) fn is_delayed(&self, usual: Option<&Self>) -> bool {
        let lasted_ns = |one: &Self| one.over_ns.map_or(u64::MAX, |ns| ns - one.began_ns);
        let awaits_end = usual.map_or(self.is_exposed, |usual| usual.sequel == Sequel::Closed);
        let has_waited = lasted_ns(self).saturating_sub(usual.map_or(0, lasted_ns)) >= DELAY_NS;
        self.took_ns() >= usual.map_or(0, Self::took_ns) + DELAY_NS
            || awaits_end && self.sequel == Sequel::Nothing && has_waited
    }

    fn has_usual_response(&self, usual: &Self) -> bool {
        let (own, other) = (&self.response, &usual.response);
        if is_tls(&own.bytes) {
            return own.len == other.len;
        }
        let is_same = match own.head {
            Some(_) => own.body == other.body,
            None => own.len == other.len && own.bytes == other.bytes,
        };
        is_same
            || self
                .translate(usual, &other.text())
                .is_some_and(|text| text != other.text() && text == own.text())
    }

    /// True if a request that was resent needs no further attempt.
    pub(super) fn has_succeeded(&self, usual: Option<&Self>) -> bool {
        let status = self.response.status();
        let is_usual = usual.is_some_and(|usual| usual.response.status() == status);
        self.response.is_whole()
            && (is_usual || matches!(status, Some(200..400)))
            && !(usual.is_some() && self.names_new_trouble(usual))
    }

    /// Hides from the test that a resent write may have had its effect before. Its server then
    /// responds with 200 in place of 201, or refuses it with a status such as 409 or 404.
    pub(super) fn hide_duplicate(&mut self, usual: &Self) {
        /// The place of the status in `HTTP/1.1 200`.
        const STATUS: std::ops::Range<usize> = 9..12;
        if self.is_read() || !self.response.is_whole() {
            return;
        }
        match self.response.status().zip(usual.response.status()) {
            Some((own, other)) if own == other => {}
            Some((200, 201)) => self.response.bytes[STATUS].copy_from_slice(b"201"),
            Some((..500, ..400)) => {
                (self.response, self.has_stand_in) = (self.stand_in(usual), true)
            }
            Some(_) | None => {}
        }
    }

    /// A response for a write whose own was lost, and whose copy was refused as a duplicate. It is
    /// the usual one with the ids of this request. A header or a body with any other id is left
    /// out, so that the test cannot go on with the data of another round.
    fn stand_in(&self, usual: &Self) -> Message {
        const OF_BODY: [&str; 3] = ["content-length", "content-encoding", "transfer-encoding"];
        // The version says whether the connection stays open.
        let version = if usual.response.bytes.starts_with(b"HTTP/1.0") { "1.0" } else { "1.1" };
        let mut text = format!("HTTP/{version} {}\r\n", usual.response.line());
        for (name, value) in usual.response.head.iter().flat_map(|head| &head.headers) {
            let value = match &*name.to_lowercase() {
                "content-type" => Some(value.clone()),
                name if OF_BODY.contains(&name) => None,
                _ => self.translate(usual, value),
            };
            text.extend(value.map(|value| format!("{name}: {value}\r\n")));
        }
        let body = self.translate(usual, &usual.response.text()).unwrap_or_default();
        text += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
        let mut response = Message::http(Expected::Response);
        response.push(text.as_bytes());
        response
    }

    /// `text`, with each word of the usual request replaced by that of this one. `None`: it has a
    /// word with a digit that is not from the request.
    fn translate(&self, usual: &Self, text: &str) -> Option<String> {
        let (old, new) = (usual.request.text(), self.request.text());
        let pairs = BTreeMap::from_iter(words(&old).zip(words(&new)));
        let mut translated = String::new();
        for piece in text.split_inclusive(is_gap) {
            match words(piece).next().and_then(|word| pairs.get_key_value(word)) {
                Some((old, new)) => translated += &piece.replacen(old, new, 1),
                None if piece.contains(char::is_numeric) => return None,
                None => translated += piece,
            }
        }
        Some(translated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn http(target: &str, status: u16, body: &str) -> Exchange {
        let (mut request, mut response) =
            (Message::http(Expected::Request), Message::http(Expected::Response));
        request.push(format!("POST {target} HTTP/1.1\r\n\r\n").as_bytes());
        let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}", body.len());
        response.push(format!("{head}\r\n\r\n{body}").as_bytes());
        Exchange { request, response, responded_ns: Some(0), ..Exchange::default() }
    }

    #[test]
    fn some_responses_are_errors_only_during_an_outage() {
        let usual = http("/", 200, "milk");
        let verdicts = |status, body| {
            [false, true].map(|is_exposed| {
                Exchange { is_exposed, ..http("/", status, body) }.has_failed(Some(&usual))
            })
        };
        assert_eq!(verdicts(503, ""), [true, true]);
        assert_eq!(verdicts(404, "error"), [false, true]);
        assert_eq!(verdicts(200, r#"{"errors": []}"#), [false, true]);
        assert_eq!(verdicts(200, "tea"), [false, false]);
    }

    #[test]
    fn an_error_that_the_test_always_gets_is_no_evidence() {
        let usual = http("/", 500, "error");
        assert!(!Exchange { is_exposed: true, ..usual.clone() }.has_failed(Some(&usual)));
    }

    #[test]
    fn a_delay_counts_from_half_a_second_beyond_the_usual_time() {
        let after = |ms: u64| Exchange { responded_ns: Some(ms * 1_000_000), ..http("/", 200, "") };
        assert_eq!(
            [1_499, 1_500].map(|ms| after(ms).is_delayed(Some(&after(1_000)))),
            [false, true]
        );
    }

    #[test]
    fn an_unread_response_is_evidence_only_if_it_is_unusual_and_from_an_outage() {
        let unread = |text: &str, is_exposed| {
            let mut exchange = Exchange { is_exposed, ..Exchange::default() };
            exchange.response.push(text.as_bytes());
            exchange
        };
        let usual = unread("+OK", false);
        let all = [unread("-NO", true), unread("+OK", true), unread("-NO", false)];
        assert_eq!(all.map(|one| one.may_have_failed(Some(&usual))), [true, false, false]);
    }

    #[test]
    fn a_stand_in_has_no_id_of_another_round() {
        let stand_in = |body| http("/n/b2", 409, "").stand_in(&http("/n/a1", 201, body)).summary();
        assert_eq!(stand_in(r#"{"name":"a1"}"#), r#"`201 X {"name":"b2"}`"#);
        assert_eq!(stand_in(r#"{"name":"a1","row":7}"#), "`201 X`");
    }
}
