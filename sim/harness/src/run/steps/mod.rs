//! Follows the messages and disk calls of a run, and counts them as [steps](Step).
//!
//! This only looks. So a run is the same up to its first fault, whichever step that waits for.

mod log;
mod parts;
mod positions;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use starling_world::process::MachineId;
use starling_world::tap::{self, Action, ConnectionId, Direction, Tap, Write};

use self::log::{Entry, Log};
use self::parts::{Label, Part};
use super::decode::reader::{self, Reader};
use super::decode::{http_target, names};
use super::{Cluster, lock};
use crate::machine::{Machine, NodeNo};
use crate::plan::step::Step;
use crate::report::steps::{Call, Medium, Taken};
use crate::text::shorten;

/// No more of a request is kept for its copy.
const REQUEST_BYTES_MAX: usize = 32 << 20;
/// The most streams of one connection whose last messages are remembered.
const STREAMS_MAX: usize = 1_024;
/// The longest text of a call on a disk. It has room for two long paths.
const CALL_CHARS_MAX: usize = 300;

/// The part of a run in which steps count.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// Until all nodes are ready.
    Start,
    /// The plan's time for faults.
    #[default]
    Plan,
}

/// The steps of one run.
#[derive(Default)]
pub(crate) struct Steps {
    conversations: BTreeMap<ConnectionId, Conversation>,
    /// With more conversations than this, the closed ones go.
    conversations_max: usize,
    opened: usize,
    pub(crate) decoding: reader::Settings,
    phase: Phase,
    /// When that began, as long as steps count.
    start_ns: Option<u64>,
    counts: BTreeMap<(Machine, Option<Machine>, String, bool), u64>,
    /// How often each machine has made a call with the same text.
    texts: BTreeMap<(MachineId, String), u64>,
    /// The changes of each node's disk before that.
    old_changes: BTreeMap<MachineId, u64>,
    /// How often a machine has told another one anything: the writes of messages, and the replies
    /// and successes of commands.
    pub(super) acks: u64,
    /// Only a trial has one.
    log: Option<Log>,
    /// The machines that have sent or got a datagram.
    with_datagrams: BTreeSet<MachineId>,
    /// The machines that have got a request, each with whether any was one of HTTP.
    servers: BTreeMap<Machine, bool>,
}

/// What was said on one connection.
struct Conversation {
    number: usize,
    reader: Reader,
    /// Only a protocol such as HTTP/2 has several.
    streams: BTreeMap<u32, Dialogue>,
}

/// The requests of one stream, which come one after the other, and their responses.
#[derive(Default)]
struct Dialogue {
    /// The last message of the client, and of the server.
    last: [Option<Seen>; 2],
    /// The request that has no response yet.
    open: Option<Request>,
    /// The names of the last request and its response.
    last_exchange: String,
}

struct Request {
    name: String,
    to: Machine,
    at_ns: u64,
    /// It most likely runs a handler, which causes the next steps of its receiver.
    has_handler: bool,
    repeatable: Option<Arc<Repeatable>>,
}

/// A request that may be sent twice.
pub(super) struct Repeatable {
    pub(super) connection: ConnectionId,
    pub(super) node: NodeNo,
    pub(super) address: SocketAddr,
    name: String,
    /// Its method and its path.
    request: String,
    /// What its client has written so far.
    pub(super) bytes: Mutex<Vec<u8>>,
}

/// A step under way.
#[derive(Clone)]
pub(super) struct Seen {
    /// Its `after_writes` counts the writes before this one.
    pub(super) step: Step,
    /// What it says, with its values.
    pub(super) text: String,
    pub(super) medium: Medium,
    /// `None`: it is a message.
    pub(super) call: Option<Call>,
    pub(super) direction: Option<Direction>,
    stream: u32,
    /// Where its bytes are in the write under way.
    pub(super) bytes: Vec<Range<usize>>,
    /// The repeatable request that it is, responds to, or falls into.
    pub(super) repeatable: Option<Arc<Repeatable>>,
    /// Its place in the log.
    place: Option<usize>,
}

/// Before the plan's times begin, this only keeps the decoders up to date.
impl Tap for Cluster {
    fn write(&self, write: &Write<'_>, send: &dyn Fn()) {
        lock(&self.steps).write(self, write);
        send();
    }
}

impl Steps {
    /// Steps count from now on.
    pub(super) fn begin(&mut self, cluster: &Cluster, phase: Phase, has_log: bool) {
        (self.phase, self.start_ns) = (phase, Some(starling_world::now()));
        if has_log {
            self.log.get_or_insert_default().begin();
        }
        for node in cluster.stage().node_numbers() {
            let machine = cluster.node_machine(node);
            self.old_changes.insert(machine, tap::disk_changes(machine));
        }
    }

    /// Lets steps count, unless they do. None is added to the log of a trial that has ended.
    pub(super) fn resume(&mut self, cluster: &Cluster) {
        if self.start_ns.is_none() {
            self.begin(cluster, Phase::Plan, false);
        }
    }

    /// The names of the steps that `machine` has taken, each once.
    pub(crate) fn names_of(&self, machine: Machine) -> BTreeSet<String> {
        let own = self.counts.keys().filter(|(from, ..)| *from == machine);
        own.map(|(_, _, name, _)| name.clone()).collect()
    }

    /// No step counts until they [begin](Self::begin) again.
    pub(super) const fn suspend(&mut self) {
        self.start_ns = None;
    }

    pub(super) fn end(&mut self) {
        self.suspend();
        self.log.iter_mut().for_each(Log::end);
    }

    /// When a step with a new name was last taken.
    pub(super) fn last_news_ns(&self) -> u64 {
        self.log.as_ref().map_or(0, |log| log.last_news_ns)
    }

    pub(crate) fn has_datagrams(&self, machine: MachineId) -> bool {
        self.with_datagrams.contains(&machine)
    }

    /// False if `node` has got requests, and all of them were in other protocols.
    pub(super) fn may_serve_http(&self, node: NodeNo) -> bool {
        self.servers.get(&node.into()) != Some(&false)
    }

    /// Notes that a fault has begun.
    pub(super) fn note_fault(&mut self) {
        self.log.iter_mut().for_each(Log::note_fault);
    }

    /// One step of each shape since the last fault began, and how many steps had no room.
    pub(super) fn distinct(&self) -> (Vec<Taken>, u64) {
        self.log.as_ref().map(|log| (log.distinct(), log.dropped)).unwrap_or_default()
    }

    /// The steps that `write` belongs to, as far as they count. They are several if it has messages
    /// of several streams.
    pub(super) fn write(&mut self, cluster: &Cluster, write: &Write<'_>) -> Vec<Seen> {
        self.acks += 1;
        let Some(ends) = cluster.planned(write.from).zip(cluster.planned(write.to)) else {
            return Vec::new();
        };
        let Some(direction) = write.direction else {
            self.with_datagrams.extend([write.from, write.to]);
            let label = Label::unknown(write.bytes, Medium::Datagram);
            let seen = self.seen(ends.0, Some(ends.1), &label);
            return Vec::from_iter(self.count(cluster, write.from, seen, Entry::new(label)));
        };
        let mut conversation = self.take_conversation(direction.connection());
        let (reading, mut all) =
            (conversation.reader.read(direction.is_reply, write.bytes), Vec::new());
        for Part { stream, is_first, label, operation, bytes } in parts::of(&reading, write.bytes) {
            if conversation.streams.len() == STREAMS_MAX {
                conversation.streams.pop_first();
            }
            let dialogue = conversation.streams.entry(stream).or_default();
            let side = usize::from(direction.is_reply);
            if is_first && !direction.is_reply {
                *self.servers.entry(ends.1).or_default() |= label.medium.is_http();
            }
            if is_first {
                let mut seen = self.seen(ends.0, Some(ends.1), &label);
                (seen.direction, seen.stream) = (Some(direction), stream);
                let repeatable = Repeatable::of(cluster, write, &label);
                let mut entry = dialogue.begin_message(&mut seen, label, repeatable);
                entry.connection = conversation.number;
                dialogue.last[side] = self.count(cluster, write.from, seen, entry);
            } else if let Some(seen) = &mut dialogue.last[side] {
                seen.step.after_writes += 1;
                if let Some((log, place)) = self.log.as_mut().zip(seen.place) {
                    log.extend(place, &label);
                }
            }
            if !direction.is_reply {
                self.note_request(dialogue, &operation, write.bytes);
            }
            all.extend(dialogue.last[side].clone().map(|seen| Seen { bytes, ..seen }));
        }
        self.conversations.insert(direction.connection(), conversation);
        all
    }

    /// The bytes with which a proxy fails the request that `seen` is, or responds to.
    pub(super) fn error_response(&self, seen: &Seen, status: u32) -> Vec<u8> {
        let conversation = seen.direction.and_then(|own| self.conversations.get(&own.connection()));
        conversation.map(|own| own.reader.error_response(seen.stream, status)).unwrap_or_default()
    }

    /// Adds the write `bytes` to what is known of the last request of `dialogue`.
    fn note_request(&mut self, dialogue: &Dialogue, operation: &str, bytes: &[u8]) {
        if let Some(Seen { medium: Medium::Http, place: Some(place), .. }) = &dialogue.last[0]
            && let Some(log) = &mut self.log
        {
            log.extend_operation(*place, operation);
        }
        if let Some(Request { repeatable: Some(request), .. }) = &dialogue.open
            && lock(&request.bytes).len() < REQUEST_BYTES_MAX
        {
            lock(&request.bytes).extend_from_slice(bytes);
        }
    }

    /// The step of a node's call on its disk, if that counts.
    pub(super) fn call(&mut self, cluster: &Cluster, call: &tap::Call) -> Option<Seen> {
        let id = call.machine;
        let machine = cluster.planned(id).filter(|machine| matches!(machine, Machine::Node(_)))?;
        let kind = match call.action {
            Action::Create => Call::Create,
            Action::Resize => Call::Resize(call.new_bytes),
            Action::Write => Call::Write(call.new_bytes),
            Action::Link => Call::Link,
            Action::Rename => Call::Rename,
            Action::Remove => Call::Remove,
            Action::Sync => Call::Sync,
            Action::Reply | Action::Succeed | Action::Fail | _ => Call::Result,
        };
        self.acks += u64::from(matches!(call.action, Action::Reply | Action::Succeed));
        // That is the harness, which makes the folder of a server.
        if self.phase == Phase::Start && call.name() == "syncs /" {
            return None;
        }
        // A command that has changed nothing has nothing to lose.
        if kind == Call::Result && !self.has_changed(id) {
            return None;
        }
        let text = shorten(&crate::output::plain(call.text().as_bytes()), CALL_CHARS_MAX);
        let label = Label::new(names::name_of(&call.name()), text, Medium::Disk);
        let mut seen = self.seen(machine, None, &label);
        seen.call = Some(kind);
        if self.log.is_some() && self.start_ns.is_some() && kind != Call::Result {
            seen.step.text = Some(self.numbered(id, &label.text)).filter(|own| *own != label.name);
        }
        seen.step.task = call.task.as_ref().map(|task| task.name.clone());
        self.count(cluster, id, seen, Entry::new(label))
    }

    /// Counts a call of the machine `id`, and tells it from earlier ones with the same `text`.
    fn numbered(&mut self, id: MachineId, text: &str) -> String {
        let count = self.texts.entry((id, text.to_owned())).or_default();
        *count += 1;
        let suffix = match (*count % 100, *count % 10) {
            _ if *count == 1 => return text.to_owned(),
            (11..=13, _) => "th",
            (_, 1) => "st",
            (_, 2) => "nd",
            (_, 3) => "rd",
            _ => "th",
        };
        format!("{text} for the {count}{suffix} time")
    }

    /// True if the disk of the machine `id` has changed since steps began to count.
    fn has_changed(&self, id: MachineId) -> bool {
        self.old_changes.get(&id) != Some(&tap::disk_changes(id))
    }

    fn take_conversation(&mut self, id: ConnectionId) -> Conversation {
        if let Some(known) = self.conversations.remove(&id) {
            return known;
        }
        if self.conversations.len() > self.conversations_max {
            self.conversations.retain(|id, _| id.is_open());
            self.conversations_max = 64 + 2 * self.conversations.len();
        }
        self.opened += 1;
        let reader = Reader::new(self.decoding);
        Conversation { number: self.opened, reader, streams: BTreeMap::new() }
    }

    /// The latest of the requests under way that `is_wanted` accepts.
    fn latest_request(&self, is_wanted: impl Fn(&Request) -> bool) -> Option<&Request> {
        let open = self.conversations.iter().flat_map(|(id, conversation)| {
            let requests = conversation.streams.values().filter_map(|own| own.open.as_ref());
            requests.filter(|request| is_wanted(request) && id.is_open())
        });
        open.max_by_key(|request| request.at_ns)
    }

    /// A step that has no count yet.
    fn seen(&self, machine: Machine, to: Option<Machine>, label: &Label) -> Seen {
        let (name, medium) = (label.name.clone(), label.medium);
        let step = Step {
            machine,
            to,
            name,
            response: false,
            count: 0,
            after_writes: 0,
            cuts: false,
            keeps: None,
            fails: false,
            text: None,
            task: None,
        };
        let request = self.latest_request(|request| request.repeatable.is_some());
        let repeatable = request.and_then(|request| request.repeatable.clone());
        Seen {
            step,
            text: label.text.clone(),
            medium,
            call: None,
            direction: None,
            stream: 0,
            bytes: Vec::new(),
            repeatable,
            place: None,
        }
    }

    /// Counts and logs a step of the machine `id`, unless no run could fork before it.
    fn count(
        &mut self,
        cluster: &Cluster,
        id: MachineId,
        mut seen: Seen,
        mut entry: Entry,
    ) -> Option<Seen> {
        self.start_ns.filter(|start_ns| *start_ns < starling_world::branch::latest_ns())?;
        entry.is_in_start = self.phase == Phase::Start;
        // Others may rely on a node that is ready.
        if entry.is_in_start && starling_world::aim::is_shielded(id) {
            return None;
        }
        let Step { machine, to, name, response, .. } = seen.step.clone();
        let count = self.counts.entry((machine, to, name, response)).or_default();
        *count += 1;
        seen.step.count = *count;
        if self.log.is_some() {
            let handled = self.latest_request(|one| one.has_handler && one.to == machine);
            entry.handler = handled.map(|request| request.name.clone());
            let server = if entry.is_reply { Some(machine) } else { to };
            if let Some(Machine::Node(server)) = server {
                entry.server_changes = tap::disk_changes(cluster.node_machine(server));
            }
            entry.unsynced = self.has_changed(id).then(|| tap::unsynced(id));
            seen.place = self.log.as_mut()?.add(cluster.stage(), &seen, entry);
        }
        Some(seen)
    }
}

impl Dialogue {
    /// Pairs the message `seen` with its request, or makes it the open one.
    fn begin_message(
        &mut self,
        seen: &mut Seen,
        label: Label,
        repeatable: Option<Arc<Repeatable>>,
    ) -> Entry {
        let (name, mut entry) = (label.name.clone(), Entry::new(label));
        let is_reply = seen.direction.is_some_and(|direction| direction.is_reply);
        (entry.is_reply, entry.last_exchange) = (is_reply, self.last_exchange.clone());
        if let Some(to) = seen.step.to.filter(|_| !is_reply) {
            let is_from_client = matches!(seen.step.machine, Machine::Client(_));
            let has_handler = is_from_client || seen.medium.is_http();
            seen.repeatable = repeatable.clone().or(seen.repeatable.take());
            self.last_exchange.clone_from(&name);
            let at_ns = starling_world::now();
            self.open = Some(Request { name, to, at_ns, has_handler, repeatable });
        } else if let Some(request) = self.open.take() {
            (seen.step.name, seen.step.response) = (request.name, true);
            seen.repeatable = request.repeatable.or(seen.repeatable.take());
            entry.request = self.last[0].as_ref().and_then(|request| request.place);
            self.last_exchange += &name;
        }
        entry
    }
}

impl Repeatable {
    /// `Some` if `write` begins a request that its receiver calls repeatable.
    fn of(cluster: &Cluster, write: &Write<'_>, label: &Label) -> Option<Arc<Self>> {
        let direction = write.direction.filter(|direction| !direction.is_reply)?;
        let Machine::Node(node) = cluster.planned(write.to)? else { return None };
        let request = names::without_query(http_target(write.bytes)?);
        cluster.servers.is_repeatable(node, request).then(|| {
            Arc::new(Self {
                connection: direction.connection(),
                node,
                address: direction.server_address,
                name: label.name.clone(),
                request: request.to_owned(),
                bytes: Mutex::default(),
            })
        })
    }
}

impl Seen {
    /// True for a message, a sync, a rename or a removal. Other steps only prepare those.
    pub(super) fn is_major(&self) -> bool {
        self.call.is_none_or(Call::can_wait)
    }

    /// True for a repeatable request itself, and for its response.
    pub(super) fn is_repeatable(&self) -> bool {
        let both = self.repeatable.as_ref().zip(self.direction);
        both.is_some_and(|(request, direction)| request.connection == direction.connection())
    }
}
