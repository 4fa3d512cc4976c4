//! The header `Write-Method`: a PUT or DELETE of a key that travels as a POST.
//!
//! HTTP lets a proxy repeat a PUT or DELETE whose response is lost, but not a POST (RFC 9110,
//! section 9.2.2). The client would see only the second response. That may say that nothing was
//! written, such as 412, although the first request has taken effect.

use axum::http::request::Parts;
use axum::http::{HeaderName, Method};

use super::kv;

/// Its name.
pub(crate) const WRITE_METHOD: HeaderName = HeaderName::from_static("write-method");

/// The header's value for a request, if that can travel as a POST.
pub(crate) fn value_for(method: &Method, path: &str) -> Option<&'static str> {
    ["PUT", "DELETE"].into_iter().find(|name| method == *name && kv::is_key(path))
}

/// Gives such a POST its own method. Any other POST to a key stays one, and gets 405.
pub(super) fn apply(request: &mut Parts) {
    if request.method != Method::POST {
        return;
    }
    let mut values = request.headers.get_all(WRITE_METHOD).iter();
    if let (Some(value), None) = (values.next(), values.next())
        && let Ok(method) = Method::from_bytes(value.as_bytes())
        && value_for(&method, request.uri.path()).is_some()
    {
        request.method = method;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_post_to_a_key_becomes_a_put_or_delete() {
        for (method, path, values, expected) in [
            ("POST", "/v1/kv/b/k", &["PUT"][..], "PUT"),
            ("POST", "/v1/kv/b/k", &["DELETE"], "DELETE"),
            ("POST", "/v1/kv/b/k", &[], "POST"),
            ("POST", "/v1/kv/b/k", &["GET"], "POST"),
            ("POST", "/v1/kv/b/k", &["PUT", "DELETE"], "POST"),
            ("POST", "/v1/buckets/b", &["PUT"], "POST"),
            ("GET", "/v1/kv/b/k", &["DELETE"], "GET"),
        ] {
            let mut request = hyper::Request::builder().method(method).uri(path);
            for value in values {
                request = request.header(WRITE_METHOD, *value);
            }
            let (mut parts, ()) = request.body(()).unwrap().into_parts();
            apply(&mut parts);
            assert_eq!(parts.method, expected, "{method} {path} {values:?}");
        }
    }
}
