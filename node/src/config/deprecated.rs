//! Deprecated names and settings of release 4ed1480. `node/docs/upgrading.md` describes them.
#![doc(hidden)]

use std::collections::BTreeMap;

use serde_json::Value;

use super::ConfigErrors;
use super::read::Tree;
use crate::domain::access::secret::Secret;

#[deprecated = "use `config::ConfigError`"]
pub type Mistake = crate::config::ConfigError;

#[deprecated = "use `config::errors`"]
pub mod mistakes {
    pub use crate::config::errors::ConfigErrors;

    #[deprecated = "use `config::errors::ConfigError`"]
    pub type Mistake = crate::config::errors::ConfigError;
}

#[deprecated = "use `Config::example`"]
pub mod fields {
    pub fn example() -> String {
        crate::config::Config::example()
    }
}

/// The variable that overrides `gossip.secret`.
pub(super) const GOSSIP_SECRET: &str = "STARLING_GOSSIP__SECRET";

/// Longest `gossip.secret` that the release accepted.
const GOSSIP_SECRET_BYTES_MAX: usize = 256;

/// Takes `gossip.secret` out of the file, and derives a cluster secret from it. `None`: it is
/// missing or empty. No error shows its value.
pub(super) fn take_gossip_secret(
    file: &mut Tree,
    variables: &BTreeMap<String, String>,
    errors: &mut ConfigErrors,
) -> Option<Secret> {
    let gossip = file.get_mut("gossip").and_then(Value::as_object_mut);
    let in_file = gossip.and_then(|gossip| gossip.remove("secret"));
    let (path, value) = match variables.get(GOSSIP_SECRET).filter(|text| !text.is_empty()) {
        Some(text) => (GOSSIP_SECRET, Value::from(text.as_str())),
        None => ("gossip.secret", in_file?),
    };
    let Some(text) = value.as_str().filter(|text| text.len() <= GOSSIP_SECRET_BYTES_MAX) else {
        let allowed =
            format!("allowed: text of at most {GOSSIP_SECRET_BYTES_MAX} bytes, in quotes");
        errors.add(path, allowed);
        return None;
    };
    (!text.is_empty()).then(|| Secret::from_passphrase(text))
}
