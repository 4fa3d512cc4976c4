//! `GET /` for browsers: a page that shows how the cluster is, and each replica's copy of a key.
//!
//! The page is one file without libraries, and talks only to the node that served it. All that it
//! shows comes from [`overview`](super::overview), `copies` and the routes that
//! other clients use. It needs no access token itself: it asks for one when an answer says so.
//!
//! Its Content-Security-Policy allows exactly its own style and script, by their hashes. The script
//! makes elements and texts, never markup, so no name or value of a client can become a part of it.
//!
//! The same page [plays a recorded run](with_film) of the simulator.

use std::sync::Arc;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::{
    ACCEPT, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{App, openapi};

const MARKUP: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = concat!(
    include_str!("elements.js"),
    include_str!("pictures.js"),
    include_str!("keys.js"),
    include_str!("buckets.js"),
    include_str!("film.js"),
    include_str!("page.js")
);

/// `GET /`: the page for browsers, and a summary of the routes for all other clients.
pub(super) async fn page_or_index(state: State<Arc<App>>, headers: HeaderMap) -> Response {
    let accepts = headers.get_all(ACCEPT).iter().filter_map(|accept| accept.to_str().ok());
    if !accepts.into_iter().any(|accept| accept.contains("text/html")) {
        return ([(VARY, "accept")], openapi::index(state).await).into_response();
    }
    let hash = |part: &str| format!("'sha256-{}'", STANDARD.encode(Sha256::digest(part)));
    let policy = format!(
        "default-src 'none'; style-src {}; script-src {}; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        hash(STYLE),
        hash(SCRIPT)
    );
    let headers = [
        (VARY, "accept"),
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, &policy),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, page()).into_response()
}

fn page() -> String {
    MARKUP.replace("{{style}}", STYLE).replace("{{script}}", SCRIPT)
}

/// The page with a recorded run: it plays `film` in place of asking a node. That is a list of
/// `{"at_ms": …, "overview": …}`, in the order of time, with at least one.
pub fn with_film(film: &Value) -> String {
    // A "<" in the data could end the script element.
    let film = film.to_string().replace('<', "\\u003c");
    let data = format!(r#"<script type="application/json" id="film">{film}</script>"#);
    page().replacen("<script>", &format!("{data}\n<script>"), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_is_small_and_needs_nothing_else() {
        let page = page();
        assert!(page.len() <= 80_000, "{} bytes", page.len());
        let names = ["http://www.w3.org/2000/svg"];
        let rest = names.iter().fold(page, |page, name| page.replace(name, ""));
        for foreign in ["http://", "https://", "//cdn", "@import", "innerHTML", "{{"] {
            assert!(!rest.contains(foreign), "{foreign}");
        }
    }
}
