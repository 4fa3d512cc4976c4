//! Keeps a run with an image from the user's files, processes and network.
//!
//! A guest shares its process with the simulator, so a hostile one can make real system calls.
//! Landlock lets that process read only the images and the mounts. seccomp lets it make only the
//! calls that the simulator needs. `sim/docs/compose.md` says what this does not protect.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use landlock::{
    ABI, Access as _, AccessFs, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetStatus,
    path_beneath_rules,
};
use libc::*;
use rustix::thread::{CapabilitySet, CapabilitySets};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch,
};
use starling_harness::output;
use starling_harness::report::Verdict;

use crate::file::File;
use crate::file::ready::Ready;
use crate::file::workload::Protocol;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The calls that are allowed with any arguments.
#[rustfmt::skip]
const CALLS: &[i64] = &[
    // Memory.
    SYS_brk, SYS_madvise, SYS_memfd_create, SYS_mincore, SYS_mmap, SYS_mprotect, SYS_mremap,
    SYS_msync, SYS_munmap,
    // Open files.
    SYS_close, SYS_copy_file_range, SYS_dup, SYS_dup2, SYS_dup3, SYS_fallocate, SYS_fstat,
    SYS_ftruncate, SYS_getdents64, SYS_lseek, SYS_pipe2, SYS_poll, SYS_pread64, SYS_pwrite64,
    SYS_read, SYS_write, SYS_writev,
    // Paths.
    SYS_chdir, SYS_getcwd, SYS_newfstatat, SYS_readlink, SYS_statx,
    // Threads and branches.
    SYS_arch_prctl, SYS_exit, SYS_exit_group, SYS_fork, SYS_futex, SYS_getpid, SYS_getppid,
    SYS_getrandom, SYS_gettid, SYS_prctl, SYS_rseq, SYS_sched_getaffinity, SYS_sched_yield,
    SYS_set_robust_list, SYS_wait4,
    // Signals and time.
    SYS_clock_gettime, SYS_clock_nanosleep, SYS_getrusage, SYS_restart_syscall, SYS_rt_sigaction,
    SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_sigaltstack, SYS_timer_create, SYS_timer_delete,
    SYS_timer_settime,
];

/// The folder with the files of all images. A run cannot list it, so it finds no other image's.
static CACHE: OnceLock<PathBuf> = OnceLock::new();

static HAS_TERMINAL: OnceLock<bool> = OnceLock::new();

/// Confines all runs of `file`, if it has an image or is that of a bundle.
pub(super) fn arrange(file: &File, has_terminal: bool) {
    HAS_TERMINAL.get_or_init(|| has_terminal);
    if let Some(bundle) = starling_guest::host_files::replacement() {
        return confine_runs(vec![bundle.contents_folder.clone()]);
    }
    let Some(first) = file.images.first() else { return };
    CACHE.get_or_init(|| first.image.files.canonicalize().unwrap_or_default());
    let mut programs = Vec::from_iter(file.scripts.iter().filter_map(|one| one.runner.program()));
    if let Some(Protocol::Command { runner, .. }) = file.workload.as_ref().map(|own| &own.protocol)
    {
        programs.extend(runner.program());
    }
    let services = file.services.iter().chain(file.mutants.iter().flat_map(|one| &one.services));
    let services = services.flat_map(|first| first.next.as_deref().into_iter().chain([first]));
    programs.extend(services.clone().flat_map(|one| &one.migration).map(|hook| &hook.program));
    for replica in services.flat_map(|service| &service.replicas) {
        programs.extend(
            replica
                .post_start
                .iter()
                .chain(&replica.post_ready)
                .map(|hook| &hook.program)
                .chain([&replica.program]),
        );
        programs.extend(replica.commands.values());
        if let Some(Ready::Command { program, .. }) = &replica.ready {
            programs.push(program);
        }
    }
    let paths = programs.into_iter().flat_map(starling_guest::internal::readable);
    let paths = BTreeSet::from_iter(paths.filter_map(|path| path.canonicalize().ok()));
    confine_runs(Vec::from_iter(paths));
}

fn confine_runs(readable: Vec<PathBuf>) {
    starling_harness::internal::confine_runs(readable, |readable, writable| {
        if let Err(error) = restrict(readable, writable) {
            output::notice(&format!("cannot confine the run: {error}"));
            std::process::exit(Verdict::Harness.exit_code().into());
        }
    });
}

/// What this kernel cannot do. Both mechanisms apply to one thread, so a spare one tries them.
pub(super) fn gaps() -> impl Iterator<Item = &'static str> {
    let works = || {
        [limit_files(&[], None), limit_calls(false, false)].map(|result| result.unwrap_or(false))
    };
    let texts = if starling_harness::host::launch::is_emulated() {
        [
            "qemu-user has no Landlock: a hostile guest could read and change your files",
            "qemu-user has no seccomp filters: a hostile guest could use your network and processes",
        ]
    } else {
        [
            "this kernel has no Landlock: a hostile guest could read and change your files",
            "this kernel has no seccomp filters: a hostile guest could use your network and processes",
        ]
    };
    let works = std::thread::spawn(works).join().unwrap_or_default();
    texts.into_iter().zip(works).filter_map(|(text, works)| (!works).then_some(text))
}

fn restrict(readable: &[PathBuf], writable: Option<&Path>) -> Result<()> {
    limit_files(readable, writable)?;
    // Root still reads what another user has checked out.
    let reads = CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH;
    let kept = rustix::thread::capabilities(None)?.effective & reads;
    rustix::thread::set_capabilities(
        None,
        CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() },
    )?;
    limit_calls(writable.is_some(), HAS_TERMINAL.get() == Some(&true)).map(drop)
}

/// False: the kernel has no Landlock.
fn limit_files(readable: &[PathBuf], writable: Option<&Path>) -> Result<bool> {
    let all = AccessFs::from_all(ABI::V5);
    // The simulator reads its own mappings and, for a backtrace, its own symbols.
    let unlisted = ["/proc", "/proc/self/exe"]
        .map(Path::new)
        .into_iter()
        .chain(CACHE.get().map(PathBuf::as_path));
    let listed = readable.iter().filter(|path| Some(*path) != CACHE.get());
    let status = Ruleset::default()
        .handle_access(all)?
        .create()?
        .add_rules(path_beneath_rules(unlisted, AccessFs::ReadFile))?
        .add_rules(path_beneath_rules(listed, AccessFs::ReadFile | AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(writable.into_iter().chain([Path::new("/dev/null")]), all))?
        .restrict_self()?;
    Ok(status.ruleset != RulesetStatus::NotEnforced)
}

/// False: the kernel has no filters. One that `writes` may create files.
fn limit_calls(writes: bool, has_terminal: bool) -> Result<bool> {
    // The call is allowed if the argument at `index` has one of the `values` in the bits of `mask`.
    let only = |index: u8, mask: i32, values: &[i32]| -> Result<Vec<SeccompRule>> {
        let rule = |value: &i32| {
            let test = SeccompCmpOp::MaskedEq(mask.cast_unsigned().into());
            Ok(SeccompRule::new(vec![SeccompCondition::new(
                index,
                SeccompCmpArgLen::Dword,
                test,
                value.cast_unsigned().into(),
            )?])?)
        };
        values.iter().map(rule).collect()
    };
    let mut rules = BTreeMap::from_iter(CALLS.iter().map(|call| (*call, Vec::new())));
    rules.extend([
        // Before Linux 6.2, Landlock does not see a truncation.
        (SYS_openat, only(2, if writes { O_TRUNC } else { O_TRUNC | O_CREAT }, &[0])?),
        (SYS_clone, only(0, CLONE_THREAD, &[CLONE_THREAD])?),
        (SYS_fcntl, only(1, -1, &[F_GETFD, F_SETFD, F_GETFL, F_DUPFD_CLOEXEC])?),
        (SYS_prlimit64, only(0, -1, &[0])?),
        (SYS_tgkill, only(0, -1, &[std::process::id().cast_signed()])?),
    ]);
    if has_terminal {
        // Not TIOCSTI, which would type into the user's shell.
        rules.insert(SYS_ioctl, only(1, -1, &[TCGETS, TCSETS, TIOCGWINSZ].map(|one| one as i32))?);
    }
    let of_disks = [SYS_fchmod, SYS_linkat, SYS_mkdir, SYS_symlink, SYS_utimensat];
    rules.extend(of_disks.into_iter().filter(|_| writes).map(|call| (call, Vec::new())));
    // With this error, libc goes on from a recent call to an older one.
    let filter = SeccompFilter::new(
        rules,
        SeccompAction::Errno(ENOSYS.cast_unsigned()),
        SeccompAction::Allow,
        TargetArch::x86_64,
    )?;
    Ok(seccompiler::apply_filter(&BpfProgram::try_from(filter)?).is_ok())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use std::os::unix::net::{UnixListener, UnixStream};
    use std::process::{Command, Stdio};

    #[test]
    fn a_confined_thread_reads_its_mounts_and_reaches_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let [open, private, socket] =
            ["open", "private", "socket"].map(|name| folder.path().join(name));
        [&open, &private].iter().for_each(|path| fs::write(path, "a").unwrap());
        let _listener = UnixListener::bind(&socket).unwrap();
        let mut other = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let files = || {
            [
                fs::read(&private).is_ok(),
                folder.path().read_dir().is_ok(),
                fs::File::options().append(true).open(&open).is_ok(),
                fs::read(format!("/proc/{}/environ", other.id())).is_ok(),
            ]
        };
        let calls = || {
            [
                fs::write(&open, "a").is_ok(),
                fs::set_permissions(&private, fs::Permissions::from_mode(0o600)).is_ok(),
                std::net::UdpSocket::bind("127.0.0.1:0").is_ok(),
                UnixStream::connect(&socket).is_ok(),
                rustix::process::test_kill_process(rustix::process::Pid::from_child(&other))
                    .is_ok(),
                Command::new("true").status().is_ok(),
            ]
        };
        let lacks_landlock = super::gaps().any(|gap| gap.contains("Landlock"));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                assert_eq!((files(), calls()), ([true; 4], [true; 6]));
                super::restrict(std::slice::from_ref(&open), None).unwrap();
                assert_eq!(calls(), [false; 6]);
                assert_eq!(files().contains(&true), lacks_landlock);
                assert_eq!(fs::read(&open).unwrap(), b"a");
            });
        });
        other.wait().unwrap();
    }

    #[test]
    fn a_terminal_allows_no_other_ioctl() {
        for has_terminal in [false, true] {
            let (reader, _writer) = std::io::pipe().unwrap();
            let ask = move || {
                assert!(super::limit_calls(false, has_terminal).unwrap());
                assert_eq!(rustix::io::ioctl_fionread(&reader), Err(rustix::io::Errno::NOSYS));
                assert!(!std::io::IsTerminal::is_terminal(&std::os::fd::OwnedFd::from(reader)));
                std::io::Error::last_os_error().raw_os_error()
            };
            let error = if has_terminal { libc::ENOTTY } else { libc::ENOSYS };
            assert_eq!(std::thread::spawn(ask).join().unwrap(), Some(error));
        }
    }
}
