//! Starts this program again: through its emulator, and with the usual layout of addresses.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::OnceLock;

/// The executable and the arguments that the kernel knows. qemu-user shows those of the emulated
/// program in `/proc/self`, but not here.
const REAL_EXECUTABLE: &str = "/proc/thread-self/exe";
const REAL_ARGUMENTS: &str = "/proc/thread-self/cmdline";

/// True under qemu-user.
pub fn is_emulated() -> bool {
    static IS_EMULATED: OnceLock<bool> = OnceLock::new();
    *IS_EMULATED.get_or_init(|| match [REAL_EXECUTABLE, "/proc/self/exe"].map(std::fs::read_link) {
        [Ok(real), Ok(shown)] => real != shown,
        _ => false,
    })
}

/// The command that starts this program under the same name, without arguments.
///
/// # Errors
/// The system does not say where the program is.
pub fn own_command() -> io::Result<Command> {
    let (own, name) = (std::env::current_exe()?, std::env::args_os().next().unwrap_or_default());
    if !is_emulated() {
        let mut command = Command::new(own);
        command.arg0(name);
        return Ok(command);
    }
    // The link also leads to an emulator that is outside of this container.
    let mut command = Command::new(REAL_EXECUTABLE);
    command.args(emulator_options(&std::fs::read(REAL_ARGUMENTS)?, std::env::args_os().len()));
    command.arg("-0").arg(name).arg(own);
    Ok(command)
}

/// The options in the emulator's command `line`, which ends with `own_count` words of this program.
fn emulator_options(line: &[u8], own_count: usize) -> Vec<OsString> {
    let mut words = Vec::from_iter(line.strip_suffix(b"\0").unwrap_or(line).split(|c| *c == 0));
    words.truncate(words.len().saturating_sub(own_count));
    // binfmt_misc puts the path of the program there.
    if !words.get(1).is_some_and(|first| first.starts_with(b"-")) {
        return Vec::new();
    }
    let options = words[1..].iter().filter(|word| **word != b"--");
    options.map(|word| OsStr::from_bytes(word).to_owned()).collect()
}

/// Starts this program anew if Linux has put its libraries at addresses that guests use.
pub fn restart_with_usual_layout() {
    if !choose_usual_layout() {
        return;
    }
    let error = match own_command() {
        Ok(mut command) => command.args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    };
    crate::output::notice(&format!("warning    cannot start with a usual stack limit: {error}"));
}

/// Gives the programs that this process starts the usual layout. True if that is a change.
///
/// Linux maps libraries below the room for the stack, so a huge stack limit moves them far down.
/// `setarch -L` does so too.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the standard library has neither call")]
pub(crate) fn choose_usual_layout() -> bool {
    const STACK_BYTES_MAX: libc::rlim_t = 1 << 30;
    const USUAL_STACK_BYTES: libc::rlim_t = 8 << 20;
    const ONLY_ASK: libc::c_ulong = 0xffff_ffff;
    let read = || {
        let mut stack = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: the first call fills `stack`, and the second takes no pointer.
        let persona = unsafe {
            libc::getrlimit(libc::RLIMIT_STACK, &raw mut stack);
            libc::personality(ONLY_ASK)
        };
        (stack.rlim_cur, stack.rlim_max, persona)
    };
    let before @ (stack_bytes, rlim_max, persona) = read();
    if stack_bytes > STACK_BYTES_MAX {
        let usual = libc::rlimit { rlim_cur: USUAL_STACK_BYTES, rlim_max };
        // SAFETY: the call only reads `usual`.
        unsafe { libc::setrlimit(libc::RLIMIT_STACK, &raw const usual) };
    }
    if persona > 0 && persona & libc::ADDR_COMPAT_LAYOUT != 0 {
        // SAFETY: the call takes no pointer.
        unsafe { libc::personality((persona & !libc::ADDR_COMPAT_LAYOUT) as libc::c_ulong) };
    }
    // qemu-user accepts a new stack limit, and ignores it.
    read() != before
}

/// No guest runs here, so any layout will do.
#[cfg(not(target_os = "linux"))]
pub(crate) const fn choose_usual_layout() -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_emulator_keeps_its_options_however_it_was_started() {
        for (line, options) in [
            ("qemu test replay 1 ", ""),
            ("qemu -L /x86 -cpu max -- test replay  ", "-L /x86 -cpu max"),
            ("qemu /bin/test test replay 1 ", ""),
            ("", ""),
        ] {
            let found = emulator_options(line.replace(' ', "\0").as_bytes(), 3);
            assert_eq!(found.join(" ".as_ref()), options, "{line}");
        }
    }
}
