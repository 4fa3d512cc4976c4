//! Writes a trace as text, for people.

use starling_events::world;
use starling_world::process::ProcessId;
use starling_world::trace::Event;

use super::Run;
use crate::page::TraceLine;

/// The packets and the disk calls, of which even a quiet run has thousands.
const DETAILS: [&str; 23] = [
    world::PacketSent::NAME,
    world::PacketDelayed::NAME,
    world::PacketDuplicated::NAME,
    world::PacketLost::NAME,
    world::PacketBlocked::NAME,
    world::PacketOverMtu::NAME,
    world::PacketHeld::NAME,
    world::PacketDelivered::NAME,
    world::PacketToDeadMachine::NAME,
    world::DatagramToClosedPort::NAME,
    world::TcpConnect::NAME,
    world::TcpAccept::NAME,
    world::TcpRetransmit::NAME,
    world::TcpShortRead::NAME,
    world::TcpShortWrite::NAME,
    world::DiskCreate::NAME,
    world::DiskWrite::NAME,
    world::DiskSetLen::NAME,
    world::DiskRename::NAME,
    world::DiskLink::NAME,
    world::DiskRemove::NAME,
    world::DiskSync::NAME,
    world::DiskSyncDir::NAME,
];

impl<E> Run<E> {
    /// The [lines of the trace](Self::trace_lines) as text.
    pub fn lines(&self, describe: impl Fn(&Event) -> Option<String>) -> Vec<String> {
        self.trace_lines(describe).iter().map(TraceLine::to_string).collect()
    }

    /// One line for each event, with the nodes' log lines in between. `describe` may give words in
    /// place of an event's numbers.
    pub fn trace_lines(&self, describe: impl Fn(&Event) -> Option<String>) -> Vec<TraceLine> {
        let mut lines = Vec::new();
        for (place, event) in self.trace.events().enumerate() {
            let told = describe(event).or_else(|| self.describe(event));
            let raw = format!("{:<22} {}", event.kind, told.unwrap_or_else(|| numbers(event)));
            lines.push(TraceLine {
                place: Some(place),
                is_detail: DETAILS.contains(&event.kind),
                ..self.line(event.at_ns, event.process, raw)
            });
        }
        for entry in &self.logged {
            let line = self.line(entry.at_ns, entry.process, format!("log  {}", entry.text));
            lines.push(TraceLine { is_detail: entry.is_detail, ..line });
        }
        // The sort is stable: at one moment, events come before log lines.
        lines.sort_by_key(|line| line.at_ns);
        lines
    }

    /// The words of a fault, an observation or a line of output.
    pub(crate) fn describe(&self, event: &Event) -> Option<String> {
        match event.kind {
            world::FaultBegins::NAME | world::FaultEnds::NAME => {
                let fault = self.faults.iter().find(|fault| u64::from(fault.id) == event.a)?;
                let hit =
                    self.hits.get(&fault.id).filter(|_| event.kind == world::FaultBegins::NAME);
                Some(
                    fault.words(&self.stage)?
                        + &hit.map(|hit| format!(", {hit}")).unwrap_or_default(),
                )
            }
            world::Observed::NAME => {
                Some(self.trace.observations().get(event.a as usize)?.text.clone())
            }
            world::Stdout::NAME | world::Stderr::NAME => {
                let line = self.trace.lines().get(event.a as usize);
                Some(line.map_or("(too many lines)", String::as_str).to_owned())
            }
            _ => None,
        }
    }

    /// The name of the machine with this number.
    pub fn machine_name(&self, number: u32) -> String {
        self.stage.machine_name(number)
    }

    fn line(&self, at_ns: u64, process: ProcessId, raw: String) -> TraceLine {
        let mut line = TraceLine::of_text(Some(at_ns), raw);
        // Machine 0 is the harness.
        if process.machine.number() > 0 {
            line.machine = Some(self.machine_name(process.machine.number()));
            line.epoch = process.epoch;
        }
        line
    }
}

fn numbers(event: &Event) -> String {
    match (event.a, event.b) {
        (0, 0) => String::new(),
        // Tokens and hashes are large; counts are not.
        (a, b) if a > u64::from(u32::MAX) => format!("{a:016x} {b}"),
        (a, b) => format!("{a} {b}"),
    }
}
