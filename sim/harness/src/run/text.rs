//! Writes a trace as text, for people.

use starling_events::world;
use starling_world::process::ProcessId;
use starling_world::trace::Event;

use super::Run;

impl<E> Run<E> {
    /// One line for each event (simulated seconds, machine and process, kind, numbers), with the
    /// nodes' log lines in between. `describe` may give words in place of an event's numbers.
    pub fn lines(&self, describe: impl Fn(&Event) -> Option<String>) -> Vec<String> {
        let line = |at_ns: u64, process, words: String| {
            let line = format!("{:>13.6}  {:<12} {words}", at_ns as f64 / 1e9, self.name(process));
            (at_ns, line.trim_end().to_owned())
        };
        let events = self.trace.events().map(|event| {
            let told = describe(event).or_else(|| self.describe(event));
            let words = format!("{:<22} {}", event.kind, told.unwrap_or_else(|| numbers(event)));
            line(event.at_ns, event.process, words)
        });
        let logged = self.logged.iter();
        let logged =
            logged.map(|entry| line(entry.at_ns, entry.process, format!("log  {}", entry.text)));
        let mut lines: Vec<(u64, String)> = events.chain(logged).collect();
        // The sort is stable: at one moment, events come before log lines.
        lines.sort_by_key(|(at_ns, _)| *at_ns);
        lines.into_iter().map(|(_, line)| line).collect()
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

    /// The name of a machine, with the number of its process from the second one on.
    fn name(&self, ProcessId { machine, epoch }: ProcessId) -> String {
        let name = self.machine_name(machine.number());
        if epoch > 1 && machine.number() > 0 { format!("{name}#{epoch}") } else { name }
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
