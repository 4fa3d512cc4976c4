//! The model of an engine, with both sides of each exemption, and what a node may rely on.

use super::data::verdict;
use super::notation::{during, node, parse};
use crate::events::node::Promise;
use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::engines::Step::{Compared, Damaged, Logged, Replaced, Rotted, Started};
use crate::evidence::engines::{Entry, Step};
use crate::machine::NodeNo;

const MODEL: &str = "engine-model";

fn entry(digest: u64) -> Entry {
    Entry { token: 5, word: 1, digest }
}

fn write(digest: u64) -> Step {
    Step::Written { entry: entry(digest), batch: digest }
}

fn read(digest: u64, after: u64) -> Step {
    Step::Read { entry: entry(digest), after, is_verified: true }
}

/// The objects 1, 2 and 3 are written in the batches 1, 2 and 3, of which two are durable.
fn run(steps: &[Step]) -> Evidence {
    let mut run = parse("");
    let steps = [&[write(1), write(2), Logged(2), write(3)], steps].concat();
    run.engines.insert(NodeNo(1), steps.into_iter().map(|step| (0, step)).collect());
    run
}

#[track_caller]
fn expect(steps: &[Step], expected: &str) {
    assert_eq!(verdict(&run(steps), MODEL), expected);
}

#[test]
fn a_read_finds_the_last_write_before_it() {
    expect(&[read(3, 3), read(2, 2), read(0, 0)], "ok");
    expect(&[read(2, 3)], "violation");
    expect(&[write(0), read(3, 4)], "violation");
    let scan = |between, entries| Step::Scanned { between, entries, after: 3 };
    expect(&[read(3, 3), scan((4, 6), 1), scan((5, 9), 0), scan((4, 5), 0), scan((5, 5), 0)], "ok");
    expect(&[read(3, 3), scan((4, 6), 0)], "violation");
}

#[test]
fn a_restart_may_lose_only_what_was_not_durable() {
    expect(&[Started, read(2, 0)], "ok");
    expect(&[Started, Started, read(3, 0)], "ok");
    expect(&[Started, read(1, 0)], "violation");
    expect(&[Started, read(3, 0), Started, read(2, 0)], "violation");
}

#[test]
fn a_replaced_disk_exempts_one_read_of_each_key() {
    expect(&[Replaced, Started, read(1, 0), read(1, 0)], "disk-replaced");
    expect(&[Replaced, Started, read(1, 0), read(2, 0)], "violation");
    let mut run = run(&[Rotted, Started, read(1, 0)]);
    assert_eq!(verdict(&run, MODEL), "violation");
    run.disturbances.push(during(0, 0, Effect::SilentLoss.on(node(1))));
    assert_eq!(verdict(&run, MODEL), "disk-replaced");
}

#[test]
fn damage_exempts_its_range_until_the_next_write() {
    let stale = |after| Step::Read { entry: entry(1), after, is_verified: false };
    expect(&[Rotted, Damaged(5, 5), stale(3), Started, stale(0)], "damaged");
    expect(&[Damaged(5, 5), stale(3)], "violation");
    expect(&[Rotted, Damaged(6, 9), stale(3)], "violation");
    expect(&[Rotted, Damaged(5, 5), write(4), stale(4)], "violation");
    expect(&[Rotted, Damaged(5, 5), write(4), Logged(4), Started, stale(0)], "violation");
    expect(&[Rotted, Damaged(5, 5), Compared(5, 5), read(1, 3)], "damaged");
    expect(&[Rotted, Compared(5, 5), Damaged(5, 5), read(1, 3)], "violation");
}

#[test]
fn a_node_relies_only_on_what_is_durable() {
    let promise = Promise::TAKE_OVER;
    for (step, expected) in [
        (Step::FileTrusted { promise, is_durable: true }, "ok"),
        (Step::FileTrusted { promise, is_durable: false }, "violation"),
        (Step::LogTrusted { promise, batch: 2 }, "ok"),
        (Step::LogTrusted { promise, batch: 3 }, "violation"),
        (Step::TicketTaken { word: 1, batch: 3 }, "ok"),
        (Step::TicketTaken { word: 1, batch: 2 }, "violation"),
    ] {
        assert_eq!(verdict(&run(&[step]), "durable-before-trusted"), expected, "{step:?}");
    }
}

#[test]
fn each_ack_needs_a_write_to_an_engine_during_its_request() {
    let mut run = parse("a: put 1 => acked 2/2 \n z: final => 1");
    let end_ns = run.history.ops[0].end_ns;
    let written = Step::Written { entry: Entry { token: 0, ..entry(1) }, batch: 1 };
    run.engines.insert(NodeNo(1), vec![(end_ns, written); 2]);
    for (second, expected) in [
        ((end_ns, written), "ok"),
        ((end_ns + 1, written), "violation"),
        ((end_ns, write(1)), "violation"),
    ] {
        run.engines.insert(NodeNo(2), vec![second]);
        assert_eq!(verdict(&run, "acks-reach-storage"), expected);
    }
}
