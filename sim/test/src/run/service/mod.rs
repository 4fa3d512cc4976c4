//! Gives the harness a role for each service.

mod exec;
mod front;
mod hooks;
mod obstacle;
mod process;
mod readiness;
mod state;

use std::collections::BTreeSet;
use std::time::Duration;

use starling_harness::internal::Prepared;
use starling_harness::{Fault, Sim};

use super::deploy;
use crate::file::File;
use crate::file::service::{Restart, Service};
pub(super) use exec::{start, start_marked};
use process::{Process, now};
pub(super) use state::probe;
use state::state;

/// The pause between two looks at something that is not there yet.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// Adds a role for each service. The machines of those at the places `idle` run nothing.
pub(super) fn add_all(sim: &mut Sim, file: &'static File, idle: &BTreeSet<usize>) {
    sim.ready_within(file.ready_timeout);
    sim.settle(file.settle);
    sim.timer_slack();
    file.date.inspect(|date| sim.date(*date));
    for (place, service) in file.services.iter().enumerate() {
        if idle.contains(&place) {
            sim.role(&service.name, service.replicas.len(), |_| std::future::pending::<()>());
        } else {
            add(sim, file, place);
        }
    }
}

fn add(sim: &mut Sim, file: &'static File, place: usize) {
    let service = &file.services[place];
    let is_controlled = file.scripts.iter().any(|script| script.controls.contains(&place));
    let process = move |server| Process { services: planted(file), place, server, is_controlled };
    let role = sim
        .role(&service.name, service.replicas.len(), move |server| async move {
            process(server).run().await
        })
        .stops_itself()
        .disk(service.trust.file_system())
        .aliases(&service.aliases)
        .ready_when(move |index| probe(place, index))
        .diagnose(move |index, finding| state::diagnose(place, index, finding));
    deploy::describe(role, file, place);
    if let Some(mock) = &service.mock {
        for own in &mock.fronts {
            role.front(own.port, |route| front::serve(route, mock, own.has_tls));
        }
    }
    for one in &service.published {
        let mut all = file.services.iter().flat_map(|other| &other.published);
        if one.is_named || !all.any(|other| other.is_named && other.port == one.port) {
            role.publish(one.port, one.own);
        }
    }
    for pattern in &service.repeatable {
        role.repeatable(pattern);
    }
    if service.restart != Restart::Never && !service.runs_once {
        role.stays_up(move |index| state(place, index, |state| state.restarts.check(now())));
    }
    if shared_part(service).is_some() {
        role.shared_start(move |server| process(server).prepare());
    }
    let uses_it = |other: &Service| {
        other.needs.iter().any(|need| need.0 == place)
            || service.is_trusted() && !other.is_trusted()
    };
    if file.services.iter().any(uses_it) {
        role.dependency();
    }
    if let Some(host) = service.host {
        role.on_host(host);
    }
    if service.has_image {
        role.without_folder();
    }
    if service.faults.spares_first_start {
        role.spare_first_start();
    }
}

/// How much of its start all seeds share. Only a service that faults restart must be able to start
/// twice.
fn shared_part(service: &Service) -> Option<Prepared> {
    let restarts = [Fault::Crash, Fault::PowerLoss, Fault::RollingRestart]
        .iter()
        .any(|kind| service.faults.kinds.contains(kind));
    if !service.shares_start || !service.needs.is_empty() || service.has_shared_volume {
        None
    } else if service.has_pre_start {
        Some(Prepared::SetUp)
    } else {
        (service.is_trusted() && restarts && !service.runs_once && !service.has_lifecycle_hooks)
            .then_some(Prepared::Started)
    }
}

/// The machine of the first replica of the service at `place`, once that has started.
pub(super) fn machine(place: usize) -> Option<starling_world::process::MachineId> {
    state(place, 0, |state| state.machine)
}

/// True if a replica of the service at `place` has the address `ip` now.
pub(super) fn has_address(place: usize, ip: std::net::IpAddr) -> bool {
    state::machines(place).into_iter().any(|id| starling_world::machine::ip(id) == ip)
}

/// Syncs what any service has written since `from_ns`.
pub(super) fn sync_all_since(file: &File, from_ns: u64) {
    for (place, service) in file.services.iter().enumerate() {
        hooks::sync_since(place, service, from_ns);
    }
}

/// The services with the mutant of this run.
pub(super) fn planted(file: &'static File) -> &'static [Service] {
    let mutant = file.mutants.iter().find(|one| starling_guest::mutant(&one.name));
    mutant.map_or(&file.services, |mutant| &mutant.services)
}
