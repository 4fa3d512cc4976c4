//! Processes, clocks, faults and the clients of the harness.

/// The id of a fault in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultId(pub u32);

crate::fields! { FaultId: Fault, |id| id.0.into(), |n| FaultId(n as u32); }

crate::events! {
    [Step]
    ProcessStart "its process starts";
    ProcessStopAsked "is asked to stop";
    ProcessPause "is paused";
    ProcessResume "is resumed";
    ProcessExit "its process ends";
    ProcessKill "its process is killed";
    ProcessKillChild { pid: u32 } "its child process {pid} is killed";
    ProcessSetUp "its set-up command has ended";
    SharedStart { digest: u64 } "begins with the disk that all seeds share";
    ThreadStalled { thread: u32, us: u64 } "its thread {thread} stalls for {us} µs";
    PowerLoss "loses its power";
    DiskLostPending { lost: u64, kept: u64 }
        "its disk loses {lost} changes that were not synced, and keeps {kept}";
    Panic "panics";
    Failure "fails";
    Escape "tries to leave the simulation";
    Stdout { line: usize } "prints a line";
    Stderr { line: usize } "prints a line";
    Observed { index: usize } "shows a value to the assertions";
    MutantReached "reaches a mutant";
    ClockStep { ms: i64 } "its clock jumps";
    ClockDrift { ppm: i64 } "its clock changes its rate";
    ClockSuspend "its monotonic clock stops";
    NodeEnded { node: u32 } "n{node} has ended by itself";
    FaultBegins { fault: FaultId } "{fault}";
    FaultEnds { fault: FaultId } "over: {fault}";
    FaultSkipped { fault: FaultId } "skipped: {fault}";
    Leak { value: u64 } "leaks a value of the host, to test the determinism check";
    ClientCalled { call: usize } "begins a call";
    ClientReturned { call: usize, is_ok: bool } "ends a call";
    ClientAcked { op: u32, siblings: u32 } "gets an ack";
}
