//! Makes a simulation of a file.
//!
//! Each run has a thread of its own, so thread-locals hold what its machines share.

mod advice;
mod assertions;
mod bundle;
mod client;
mod command;
mod confinement;
mod control;
mod decode;
mod deploy;
mod doctor;
mod errors;
mod handover;
mod host_check;
mod http;
mod models;
mod register;
mod resp;
mod restarts;
mod script;
mod service;
mod setup;
mod strict;
mod task;
mod test_commands;
mod values;
mod wire;

use std::collections::BTreeSet;
use std::path::Path;

use starling_guest::internal::Exit;
use starling_harness::cli::Commands;
use starling_harness::report::Finding;
use starling_harness::subject::NoFlags;
use starling_harness::{Fault, Faults, Sim};

use crate::file::File;

pub(crate) use bundle::{Bundle, pack};
pub(crate) use doctor::doctor;
pub(crate) use handover::Handover;
pub(crate) use host_check::check_host;

/// Runs a command of the harness. Returns the exit code.
pub(crate) fn execute(
    file: &'static File,
    command: Commands<NoFlags>,
    path: &Path,
    name: &str,
    options: Vec<std::ffi::OsString>,
) -> u8 {
    confinement::arrange(file, command.is_interactive());
    starling_harness::internal::debug_with(starling_guest::internal::GDB_SCRIPT);
    command.execute_file(&simulation(file), name, path, options)
}

fn simulation(file: &'static File) -> Sim {
    starling_harness::internal::hide_values(&file.secrets);
    Sim::described(|sim| {
        service::add_all(sim, file, &BTreeSet::new());
        if let Some(workload) = &file.workload {
            models::add(sim, file, workload, workload.clients, workload.rate);
        }
        file.scripts.iter().for_each(|one| script::add(sim, file, one, one.when));
        task::add(sim, file);
        test_commands::add(sim, file, test_commands::Choice::Drawn);
        file.mutants.iter().for_each(|mutant| sim.mutant(&mutant.name, &mutant.about));
        file.duration.inspect(|duration| sim.length(*duration));
        sim.faults(faults(file));
        sim.substitute_faults();
        if file.services.iter().all(|service| service.shares_start)
            && !test_commands::vary_at_start(file)
        {
            sim.start_once();
        }
        sim.detector(decode::detect);
        file.failing_max.inspect(|most| sim.max_failing((*most).into()));
        file.checked_percent_min.inspect(|percent| sim.min_checked(*percent));
        file.images.iter().for_each(|one| sim.image(&one.name, &one.image.digest));
        sim.variables(&file.inherited);
        file.known_failures.iter().for_each(|known| sim.known_failure(known.clone()));
    })
}

fn faults(file: &File) -> Faults {
    Fault::ALL.iter().fold(Faults::none(), |faults, kind| {
        let hit = file.services.iter().filter(|service| service.faults.kinds.contains(kind));
        // Only then can one fault hit several services at once.
        match hit.clone().count() == file.services.len() {
            true => faults.with(*kind),
            false => hit.fold(faults, |faults, service| faults.on(&service.name, *kind)),
        }
    })
}

/// The finding that a program has ended as `text` says, with its `output`.
fn ended(text: String, exit: &Exit, output: Vec<String>) -> Finding {
    let mut finding = Finding::new(text).with_output(output);
    finding.exit_code = exit.code;
    finding
}
