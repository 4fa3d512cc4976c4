//! Deprecated names and metrics of release 4ed1480: see `node/docs/upgrading.md`.
//!
//! The module `x` re-exports the contents of `in_x`.
#![doc(hidden)]

use super::App;
use super::openmetrics::Text;
use super::problem::Problem;
use crate::domain::key::Key;
use crate::domain::membership::Health;
use crate::domain::refusal::Refusal;
use crate::storage::Stats;

#[deprecated = "use `http::starting`"]
pub mod waiting {
    #[deprecated = "use `http::starting::CurrentDispatcher`"]
    pub type Front = crate::http::starting::CurrentDispatcher;
}

pub(super) mod in_batch {
    #[deprecated = "use `http::batch::CONCURRENT_MAX`"]
    pub const AT_ONCE: usize = crate::http::batch::CONCURRENT_MAX;
}

pub(super) mod in_ops {
    pub use crate::http::metrics::metrics;
}

#[doc(hidden)]
impl Problem {
    #[deprecated = "use `from_refusal`"]
    pub fn from_request(refusal: &Refusal, key: &Key) -> Problem {
        Self::from_refusal(refusal, key)
    }
}

/// Adds the deprecated metrics. The help text of each names its replacement.
pub(super) fn add_metrics(app: &App, stats: &Stats, text: &mut Text) {
    let gossip = app.gossip.counters();
    let hint_bytes = app.handoff.stats().iter().map(|owner| owner.bytes).sum();
    let unverified = app.anti_entropy.unverified().len() as u64;
    let repair_limit = app.anti_entropy.pace().bytes_per_s;
    let help = |replacement: &str| format!("Deprecated: use starling_{replacement}.");
    for (name, replacement, value) in [
        ("cache_hits", "cache_reads_total", stats.cache_hits),
        ("cache_misses", "cache_reads_total", stats.cache_misses),
        ("compacted_bytes", "compacted_bytes_total", stats.compacted_bytes),
        ("compactions", "compactions_total", stats.compactions),
        ("doubtful_partitions", "unverified_partitions", unverified),
        ("doubtful_ranges", "unverified_ranges", stats.unverified_ranges),
        ("flushed_bytes", "flushed_bytes_total", stats.flushed_bytes),
        ("flushes", "flushes_total", stats.flushes),
        ("fresh_refused", "unverified_writes_refused_total", stats.written_since_refused),
        ("gossip_downs", "members_found_down_total", gossip.downs),
        ("gossip_foreign", "gossip_dropped_total", gossip.foreign),
        ("gossip_malformed", "gossip_dropped_total", gossip.malformed),
        ("gossip_received_bytes", "gossip_bytes_total", gossip.received_bytes),
        ("gossip_sent_bytes", "gossip_bytes_total", gossip.sent_bytes),
        ("gossip_unauthenticated", "gossip_dropped_total", gossip.unauthenticated),
        ("hints_bytes", "hint_bytes", hint_bytes),
        ("log_records", "log_records_total", stats.records),
        ("log_syncs", "log_sync_seconds_count", stats.syncs),
        ("objects_unsalvaged", "unsalvaged_objects_total", stats.unsalvaged),
        ("pruned_actors", "pruned_actors_total", app.replica.pruned()),
        ("repair_bytes_per_second_max", "repair_limit_bytes_per_second", repair_limit),
        ("table_failures", "table_failures_total", stats.table_failures),
        ("tables_level0", "tables", stats.tables_level0),
    ] {
        let name = format!("starling_{name}");
        text.free_name_of_counter(&name);
        text.gauge(&name, &help(replacement), value);
    }
    let collected = app.metrics.tombstones_collected.get();
    text.counter("starling_tombstones_forgotten", &help("tombstones_collected_total"), collected);

    // That release had no state `unreachable`, and its alerts watch `down`.
    let as_then = |health| if health == Health::Unreachable { Health::Down } else { health };
    let members = super::metrics::health_of_members(app);
    for state in [Health::Up, Health::Suspect, Health::Down, Health::Stopped, Health::Unknown] {
        let count = members.iter().filter(|health| as_then(**health) == state).count();
        text.gauge(&format!("starling_members_{}", state.word()), &help("members"), count);
    }
}
