//! Lists of faults, such as `[usual, disk_full, -power_loss]`.

use starling_harness::{Fault, Faults};

use super::Read;
use super::node::Node;
use super::shape::choices;

/// The usual faults by what they hit. All others of them are `network`.
const GROUPS: [(&str, &str); 4] = [
    (
        "restarts",
        "crash power_loss away crash_minority rolling_restart full_restart upgrade rollback",
    ),
    ("pauses", "pause long_pause pause_many"),
    ("clocks", "clock_drift clock_step"),
    ("slow_disk", "slow_disk"),
];

/// Only a service with a next version has these. For it they are usual.
pub(super) const RELEASES: [Fault; 2] = [Fault::Upgrade, Fault::Rollback];
pub(super) const DEPLOYS: [Fault; 3] = [Fault::RollingRestart, Fault::Upgrade, Fault::Rollback];

/// The group `middleboxes`. Only its resets are usual.
pub(crate) const MIDDLEBOXES: [Fault; 4] =
    [Fault::ConnectionReset, Fault::AcceptAndClose, Fault::IdleDrop, Fault::StalledConnection];

/// The group `addresses`.
const ADDRESSES: [Fault; 4] = [Fault::NewAddress, Fault::SlowDns, Fault::DnsDown, Fault::StaleDns];

/// The group `requests`.
const REQUESTS: [Fault; 3] = [Fault::HttpError, Fault::DuplicateRequest, Fault::Overtaking];

pub(super) fn usual() -> Vec<Fault> {
    let is_usual = |fault: &Fault| Faults::usual().without(*fault) != Faults::usual();
    Fault::ALL.iter().copied().filter(is_usual).chain(RELEASES).collect()
}

/// The word for kills and power losses before a service is first ready.
const FIRST_START: &str = "first_start";

/// The faults of a file or a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chosen {
    pub(crate) kinds: Vec<Fault>,
    pub(crate) spares_first_start: bool,
}

impl Chosen {
    /// Without the faults of requests that do not fit `service`. Only a trusted one gets HTTP
    /// errors, unless its own list names them.
    pub(super) fn for_requests_of(mut self, service: &Node) -> Read<Self> {
        let named = |kind: Fault| {
            let mut own = service.items_of("faults").iter();
            own.find(|item| !item.text().starts_with('-') && name(item) == kind.name())
        };
        if !service.is_on("trusted")? && named(Fault::HttpError).is_none() {
            self.kinds.retain(|kind| *kind != Fault::HttpError);
        }
        if service.items_of("repeatable").is_empty() {
            if let Some(item) = named(Fault::DuplicateRequest) {
                return item
                    .refuse("`duplicate_request` needs `repeatable` requests in its service");
            }
            self.kinds.retain(|kind| *kind != Fault::DuplicateRequest);
        }
        Ok(self)
    }

    /// Without what a trusted service is spared. Its `own` list must not ask for that.
    pub(super) fn for_trusted(mut self, own: &[Node]) -> Read<Self> {
        const DAMAGING: [Fault; 6] = [
            Fault::DiskFull,
            Fault::FailingFsync,
            Fault::FailingReads,
            Fault::FailingWrites,
            Fault::RolledBackDisk,
            Fault::WipedDisk,
        ];
        for item in own.iter().filter(|item| !item.text().starts_with('-')) {
            let name = name(item);
            if name == FIRST_START || DAMAGING.iter().any(|fault| fault.name() == name) {
                return item
                    .refuse(format!("a `trusted` service has no `{name}`: remove one of them"));
            }
        }
        self.kinds.retain(|kind| !DAMAGING.contains(kind));
        Ok(Self { spares_first_start: true, ..self })
    }
}

/// Reads an entry of `repeatable`.
pub(super) fn repeatable(item: &Node) -> Read<String> {
    let is_method = |word: &str| word == "*" || word.chars().all(|c| c.is_ascii_alphabetic());
    match Vec::from_iter(item.text().split_whitespace())[..] {
        [_, path] if path.contains(['?', '{']) => item
            .refuse(format!("`{path}` never fits: leave the query out, and write `*` for an id")),
        [method, path] if is_method(method) && path.starts_with(['/', '*']) => {
            Ok(format!("{} {path}", method.to_ascii_uppercase()))
        }
        _ => item.refuse(format!(
            "`{}` is no request: write a method and a path, such as `POST /orders`",
            item.text()
        )),
    }
}

/// Reads a list. Only a removal spares the first start, and a service inherits that too.
pub(super) fn read(list: &Node, inherited: &Chosen) -> Read<Chosen> {
    let named: Vec<&Node> = list.items().iter().filter(|item| name(item) == FIRST_START).collect();
    let is_removed = named.iter().any(|item| item.text().starts_with('-'));
    let spares_first_start = is_removed || named.is_empty() && inherited.spares_first_start;
    let kinds = all_kinds(list, &inherited.kinds)?;
    let has_kills = kinds.contains(&Fault::Crash) || kinds.contains(&Fault::PowerLoss);
    if let Some(item) = named.first().filter(|_| !is_removed && !has_kills) {
        return item.refuse(format!("`{FIRST_START}` needs `crash` or `power_loss` beside it"));
    }
    Ok(Chosen { kinds, spares_first_start })
}

/// The kinds in a list. One that only removes kinds begins with `inherited`.
fn all_kinds(list: &Node, inherited: &[Fault]) -> Read<Vec<Fault>> {
    let (removals, additions): (Vec<_>, Vec<_>) =
        list.items().iter().partition(|item| item.text().starts_with('-'));
    let mut all =
        if additions.is_empty() && !removals.is_empty() { inherited.to_vec() } else { Vec::new() };
    for item in additions {
        all.extend(kinds(item)?);
    }
    for item in &removals {
        let removed = kinds(item)?;
        all.retain(|fault| !removed.contains(fault));
    }
    for item in removals {
        let general = name(item).strip_prefix("client_").map(str::to_owned).unwrap_or_default();
        if all.iter().any(|fault| fault.name() == general) {
            return item.refuse(format!("`{general}` also hits the clients' links: remove that"));
        }
    }
    Ok(all)
}

fn name(item: &Node) -> String {
    item.text().trim_start_matches('-').trim().replace('-', "_")
}

fn kinds(item: &Node) -> Read<Vec<Fault>> {
    let name = name(item);
    let group = |fault: &Fault| {
        let found = GROUPS.iter().find(|(_, all)| all.split(' ').any(|one| one == fault.name()));
        found.map_or("network", |(group, _)| group)
    };
    let mut found = usual();
    found.retain(|fault| {
        name == "usual" || name == group(fault) || name == "deploys" && DEPLOYS.contains(fault)
    });
    found.extend(Fault::ALL.iter().filter(|fault| fault.name() == name));
    if name == "middleboxes" {
        found.extend(MIDDLEBOXES);
    } else if name == "addresses" {
        found.extend(ADDRESSES);
    } else if name == "requests" {
        found.extend(REQUESTS);
    }
    if found.is_empty() && name != "none" && name != FIRST_START {
        let groups = [
            "usual",
            "none",
            "network",
            "middleboxes",
            "addresses",
            "requests",
            "restarts",
            "deploys",
            "pauses",
            "clocks",
            FIRST_START,
        ]
        .into_iter();
        let advice = choices(&name, groups.chain(Fault::ALL.iter().map(|fault| fault.name())));
        return item.refuse(format!("there is no fault `{name}`. {advice}"));
    }
    Ok(found)
}
