//! `access-control`: a request is served if and only if its token is valid and has the right.
//!
//! A case is a probe that got a response. It must have status 401 if its token is invalid, 403 if
//! the token lacks the right, and neither of them otherwise. The table of rights here uses no code
//! of the node.
//!
//! Exemption `secret-file-reload`: The edit that invalidates this token on this node is at most 5.8
//! s old, not counting pauses. Nodes reload the file every 5 s.
//!
//! Exemption `clock-skew`: The expiring token is within 50 ms of its expiry, or the node's clock
//! had a fault. Tokens expire by that clock.

use super::story::seconds;
use super::{Check, Invariant, Ledger};
use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::operator::{Probe, Purpose, Token};
use crate::machine::NodeNo;
use crate::plan::access::{Access, Edit};

/// An invalid access token gets 401, one without the right gets 403, and any other gets neither.
///
/// Revocation during a waiting read is not checked.
const ACCESS_CONTROL: Check = Check::safety(Invariant::AccessControl, "access-control");

/// Nodes reload the secret file within 5 s. The rest is for a clock that is 10 % slow, and for the
/// edit itself.
const RELOAD_NS: u64 = 5_800_000_000;
/// The most that a wall clock without a fault drifts in a run.
const DRIFT_NS: u64 = 50_000_000;

pub(super) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Some(access) = evidence.operator.access else { return };
    for probe in &evidence.operator.probes {
        let validity = is_valid(evidence, access, probe);
        found.count(ACCESS_CONTROL, validity.err());
        let (expected, why) = match validity {
            Err(_) => continue,
            Ok(false) => (Some(401), "is not valid"),
            Ok(true) if has_right(probe) => (None, "is valid and has the right"),
            Ok(true) => (Some(403), "lacks the right"),
        };
        let Probe { node, token, purpose, status, .. } = *probe;
        if Some(status).filter(|status| matches!(status, 401 | 403)) != expected {
            let explanation = format!(
                "at {}, {node} responded to the probe {purpose:?} with status {status}, although \
                 its token ({token:?}) {why}.",
                seconds(probe.end_ns)
            );
            found.report_at(ACCESS_CONTROL, probe.end_ns, explanation);
        }
    }
}

/// Whether the node must accept the token of `probe`, or the exemption if it may do either.
fn is_valid(evidence: &Evidence, access: Access, probe: &Probe) -> Result<bool, &'static str> {
    let until = |from_ns: u64, within_ns: u64, exemption| match probe.end_ns < from_ns {
        true => Ok(true),
        false if probe.start_ns > from_ns + within_ns => Ok(false),
        false => Err(exemption),
    };
    let until_edit = |edit| {
        let edited_ns = access.edited_ns(probe.node, edit);
        edited_ns.map_or(Ok(true), |at_ns| {
            until(at_ns, reload_ns(evidence, probe.node, at_ns), "secret-file-reload")
        })
    };
    match probe.token {
        Token::Missing | Token::Foreign => Ok(false),
        Token::Reader | Token::Writer | Token::Metrics | Token::Admin | Token::Full => Ok(true),
        Token::Revocable => until_edit(Edit::Revoke),
        Token::OfFirstSecret => until_edit(Edit::RemoveSecret),
        Token::Expiring => {
            // A clock may stay wrong after its fault.
            let mut before = evidence.disturbances.iter().filter(|d| d.start_ns <= probe.end_ns);
            if before.any(|d| d.fault == Effect::ClockWrong.on(probe.node)) {
                return Err("clock-skew");
            }
            let expires_ns = u64::from(access.expire_s) * 1_000_000_000;
            until(expires_ns.saturating_sub(DRIFT_NS), 2 * DRIFT_NS, "clock-skew")
        }
    }
}

/// The time in which `node` reloads a file that is edited at `at_ns`. Pauses do not count.
fn reload_ns(evidence: &Evidence, node: NodeNo, at_ns: u64) -> u64 {
    let pauses = evidence.disturbances.iter().filter(|d| d.fault == Effect::Paused.on(node));
    pauses.fold(RELOAD_NS, |within_ns, pause| match pause.overlaps(at_ns, at_ns + within_ns) {
        true => within_ns + pause.end_ns - pause.start_ns.max(at_ns),
        false => within_ns,
    })
}

fn has_right(probe: &Probe) -> bool {
    let allowed: &[Purpose] = match probe.token {
        Token::Missing | Token::Foreign => &[],
        Token::Reader => &[Purpose::ReadInPrefix, Purpose::ListInPrefix, Purpose::BatchInPrefix],
        Token::Writer => &[Purpose::PutInPrefix, Purpose::DeleteInPrefix],
        Token::Metrics => &[Purpose::Status],
        Token::Admin => &[Purpose::Status, Purpose::Settings],
        Token::Full | Token::Expiring | Token::Revocable | Token::OfFirstSecret => &Purpose::ALL,
    };
    allowed.contains(&probe.purpose)
}
