//! Calls that programs try, and do without. They fail as on a kernel that is older, was built
//! without them, or refuses them to a user. The summary of a sweep lists those that were made.

use std::cell::RefCell;
use std::collections::BTreeSet;

use starling_world::system;
use syscalls::Sysno::{self, *};

use super::table;
use crate::linux::{Result, unsupported, withheld};

/// Calls from this one on came with Linux 3.14 or later. Portable programs cannot count on them.
const FIRST_RECENT: u64 = sched_setattr as u64;

/// Older calls that kernels can be built without, or for which libraries have another way.
const OPTIONAL: &[Sysno] = &[
    get_mempolicy,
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

/// Calls that need a privilege.
const PRIVILEGED: &[Sysno] = &[
    capset,
    chroot,
    pivot_root,
    mount,
    umount2,
    unshare,
    setns,
    ptrace,
    settimeofday,
    clock_settime,
    clock_adjtime,
    adjtimex,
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
pub(crate) fn answer(number: u64) -> Result {
    let is_in = |calls: &[Sysno]| calls.iter().any(|call| *call as u64 == number);
    let name = || intern(table::name(number).replace(' ', "_"));
    if is_in(PRIVILEGED) {
        withheld(libc::EPERM, name())
    } else if is_in(OPTIONAL) || (FIRST_RECENT..1_024).contains(&number) {
        withheld(libc::ENOSYS, name())
    } else {
        unsupported("")
    }
}

/// Counts the event `probed_FEATURE`.
pub(crate) fn count(feature: &str) {
    system::count(intern(format!("probed_{feature}")));
}

/// Keeps `name` for good. Beyond a limit, all names are one.
pub(crate) fn intern(name: String) -> &'static str {
    const NAMES_MAX: usize = 4_096;
    thread_local!(static NAMES: RefCell<BTreeSet<&'static str>> = RefCell::default());
    NAMES.with_borrow_mut(|names| {
        if !names.contains(&*name) && names.len() < NAMES_MAX {
            names.insert(name.clone().leak());
        }
        names.get(&*name).copied().unwrap_or("other")
    })
}
