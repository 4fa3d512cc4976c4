//! Tests of the page's content with a short run that is written by hand: three nodes, one of which
//! loses an acked write.

mod browser;

use starling_domain::key::Key;
use starling_harness::page::{Event, PAGE_BYTES_MAX, Page};
use starling_harness::report::{Finding, Report, Verdict};

use crate::events::node::Member;
use crate::evidence::{
    Asked, Evidence, History, KeyIndex, KeyInfo, Kind, OpId, Operation, Outcome, ValueId,
};
use crate::machine::{ClientNo, NodeNo};
use crate::plan::ClusterPlan;

use super::Record;
use super::focus::{Focus, headline};
use super::life::life;
use super::names::Names;
use super::step::Tone;

/// What stands for the dot of the write, and for its value.
const DOT: u64 = 1 << 40;
const VALUE: u64 = 1 << 41;

/// What stands for the key.
fn word() -> u64 {
    Key::new("b", "k").unwrap().word()
}

fn event(at_ms: u64, machine: u32, kind: &str, a: u64, b: u64) -> Event {
    Event { at_ns: at_ms * 1_000_000, machine, kind: kind.to_owned(), a, b }
}

/// A node's copy of the key, with or without the write.
fn copy(at_ms: u64, machine: u32, dots: &[u64]) -> Vec<Event> {
    let held = dots.iter().map(|dot| event(at_ms, machine, "sibling_held", word(), *dot));
    let changed = event(at_ms, machine, "copy_changed", word(), dots.len() as u64);
    std::iter::once(changed).chain(held).collect()
}

/// A client writes v9, n1 takes it, n2 gets it. Then n2 is killed, and comes back without it.
fn lost_write(plan: &ClusterPlan) -> Record {
    let client = plan.nodes.len() as u32 + 1;
    let label = 3 << 56;
    let object = 77;
    let events = [
        vec![event(1, client, "client_put", 0, 1)],
        copy(2, 1, &[DOT]),
        vec![
            event(2, 1, "write_minted", word(), DOT),
            event(2, 1, "value_minted", DOT, VALUE),
            event(2, 1, "packet_sent", 2 << 32 | 90, label),
            event(3, 2, "packet_delivered", 1 << 32 | 90, label),
            event(3, 2, "replicate_received", object, Member::named("n1").0),
        ],
        copy(3, 2, &[DOT]),
        vec![
            event(3, 2, "object_merged", word(), object),
            event(4, client, "client_acked", 0, 1),
            event(5, 2, "process_kill", 0, 0),
            event(6, 2, "process_start", 0, 0),
        ],
        copy(7, 2, &[DOT + 1]),
    ];
    let outcome = Outcome::Acked { siblings: 1, required: 2, received: 2, hinted: 0 };
    let asked = Asked {
        listed: false,
        need: 2,
        n: 3,
        each: None,
        sloppy: false,
        timeout_ns: 1,
        ttl_ns: None,
        reads: None,
        waits_ns: 0,
        flaw: None,
    };
    let write = Operation {
        id: OpId(0),
        client: ClientNo(1),
        node: NodeNo(1),
        key: KeyIndex(0),
        kind: Kind::Put { value: ValueId(9) },
        asked,
        context_from: None,
        retry_of: None,
        start_ns: 1_000_000,
        end_ns: 4_000_000,
        outcome,
    };
    let (homes, fallbacks) = Default::default();
    let key = KeyInfo { name: "b/k".to_owned(), homes, fallbacks, last_write: false };
    Record {
        evidence: Evidence {
            history: History { keys: vec![key], ops: vec![write] },
            ..Evidence::default()
        },
        events: events.concat(),
        values: vec![(VALUE, ValueId(9))],
        ..Record::default()
    }
}

/// A finding of `invariant` about the write of [`lost_write`].
fn finding(invariant: &str) -> Finding {
    let mut finding = Finding::new("key b/k: the acked write #0 (v9) is lost. </script><b>&");
    finding.invariant = Some(invariant.to_owned());
    finding.key = Some("b/k".to_owned());
    finding.requests = vec![0];
    finding.clients = vec![ClientNo(1)];
    finding.at_ns = Some(4_000_000);
    finding
}

fn failing(finding: Finding) -> Report {
    let mut report = Report::new(Verdict::Safety);
    report.set_findings(vec![finding]);
    report
}

#[test]
fn the_life_of_a_lost_write_names_the_node_that_lost_it() {
    let plan = ClusterPlan::draw(1);
    let record = lost_write(&plan);
    let names = Names::new(&plan, &record);
    let lead = finding("lost-write");
    assert_eq!(headline(&names, &lead).0, "The acked write v9 of key b/k was lost.");
    let focus = Focus::new(&names, Some(&lead));
    let steps = life(&names, &focus);
    let told: Vec<String> = steps.iter().map(|s| format!("{} {}", s.who, s.text)).collect();
    assert_eq!(
        told,
        [
            "c1 asks n1: PUT v9, w=2/3 (#0)",
            "n1 takes and stores v9",
            "n2 gets v9 in a Replicate from n1",
            "c1 hears of #0: acked 2 of 2, 1 sibling",
            "n2 is killed. It held v9",
            "n2 starts again",
            "n2 has no v9 any more, and nothing had replaced it",
        ]
    );
    assert_eq!(steps.last().map(|step| step.tone), Some(Tone::Wrong));
}

#[test]
fn a_replaced_write_is_not_lost() {
    let plan = ClusterPlan::draw(1);
    let mut record = lost_write(&plan);
    record.events.push(event(7, 2, "sibling_dropped", word(), DOT));
    let names = Names::new(&plan, &record);
    // Another promise, which does not say that the write was lost.
    let steps = life(&names, &Focus::new(&names, Some(&finding("stale-read"))));
    assert_eq!(steps.last().map(|step| step.tone), Some(Tone::Less));
}

#[test]
fn a_page_follows_the_key_of_its_finding_and_not_one_in_its_words() {
    let plan = ClusterPlan::draw(1);
    let record = lost_write(&plan);
    let key_of = |text: &str, key: Option<&str>| {
        let mut finding = Finding::new(text);
        finding.key = key.map(str::to_owned);
        super::story(&plan, failing(finding), &record).key
    };
    assert_eq!(key_of("n2 still holds it", Some("b/k")).as_deref(), Some("b/k"));
    assert_eq!(key_of("n2 says that b/k is fine, and does not start", None), None);
}

fn page(plan: &ClusterPlan, record: &Record) -> String {
    let commands = vec![("again", "cargo sim replay <i>1".to_owned())];
    let story = super::story(plan, failing(finding("lost-write")), record);
    Page { story: &story, is_minimal: false, commands: &commands }.html(None)
}

#[test]
fn data_cannot_end_the_script_of_a_page() {
    let plan = ClusterPlan::draw(1);
    let record = lost_write(&plan);
    let page = page(&plan, &record);
    assert_eq!(page.matches("</script>").count(), 3, "the data and two scripts");
    assert!(!page.contains("<i>1") && !page.contains("<b>&"), "data is never markup");
    assert!(page.contains("\\u003c/script>"));
}

#[test]
fn a_long_run_makes_a_page_that_is_not_too_large() {
    let plan = ClusterPlan::draw(1);
    let mut record = lost_write(&plan);
    // Each of them has words of its own, which is the worst case.
    let many = (0..200_000).map(|n| event(8 + n, 3, "disk_write", 0, u64::MAX - n));
    record.events.extend(many);
    let page = page(&plan, &record);
    assert!(page.len() <= PAGE_BYTES_MAX, "{} bytes", page.len());
    assert!(page.contains("copy_changed"), "what is next to the key's events stays");
    assert!(!page.contains("\"left_out\":0"));
}
