//! Guests that are functions. Such a guest is a second copy of the simulator's executable, so a
//! function has the same distance from the start in both.

use std::ffi::c_int;
use std::process::{ExitCode, Termination};

use crate::Data;
use crate::linux::{Result, cpu, require};

/// The entries of the auxiliary vector that tell a guest its [`Function`].
const AT_RUN: u64 = 0x5354_0001;
const AT_ARGUMENT: u64 = 0x5354_0002;

/// The system call of [`call_simulator`]. Linux has no such number.
pub(crate) const OBSERVE: u64 = 0x5354;

unsafe extern "C" {
    safe static __ehdr_start: u8;
}

fn own_start() -> u64 {
    &raw const __ehdr_start as u64
}

/// A function pointer of any type, with the function that knows its type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Function {
    pub(crate) run: unsafe fn(usize) -> ExitCode,
    pub(crate) argument: usize,
}

impl Function {
    pub(crate) fn of_main<T: Termination>(main: fn() -> T) -> Self {
        unsafe fn run<T: Termination>(main: usize) -> ExitCode {
            // SAFETY: it is the guest's copy of the pointer below.
            let main = unsafe { std::mem::transmute::<usize, fn() -> T>(main) };
            main().report()
        }
        Self { run: run::<T>, argument: main as usize }
    }

    /// The entries of the auxiliary vector for the copy that begins at `start`.
    pub(crate) fn entries(self, start: u64) -> [[u64; 2]; 3] {
        let moved = |own: usize| (own as u64).wrapping_sub(own_start()).wrapping_add(start);
        [
            [libc::AT_ENTRY, moved(cpu::start::<Self> as *const () as usize)],
            [AT_RUN, moved(self.run as usize)],
            [AT_ARGUMENT, moved(self.argument)],
        ]
    }
}

impl cpu::Main for Function {
    /// The `main` of the guest.
    extern "C" fn main() -> c_int {
        // SAFETY: the loader has put the entries of a `Function` there.
        let code = std::panic::catch_unwind(|| unsafe {
            // Rust does this before any `main`.
            libc::signal(libc::SIGPIPE, libc::SIG_IGN);
            let run = libc::getauxval(AT_RUN) as usize;
            let run = std::mem::transmute::<usize, unsafe fn(usize) -> ExitCode>(run);
            run(libc::getauxval(AT_ARGUMENT) as usize)
        });
        let number = code.ok().and_then(|code| (0..=u8::MAX).find(|n| ExitCode::from(*n) == code));
        // This also flushes Rust's stdout.
        std::process::exit(number.map_or(101, i32::from))
    }
}

/// In the guest: passes `value` to the simulator, with the function that reads it there.
pub(crate) fn observe<T: Data>(value: &T) {
    fn receive<T: Data>(json: &[u8]) -> u64 {
        let value: T = serde_json::from_slice(json).expect("an observation can be read again");
        starling_world::event::observe(|| value);
        0
    }
    // SAFETY: it only reads a number.
    if unsafe { libc::getauxval(AT_RUN) } == 0 {
        return;
    }
    let json = serde_json::to_vec(value).expect("an observation must be JSON");
    call_simulator(receive::<T>, &json);
}

/// In the guest: has the simulator call its own copy of `receive`, and returns the result.
pub(crate) fn call_simulator(receive: fn(&[u8]) -> u64, json: &[u8]) -> u64 {
    let distance = receive as *const () as u64 - own_start();
    // SAFETY: the simulator only reads the bytes.
    unsafe { libc::syscall(OBSERVE as i64, distance, json.as_ptr(), json.len()).max(0) as u64 }
}

/// In the simulator: takes what [`call_simulator`] passes.
pub(crate) fn observed(is_function: bool, distance: u64, json: &[u8]) -> Result {
    require(is_function, libc::ENOSYS)?;
    // SAFETY: the guest is a copy of this executable, so this is our own `receive`.
    let receive = unsafe {
        std::mem::transmute::<usize, fn(&[u8]) -> u64>((own_start() + distance) as usize)
    };
    Ok(receive(json))
}

/// A place for a debugger's breakpoint: `path` has just been mapped at `start`, on `machine`.
#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn starling_guest_mapped(
    machine: *const std::ffi::c_char,
    path: *const std::ffi::c_char,
    start: u64,
) {
    std::hint::black_box((machine, path, start));
}

/// The same for the file at `address`, which no process has any more.
#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn starling_guest_unmapped(machine: *const std::ffi::c_char, address: u64) {
    std::hint::black_box((machine, address));
}

/// The same for a thread that fails the run. `files` has the path and the shift of each file of its
/// process, and then a zero.
#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn starling_guest_failed(
    title: *const u8,
    registers: *const u64,
    files: *const u64,
) {
    // With the same body as the other one, the two would be merged.
    std::hint::black_box((title, registers, files, true));
}

/// In a client: its channel to the harness. Call it once.
pub(crate) fn channel() -> std::os::unix::net::UnixStream {
    // SAFETY: a client starts with this descriptor, and nothing else owns it.
    unsafe { std::os::fd::FromRawFd::from_raw_fd(3) }
}
