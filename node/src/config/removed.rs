//! Refuses a setting that no longer exists, with the step that replaces it.

use std::collections::BTreeMap;

use serde_json::Value;

use super::ConfigErrors;
use super::read::Tree;

/// The variable for `gossip.secret`.
pub(super) const GOSSIP_SECRET: &str = "STARLING_GOSSIP__SECRET";

const UPGRADE_STEP: &str = "this setting was removed. Stop all nodes, give each the same \
    secret_file from `starling secret`, and delete it: see CHANGELOG.md";

/// Takes `gossip.secret` out of `file`. To ignore a value would drop authentication, so it is an
/// error, which does not show the value. An empty value counts as not set.
pub(super) fn refuse_gossip_secret(
    file: &mut Tree,
    variables: &BTreeMap<String, String>,
    errors: &mut ConfigErrors,
) {
    if let Some(gossip) = file.get_mut("gossip").and_then(Value::as_object_mut)
        && let Some(secret) = gossip.remove("secret")
        && secret != ""
    {
        errors.add("gossip.secret", UPGRADE_STEP);
    }
    if variables.get(GOSSIP_SECRET).is_some_and(|secret| !secret.is_empty()) {
        errors.add(GOSSIP_SECRET, UPGRADE_STEP);
    }
}
