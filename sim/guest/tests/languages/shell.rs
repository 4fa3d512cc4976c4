//! Shell scripts, run by BusyBox: a static executable at fixed addresses. One script starts a
//! server in the background and exits. The server starts another script for each connection.

use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::{Fault, Faults, Sim};
use starling_tests::needs;

const START: &str = "#!/bin/sh
busybox nc -ll -p 8080 -e /app/serve.sh &";

/// A read syncs too, since a killed writer may have left a name that is not durable.
const SERVE: &str = r#"#!/usr/bin/env sh
set -e
read -r method path _
read -r _
key=$(echo "$path" | busybox cut -d / -f 2)
if [ "$method" = PUT ]; then
    echo "${path##*/}" > "new-$$"
    $SYNC "new-$$"
    busybox mv "new-$$" "$key"
    text=ok
elif [ -e "$key" ]; then
    read -r text < "$key"
else
    text=none
fi
$SYNC .
printf 'HTTP/1.0 200 OK\r\n\r\n%s\n' "$text""#;

fn busybox() -> Option<PathBuf> {
    needs::BUSYBOX.find()
}

simulation!(keeps_registers, seeds = 2, busybox(), |sim: &mut Sim, busybox: &'static Path| {
    crate::serve_registers(sim, move || {
        Program::new("/app/start.sh")
            .file("/app/start.sh", START)
            .file("/app/serve.sh", SERVE)
            .env("SYNC", if mutant("no-sync") { ":" } else { "busybox sync" })
    });
    // These take turns with the server at the addresses of the executable.
    let idle = ["sh", "-c", "while sleep 5; do :; done"];
    sim.program("idle", 2, move |_| Program::new(busybox).args(idle).without_preemption());
    let faults = [Fault::PowerLoss, Fault::Crash];
    sim.faults(faults.into_iter().fold(Faults::none(), |all, fault| all.on("server", fault)));
    sim.length(Duration::from_secs(20));
    sim.mutant("no-sync", "the script does not sync");
});

#[test]
fn replays_and_finds_a_missing_sync() {
    if busybox().is_some() {
        crate::assert_replays("shell::keeps_registers");
        crate::programs::assert_finds("shell::keeps_registers", "no-sync");
    }
}
