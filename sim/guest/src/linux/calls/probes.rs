//! Calls that programs try, and do without. They fail as on a kernel that is older, was built
//! without them, or refuses them to a user. The summary of a sweep lists those that were made.

use syscalls::Sysno::{self, *};

use super::table;
use crate::linux::task::refusals;
use crate::linux::{Result, errno, unsupported, withheld};

/// Calls from this one on came with Linux 3.14 or later. Portable programs cannot count on them.
const FIRST_RECENT: u64 = sched_setattr as u64;

/// Older calls that kernels can be built without, or for which libraries have another way.
const OPTIONAL: &[Sysno] = &[
    set_mempolicy,
    mbind,
    migrate_pages,
    move_pages,
    io_setup,
    perf_event_open,
    add_key,
    keyctl,
    request_key,
    fanotify_init,
    name_to_handle_at,
    kcmp,
    process_vm_readv,
    process_vm_writev,
    tee,
    vmsplice,
    modify_ldt,
    quotactl,
    remap_file_pages,
];

/// Calls that libc and runtimes try in each process, and always do without.
const NEVER_NEEDED: &[Sysno] = &[rseq, clone3, pkey_alloc, get_mempolicy];

/// Calls of which a user may make some forms, but often none in a container.
const RESTRICTED: &[Sysno] = &[unshare, ptrace, clock_adjtime, adjtimex];

/// Calls that need a privilege.
const PRIVILEGED: &[Sysno] = &[
    pivot_root,
    mount,
    umount2,
    setns,
    settimeofday,
    clock_settime,
    sethostname,
    setdomainname,
    reboot,
    swapon,
    swapoff,
    acct,
    iopl,
    ioperm,
    syslog,
    init_module,
    delete_module,
];

/// Answers a call that is not in the table. One whose absence could change the verdict, such as
/// `msgget`, ends the run.
pub(super) fn answer(number: u64) -> Result {
    let is_in = |calls: &[Sysno]| calls.iter().any(|call| *call as u64 == number);
    let name = || refusals::intern(table::name(number).replace(' ', "_"));
    if is_in(PRIVILEGED) || is_in(NEVER_NEEDED) {
        refusals::count("probed", name());
        errno(if is_in(PRIVILEGED) { libc::EPERM } else { libc::ENOSYS })
    } else if is_in(RESTRICTED) {
        withheld(libc::EPERM, name())
    } else if is_in(OPTIONAL) || (FIRST_RECENT..1_024).contains(&number) {
        withheld(libc::ENOSYS, name())
    } else {
        unsupported("")
    }
}
