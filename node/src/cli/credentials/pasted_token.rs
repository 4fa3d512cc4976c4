//! Reads the access token in `STARLING_TOKEN`, which people paste or fill with `$(cat FILE)`.

use std::path::Path;

use crate::domain::access::{secret, token};
use crate::domain::text::unquoted;

/// Returns the token without the comments, blank lines, quotes and `Bearer` around it. Whether it
/// is valid is for the node to say.
///
/// # Errors
/// What the variable holds instead, as the rest of a sentence. It never shows the contents.
pub(super) fn read(bytes: &[u8]) -> Result<String, &'static str> {
    // Shells drop the zero bytes of a UTF-16 file, which leaves its BOM before ASCII text.
    let bytes =
        bytes.strip_prefix(b"\xff\xfe").or(bytes.strip_prefix(b"\xfe\xff")).unwrap_or(bytes);
    let text = String::from_utf8_lossy(bytes);
    if text.contains(secret::PREFIX) {
        return Err("holds the cluster's secret: name its file in STARLING_SECRET_FILE instead");
    }
    let lines = text.split(['\n', '\r']).map(unquoted).filter(|line| !line.starts_with('#'));
    let words: Vec<&str> = lines.flat_map(str::split_whitespace).map(unquoted).collect();
    let word = match words[..] {
        [] => return Err("holds no access token: `starling token` makes one"),
        [word] => word,
        [scheme, word] if scheme.eq_ignore_ascii_case("bearer") => word,
        _ => return Err("has several words or lines: give the access token alone, on one line"),
    };
    if !word.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("has characters that no access token has: copy it again");
    }
    if !word.starts_with(token::PREFIX) && Path::new(word).is_file() {
        return Err("names a file: give its contents, with STARLING_TOKEN=$(cat FILE)");
    }
    Ok(word.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_found_in_what_surrounds_it() {
        for pasted in [
            &b"starling_access_a-_"[..],
            b"\xef\xbb\xbfstarling_access_a-_\r\n\r",
            b"\xff\xfestarling_access_a-_\r",
            b"# for Zo\xeb\n \"starling_access_a-_\" \n",
            b"Bearer starling_access_a-_",
            "\u{a0}“starling_access_a-_”\u{200b}".as_bytes(),
        ] {
            assert_eq!(read(pasted).as_deref(), Ok("starling_access_a-_"), "{pasted:?}");
        }
    }

    #[test]
    fn other_contents_are_named() {
        for (pasted, cause) in [
            ("# The secret\nstarling_secret_00", "holds the cluster's secret"),
            (" \r\n", "holds no access token"),
            ("starling_access_a\nbc", "has several words or lines"),
            ("starling_access_a…", "has characters"),
            ("Cargo.toml", "names a file"),
        ] {
            assert!(read(pasted.as_bytes()).unwrap_err().starts_with(cause), "{pasted}");
        }
    }
}
