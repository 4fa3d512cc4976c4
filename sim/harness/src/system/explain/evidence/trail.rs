//! Follows the value of an acked write through messages and files.
//!
//! Only its bytes tie a loss to a request, never its time. A loss is to blame if it took those
//! bytes from a machine that had no other copy: none in a file at the end, and none that it sent
//! later.

use starling_world::disk::{Changed, Loss};
use starling_world::post_mortem::Remains;

use super::{Ack, Machines, clean, row};
use crate::report::ExcerptKind;
use crate::report::{Excerpt, Verdict};
use crate::run::decode::Detector;
use crate::system::describe::check::Outcome;
use crate::system::explain::messages::{self, Message};
use crate::system::explain::value::Value;
use crate::system::run::verdict::Checked;
use crate::text::shorten;

/// The most writes of a violation that are followed.
const WRITES_MAX: usize = 8;
/// The most that is shown of one: its last messages, lost copies and files.
const MESSAGES_MAX: usize = 3;
const COPIES_MAX: usize = 2;
const MESSAGE_CHARS_MAX: usize = 70;

/// Where the value of one write has been.
pub(super) struct Trail<'a> {
    pub(super) ack: &'a Ack,
    value: Value,
    /// Until the violation showed.
    messages: Vec<Sighting>,
    pub(super) lost: Vec<LostCopy<'a>>,
    /// The machines and paths that have it in the end.
    kept: Vec<(&'a str, &'a str)>,
}

struct Sighting {
    sent_ns: u64,
    from: String,
    to: String,
    has_arrived: bool,
    text: String,
}

/// Bytes of the value that a loss has taken from a file.
pub(super) struct LostCopy<'a> {
    pub(super) machine: &'a str,
    pub(super) loss: &'a Loss,
    pub(super) path: &'a str,
    pub(super) offset: usize,
    pub(super) is_to_blame: bool,
}

impl Checked {
    /// The trail of a write that the first violation names: one that a loss explains, or else the
    /// last. `None`: it names none with a value that can be looked for.
    pub(super) fn trail<'a>(
        &'a self,
        machines: &'a Machines<'a>,
        detector: Option<Detector>,
    ) -> Option<Trail<'a>> {
        let found = self.found.first().filter(|_| self.run.report.verdict == Verdict::Safety)?;
        let mut writes = Vec::new();
        for (place, call) in self.calls.iter().enumerate().rev() {
            let is_write = self.is_involved(place) && !found.violation.reads.contains(&place);
            let is_acked =
                matches!(call.outcome, Outcome::Ok(_)) && Some(call.to_ns) != self.shown_ns();
            if is_write && is_acked && writes.len() < WRITES_MAX {
                writes.extend(Value::of(&call.op).map(|value| (call, value)));
            }
        }
        if writes.is_empty() {
            return None;
        }
        let messages = messages::of(&self.run.trace.capture().packets, detector);
        let mut last = None;
        for (ack, value) in writes {
            let trail = self.follow(ack, value, &messages, machines);
            if trail.lost.iter().any(|copy| copy.is_to_blame) {
                return Some(trail);
            }
            last.get_or_insert(trail);
        }
        last
    }

    fn follow<'a>(
        &self,
        ack: &'a Ack,
        value: Value,
        messages: &[Message],
        machines: &'a Machines<'a>,
    ) -> Trail<'a> {
        let span = ack.from_ns..=self.shown_ns().unwrap_or(u64::MAX);
        let mut trail =
            Trail { ack, value, messages: Vec::new(), lost: Vec::new(), kept: Vec::new() };
        for message in messages.iter().filter(|message| span.contains(&message.sent_ns)) {
            if trail.value.find(&message.bytes).is_some() {
                let [from, to] = message.machines.map(|number| self.run.machine_name(number));
                trail.messages.push(Sighting {
                    sent_ns: message.sent_ns,
                    from,
                    to,
                    has_arrived: message.arrived_ns.is_some(),
                    text: shorten(&message.text, MESSAGE_CHARS_MAX),
                });
            }
        }
        for (name, remains) in machines {
            trail.search_files(name, remains);
            for loss in remains.losses.iter().filter(|loss| span.contains(&loss.at_ns)) {
                loss.changed.iter().for_each(|file| trail.search_loss(name, loss, file));
            }
        }
        trail
    }
}

impl<'a> Trail<'a> {
    fn search_files(&mut self, machine: &'a str, remains: &'a Remains) {
        for (path, content) in &remains.files {
            if content.parts().any(|part| self.value.find(part).is_some()) {
                self.kept.push((machine, path));
            }
        }
    }

    fn search_loss(&mut self, machine: &'a str, loss: &'a Loss, file: &'a Changed) {
        let mut parts = file.parts.iter().filter(|part| self.value.find(&part.after).is_none());
        let Some(offset) =
            parts.find_map(|part| Some(part.offset + self.value.find(&part.before)?))
        else {
            return;
        };
        // After a failed sync, the bytes stay readable for a while.
        let is_later = |one: &Sighting| loss.is_power_loss && one.sent_ns > loss.at_ns;
        let has_other_copy = self.kept.iter().any(|(own, _)| *own == machine)
            || self.messages.iter().any(|one| one.from == machine && is_later(one));
        let is_ignored = loss.files.iter().any(|one| one.path == file.path && one.is_ignored);
        let is_to_blame = !has_other_copy && !is_ignored;
        self.lost.push(LostCopy { machine, loss, path: &file.path, offset, is_to_blame });
    }

    /// True if a file has the value in the end, or had it before a loss.
    pub(super) fn was_in_a_file(&self) -> bool {
        !self.kept.is_empty() || !self.lost.is_empty()
    }

    /// `is_cut` says that later messages of the run are unknown.
    pub(super) fn excerpt(&self, is_cut: bool) -> Excerpt {
        let Ack { id, client, to_ns, .. } = self.ack;
        let mut rows = vec![(*to_ns, format!("{client} gets the ack"))];
        for one in self.messages.iter().rev().take(MESSAGES_MAX) {
            let fate = if one.has_arrived { "" } else { " (does not arrive)" };
            rows.push((one.sent_ns, format!("{} > {}  {}{fate}", one.from, one.to, one.text)));
        }
        for LostCopy { machine, loss, path, .. } in self.lost.iter().rev().take(COPIES_MAX) {
            let cause = if loss.is_power_loss { "a power loss" } else { "a failed sync" };
            rows.push((loss.at_ns, format!("{cause} takes it from {path} on {machine}")));
        }
        rows.sort_by_key(|(at_ns, _)| *at_ns);
        let mut lines: Vec<String> = rows.iter().map(|(at_ns, text)| row(*at_ns, text)).collect();
        lines
            .extend(is_cut.then(|| "the run sends too much, so later messages are missing".into()));
        let kept = self.kept.iter().take(COPIES_MAX);
        let kept = Vec::from_iter(kept.map(|(machine, path)| format!("{path} on {machine}")));
        lines.push(match self.kept.len() {
            0 => "in the end no file has it as text, base64 or a number".to_owned(),
            1..=COPIES_MAX => format!("in the end it is in {}", kept.join(" and ")),
            all => format!("in the end it is in {all} files, such as {}", kept.join(" and ")),
        });
        let title = format!("where {} of #{id} was seen last", self.value.text);
        Excerpt {
            title,
            lines: lines.iter().map(|line| clean(line)).collect(),
            kind: ExcerptKind::History,
        }
    }
}
