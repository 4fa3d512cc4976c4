//! `stale-read/bucket-count`: after healing, the count of a bucket and a listing by prefix agree
//! with listings of the whole bucket.
//!
//! A case is a run that asked. Values expire meanwhile, so both must lie between the listing before
//! and the one after. A listing shows equal siblings once, so the bytes have only a lower bound.
//! A linearizable bucket that the run left out is an exempt case of its own.
//!
//! Exemption `short-timeout`: Requests across datacenters time out in under 2 s, which is too short
//! to list the linearizable bucket. The other buckets are checked.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Evidence;
use crate::evidence::operator::BucketProbe;
use crate::oracle::{Check, Invariant, Ledger};

/// After healing, the counts of `/v1/buckets` and a listing by prefix agree with a full listing.
///
/// One run in four asks. None of its requests may fail three times.
const BUCKET_COUNT: Check = Check::safety(Invariant::StaleRead, "bucket-count");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Some(probe) = &evidence.operator.buckets else { return };
    found.count(BUCKET_COUNT, None);
    if probe.lacks_registers {
        found.count(BUCKET_COUNT, Some("short-timeout"));
    }
    let failed = "a healed cluster failed three requests in a row to list or count its buckets.";
    let failed = (!probe.is_complete).then(|| failed.to_owned());
    if let Some(explanation) = failed.or_else(|| wrong_count(probe)).or_else(|| wrong_prefix(probe))
    {
        found.report_words(BUCKET_COUNT, explanation);
    }
}

fn wrong_count(probe: &BucketProbe) -> Option<String> {
    let listed = probe.before.keys().filter_map(|key| Some(key.split_once('/')?.0));
    let buckets: BTreeSet<&str> = listed.chain(probe.counted.keys().map(String::as_str)).collect();
    buckets.into_iter().find_map(|bucket| {
        let prefix = format!("{bucket}/");
        let totals = |sizes: &BTreeMap<String, u64>| {
            let own = sizes.iter().filter(|(key, _)| key.starts_with(&prefix));
            own.fold((0, 0), |(keys, bytes), (_, size)| (keys + 1, bytes + size))
        };
        let ((most, _), (least, least_bytes)) = (totals(&probe.before), totals(&probe.after));
        let (keys, bytes, is_exact) = probe.counted.get(bucket).copied().unwrap_or((0, 0, true));
        let is_right = least <= keys && (keys <= most || !is_exact) && least_bytes <= bytes;
        (!is_right).then(|| {
            format!(
                "bucket {bucket} was counted with {keys} keys of {bytes} bytes. A listing had \
                 {most} keys before, and {least} keys of {least_bytes} bytes after."
            )
        })
    })
}

fn wrong_prefix(
    BucketProbe { before, prefixed: (prefix, listed), after, .. }: &BucketProbe,
) -> Option<String> {
    let mut seen = BTreeSet::new();
    let mut is_wrong = |key: &String| {
        !(key.starts_with(prefix) && before.contains_key(key) && seen.insert(key.clone()))
    };
    if let Some(key) = listed.iter().find(|key| is_wrong(key)) {
        return Some(format!("the listing of {prefix}* has {key} twice, or should not have it."));
    }
    let missing = after.keys().find(|key| key.starts_with(prefix) && !seen.contains(*key))?;
    Some(format!("the listing of {prefix}* lacks {missing}, which the whole bucket has."))
}
