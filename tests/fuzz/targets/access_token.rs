//! Access tokens: as clients send them, and the fields behind the signature.
#![no_main]

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use starling::domain::access::secret::Secrets;
use starling::domain::access::token::{AccessToken, PREFIX, Refused};

static SECRETS: LazyLock<Secrets> = LazyLock::new(|| {
    Secrets::from_file(include_bytes!("../../fixtures/certificates/derived/secret")).unwrap()
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let unsigned = URL_SAFE_NO_PAD.encode([bytes, &[0; 32]].concat());
    for text in [&*String::from_utf8_lossy(bytes), &unsigned].map(|rest| format!("{PREFIX}{rest}"))
    {
        assert_eq!(AccessToken::verify(&text, &SECRETS, 0), Err(Refused::Invalid));
        if let Some(token) = AccessToken::claims(&text).filter(|token| token.expires_at_s > 0)
            && let Ok(signed) = token.sign(&SECRETS.signing)
        {
            assert_eq!(AccessToken::verify(&signed, &SECRETS, 0), Ok(token));
        }
    }
});
