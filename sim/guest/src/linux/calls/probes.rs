//! Calls that programs try, and do without. They fail as on a kernel that is older, was built
//! without them, or refuses them to a user. The summary of a sweep lists those that were made.

use std::cell::RefCell;
use std::collections::BTreeMap;

use starling_world::system;
use syscalls::Sysno::{self, *};

use super::super::{Result, errno, unsupported};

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
/// `inotify_init`, ends the run.
pub(crate) fn answer(number: u64) -> Result {
    let is_in = |calls: &[Sysno]| calls.iter().any(|call| *call as u64 == number);
    if is_in(PRIVILEGED) {
        refuse(super::name(number), libc::EPERM)
    } else if is_in(OPTIONAL) || (FIRST_RECENT..1_024).contains(&number) {
        refuse(super::name(number), libc::ENOSYS)
    } else {
        unsupported("")
    }
}

/// Fails with `error`, and counts the event `probed_NAME`. Names must come from a small set.
pub(crate) fn refuse(name: String, error: i32) -> Result {
    thread_local! {
        static KINDS: RefCell<BTreeMap<String, &'static str>> = RefCell::default();
    }
    let kind = |name: &String| &*format!("probed_{}", name.replace(' ', "_")).leak();
    system::count(KINDS.with_borrow_mut(|kinds| *kinds.entry(name).or_insert_with_key(kind)));
    errno(error)
}
