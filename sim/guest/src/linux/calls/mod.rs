//! The table of system calls. Each family has its module. `probes` has all other calls.

mod copies;
mod descriptors;
mod mappings;
mod messages;
mod poll;
pub(crate) mod printing;
pub(crate) mod probes;
mod processes;
pub(crate) mod sockets;
pub(crate) mod system;
mod threads;
mod transfer;
mod users;

use libc::{AT_REMOVEDIR, O_CREAT, O_TRUNC, O_WRONLY};
use syscalls::Sysno;

use crate::linux::fs::paths::{At, HERE};
use crate::linux::fs::status::{self, Subject};
use crate::linux::fs::{attributes, epoll, files, folders, locks, names, pipes};
use crate::linux::ipc::{futex, robust, segments, semaphores};
use crate::linux::net::{options, unix};
use crate::linux::task::machine::USER;
use crate::linux::task::thread::Thread;
use crate::linux::task::{children, function, groups, limits, priorities, signals, timers};
use crate::linux::time::clocks;
use crate::linux::{Result, errno, require};
use transfer::Buffers;

macro_rules! calls {
    ($t:ident, $a:ident; $($($name:ident)|+ => $answer:expr,)*) => {
        /// The system calls that are answered. A run counts each as the event `call_NAME`.
        pub const CALLS: &[&str] = &[$($(stringify!($name)),+),*];

        async fn known($t: &Thread, call: Sysno, $a: [u64; 6]) -> Result {
            match call {
                $($(Sysno::$name => starling_world::system::count(concat!("call_", stringify!($name))),)+)*
                _ => {}
            }
            match call {
                $($(Sysno::$name)|+ => $answer,)*
                _ => probes::answer(call as u64),
            }
        }
    };
}

calls! { t, a;
    // Memory.
    mmap => mappings::map(t, a),
    munmap => mappings::unmap(t, a[0], a[1]),
    msync => mappings::sync(t, a[0], a[1], a[2] as i32).await,
    mprotect => mappings::protect(t, a[0], a[1], a[2] as i32),
    madvise => mappings::advise(t, a[0], a[1], a[2] as i32),
    brk => Ok(t.process.memory.set_heap_end(a[0])),
    mremap => mappings::remap(t, a),
    mincore => mappings::residency(t, a[0], a[1], a[2]),

    // Threads.
    exit => threads::exit(t, a[0] as i32),
    exit_group => threads::exit_group(t, a[0] as i32),
    arch_prctl => threads::set_pointer(t, a[0], a[1]),
    set_tid_address => threads::set_id_address(t, a[0]),
    prctl => threads::control(t, a[0] as i32, a[1]),
    gettid => Ok(t.id as u64),
    sched_yield => threads::give_way(t).await,
    set_robust_list => robust::set_list(t, a[0], a[1]),
    futex => futex::futex(t, a).await,

    // Processes.
    clone => processes::clone(t, a).await,
    fork => processes::clone(t, [processes::FORK, 0, 0, 0, 0, 0]).await,
    vfork => processes::clone(t, [processes::VFORK, 0, 0, 0, 0, 0]).await,
    execve => processes::execute(t, a[0], a[1], a[2]).await,
    wait4 => children::wait(t, a[0] as i32, a[1], a[2] as i32, a[3]).await,
    waitid => children::wait_for(t, a).await,
    getpid => Ok(t.process.id as u64),
    getppid => Ok(t.process.entry.parent.get() as u64),
    getpgid => groups::group(t, a[0] as i32),
    getpgrp => groups::group(t, 0),
    setpgid => groups::set_group(t, a[0] as i32, a[1] as i32),
    getsid => groups::session(t, a[0] as i32),
    setsid => groups::new_session(t),
    prlimit64 => limits::exchange(t, a[0] as i32, a[1] as u32, a[2], a[3]),
    getrlimit => limits::exchange(t, 0, a[0] as u32, 0, a[1]),
    setrlimit => limits::exchange(t, 0, a[0] as u32, a[1], 0),
    getresuid | getresgid => users::get(t, &a[..3]),
    getgroups => users::groups(t, a[0] as i32, a[1]),
    setuid | setgid => users::set(&a[..1]),
    setreuid | setregid => users::set(&a[..2]),
    setresuid | setresgid => users::set(&a[..3]),
    setgroups => errno(libc::EPERM),

    // System V.
    shmget => segments::get(t, a[0] as i32, a[1], a[2] as i32),
    shmat => segments::attach(t, a[0] as i32, a[1], a[2] as i32),
    shmdt => segments::detach(t, a[0]),
    shmctl => segments::control(t, a[0] as i32, a[1] as i32, a[2]),
    semget => semaphores::get(t, a[0] as i32, a[1] as i32, a[2] as i32),
    semop => semaphores::operate(t, a[0] as i32, a[1], a[2], 0).await,
    semtimedop => semaphores::operate(t, a[0] as i32, a[1], a[2], a[3]).await,
    semctl => semaphores::control(t, a[0] as i32, a[1] as i32, a[2] as i32, a[3]),

    // Signals.
    rt_sigaction => signals::action(t, a[0] as i32, a[1], a[2]),
    rt_sigprocmask => signals::mask(t, a[0] as i32, a[1], a[2]),
    rt_sigreturn => signals::return_from_handler(t),
    rt_sigtimedwait => signals::wait(t, a[0], a[1], a[2]).await,
    rt_sigsuspend => signals::suspend(t, a[0]).await,
    pause => signals::suspend(t, 0).await,
    rt_sigpending => signals::blocked(t, a[0]),
    sigaltstack => signals::alternate_stack(t, a[0], a[1]),
    signalfd4 => signals::descriptor(t, a[0], a[1], a[3] as i32),
    kill => signals::kill(t, a[0] as i32, a[1] as i32),
    tkill => signals::kill_thread(t, None, a[0] as i32, a[1] as i32),
    tgkill => signals::kill_thread(t, Some(a[0] as i32), a[1] as i32, a[2] as i32),
    rt_sigqueueinfo => signals::queue(t, a[0] as i32, None, a[1] as i32, a[2]),
    rt_tgsigqueueinfo => signals::queue(t, a[0] as i32, Some(a[1] as i32), a[2] as i32, a[3]),

    // Clocks.
    clock_gettime => clocks::get(t, a[0] as i32, a[1]),
    clock_getres => clocks::resolution(t, a[0] as i32, a[1]),
    gettimeofday => clocks::time_of_day(t, a[0]),
    time => clocks::seconds(t, a[0]),
    nanosleep => clocks::sleep(t, libc::CLOCK_MONOTONIC, 0, a[0], a[1]).await,
    clock_nanosleep => clocks::sleep(t, a[0] as i32, a[1] as i32, a[2], a[3]).await,

    // Timers.
    alarm => timers::alarm(t, a[0] as u32),
    setitimer => timers::interval(t, a[0], Some(a[1]), a[2]),
    getitimer => timers::interval(t, a[0], None, a[1]),
    timer_create => timers::create(t, a[0] as i32, a[1], a[2]),
    timer_settime => timers::posix(t, a[0], Some([a[1], a[2]]), a[3]),
    timer_gettime => timers::posix(t, a[0], None, a[1]),
    timer_getoverrun => timers::overruns(t, a[0]),
    timer_delete => timers::delete(t, a[0]),
    timerfd_create => timers::create_descriptor(t, a[0] as i32, a[1] as i32),
    timerfd_settime => timers::descriptor(t, a[0], Some([a[1], a[2]]), a[3]),
    timerfd_gettime => timers::descriptor(t, a[0], None, a[1]),

    // The machine.
    getuid | geteuid | getgid | getegid => Ok(USER),
    getrandom => system::random(t, a[0], a[1]),
    uname => system::names(t, a[0]),
    sysinfo => system::memory(t, a[0]),
    getrusage => t.process.memory.write(a[1], &[0u64; 18]).map(|()| 0),
    sched_getaffinity => priorities::processors(t, a[0] as i32, a[1], a[2]),
    sched_setaffinity => priorities::set_processors(t, a[0] as i32, a[2]),
    getcpu => system::processor(t, a[0], a[1]),
    umask => files::set_mask(t, a[0]),
    // Wishes that change nothing in a simulation.
    mlock | munlock | munlockall | ioprio_set | ioprio_get
        | personality => Ok(0),
    mlockall => require(a[0] != 0, libc::EINVAL).map(|()| 0),
    times => system::ticks(t, a[0]),

    // Priorities.
    getpriority => priorities::nice(t),
    setpriority => priorities::set_nice(t, a[2] as i32),
    sched_getscheduler => priorities::policy(t, a[0] as i32),
    sched_setscheduler => priorities::set_policy(t, Some(a[1] as i32), a[2]),
    sched_getparam => priorities::parameter(t, a[0] as i32, a[1]),
    sched_setparam => priorities::set_policy(t, None, a[1]),
    sched_get_priority_min => priorities::limit(a[0] as i32, 1),
    sched_get_priority_max => priorities::limit(a[0] as i32, 99),
    sched_rr_get_interval => t.process.memory.write(a[1], &[0u64, 4_000_000]).map(|()| 0),
    capget => priorities::capabilities(t, a[0], a[1]),

    // Descriptors.
    close => t.process.descriptors.close(a[0]),
    dup => descriptors::duplicate(t, a[0], 0, false),
    dup2 => descriptors::replace(t, a[0], a[1], None),
    dup3 => descriptors::replace(t, a[0], a[1], Some(a[2] as i32)),
    close_range => descriptors::close_range(t, a[0] as u32, a[1] as u32, a[2] as u32),
    fcntl => descriptors::control(t, a[0], a[1] as i32, a[2]).await,
    ioctl => descriptors::device_control(t, a[0], a[1] as u32, a[2]),
    read => transfer::read(t, a[0], Buffers::one(a[1], a[2]), None).await,
    readv => transfer::read(t, a[0], Buffers::list(t, a[1], a[2])?, None).await,
    pread64 => transfer::read(t, a[0], Buffers::one(a[1], a[2]), Some(a[3])).await,
    preadv => transfer::read(t, a[0], Buffers::list(t, a[1], a[2])?, Some(a[3])).await,
    preadv2 => transfer::read_with_flags(t, a).await,
    write => transfer::write(t, a[0], Buffers::one(a[1], a[2]), None, 0).await,
    writev => transfer::write(t, a[0], Buffers::list(t, a[1], a[2])?, None, 0).await,
    pwrite64 => transfer::write(t, a[0], Buffers::one(a[1], a[2]), Some(a[3]), 0).await,
    pwritev => transfer::write(t, a[0], Buffers::list(t, a[1], a[2])?, Some(a[3]), 0).await,
    pwritev2 => transfer::write(t, a[0], Buffers::list(t, a[1], a[2])?, transfer::offset(a[3]), a[5] as i32).await,

    // Readiness.
    pipe => pipes::pipe(t, a[0], 0),
    pipe2 => pipes::pipe(t, a[0], a[1] as i32),
    eventfd2 => pipes::counter(t, a[0] as u32, a[1] as i32),
    poll => poll::poll(t, a[0], a[1], clocks::milliseconds(a[2])).await,
    ppoll => poll::poll_masked(t, a).await,
    select => poll::select(t, a).await,
    pselect6 => poll::select_masked(t, a).await,
    epoll_create => epoll::create(t, 0),
    epoll_create1 => epoll::create(t, a[0] as i32),
    epoll_ctl => epoll::control(t, a[0], a[1] as i32, a[2], a[3]),
    epoll_wait => epoll::wait(t, [a[0], a[1], a[2], a[3]], 0).await,
    epoll_pwait => epoll::wait(t, [a[0], a[1], a[2], a[3]], a[4]).await,

    // Sockets.
    socket => sockets::create(t, a[0] as i32, a[1] as i32, a[2] as i32),
    socketpair => unix::pair(t, a[0] as i32, a[1] as i32, a[3]),
    bind => sockets::bind(t, a[0], a[1], a[2]).await,
    listen => sockets::listen(t, a[0], a[1] as u32),
    accept => sockets::accept(t, a[0], a[1], a[2], 0).await,
    accept4 => sockets::accept(t, a[0], a[1], a[2], a[3] as i32).await,
    connect => sockets::connect(t, a[0], a[1], a[2]).await,
    shutdown => sockets::shutdown(t, a[0], a[1] as i32),
    getsockname => sockets::name(t, a[0], a[1], a[2], false),
    getpeername => sockets::name(t, a[0], a[1], a[2], true),
    getsockopt => options::get(t, a[0], (a[1] as i32, a[2] as i32), a[3], a[4]),
    setsockopt => options::set(t, a[0], (a[1] as i32, a[2] as i32), a[3], a[4]),
    recvfrom => messages::receive_from(t, a).await,
    recvmsg => messages::receive_message(t, a[0], a[1], a[2] as i32).await,
    sendto => messages::send_to(t, a).await,
    recvmmsg => messages::many(t, a, true).await,
    sendmmsg => messages::many(t, a, false).await,
    sendmsg => messages::send_message(t, a[0], a[1], a[2] as i32).await,

    // Files.
    open => files::open(t, HERE, a[0], a[1] as i32, a[2]).await,
    creat => files::open(t, HERE, a[0], O_CREAT | O_WRONLY | O_TRUNC, a[1]).await,
    openat => files::open(t, a[0], a[1], a[2] as i32, a[3]).await,
    memfd_create => files::open_unnamed(t, a[0], a[1] as u32),
    lseek => files::seek(t, a[0], a[1] as i64, a[2] as i32),
    fsync | fdatasync => files::sync(t, a[0]).await,
    sync => files::sync_all(t, None).await,
    syncfs => files::sync_all(t, Some(a[0])).await,
    truncate => files::truncate_path(t, a[0], a[1]).await,
    ftruncate => files::truncate(t, a[0], a[1]).await,
    fallocate => files::allocate(t, a[0], a[1] as i32, a[2] as i64, a[3] as i64).await,
    fadvise64 | readahead | sync_file_range => files::advise(t, a[0]),
    flock => locks::whole_file(t, a[0], a[1] as i32).await,
    sendfile => copies::send_file(t, a).await,
    splice => copies::splice(t, a).await,
    copy_file_range => copies::copy_range(t, a).await,

    // The status of files.
    stat => status::status(t, Subject::path(a[0]), a[1]).await,
    lstat => status::status(t, Subject::link(a[0]), a[1]).await,
    fstat => status::status(t, Subject::Descriptor(a[0]), a[1]).await,
    newfstatat => status::status(t, Subject::Path(a[0], a[1], a[3] as i32), a[2]).await,
    statfs => status::space(t, Subject::path(a[0]), a[1]).await,
    fstatfs => status::space(t, Subject::Descriptor(a[0]), a[1]).await,
    access => status::access(t, Subject::path(a[0]), a[1] as i32).await,
    faccessat => status::access(t, Subject::Path(a[0], a[1], 0), a[2] as i32).await,
    faccessat2 => status::access(t, Subject::Path(a[0], a[1], a[3] as i32), a[2] as i32).await,
    readlink => status::read_link(t, At::name(t, HERE, a[0])?, a[1], a[2] as i32).await,
    readlinkat => status::read_link(t, At::name(t, a[0], a[1])?, a[2], a[3] as i32).await,
    chmod => attributes::set_mode(t, Subject::path(a[0]), a[1] as u32).await,
    fchmod => attributes::set_mode(t, Subject::Descriptor(a[0]), a[1] as u32).await,
    fchmodat => attributes::set_mode(t, Subject::Path(a[0], a[1], 0), a[2] as u32).await,
    chown => attributes::set_owner(t, Subject::path(a[0]), a[1], a[2]).await,
    lchown => attributes::set_owner(t, Subject::link(a[0]), a[1], a[2]).await,
    fchown => attributes::set_owner(t, Subject::Descriptor(a[0]), a[1], a[2]).await,
    fchownat => attributes::set_owner(t, Subject::Path(a[0], a[1], a[4] as i32), a[2], a[3]).await,
    utime => attributes::set_seconds(t, Subject::path(a[0]), a[1]).await,
    utimes => attributes::set_coarse_times(t, Subject::path(a[0]), a[1]).await,
    futimesat => attributes::set_coarse_times(t, Subject::Path(a[0], a[1], 0), a[2]).await,
    utimensat => attributes::set_times(t, a).await,
    setxattr => attributes::set_extended(t, Subject::path(a[0]), a).await,
    lsetxattr => attributes::set_extended(t, Subject::link(a[0]), a).await,
    fsetxattr => attributes::set_extended(t, Subject::Descriptor(a[0]), a).await,
    getxattr => attributes::get_extended(t, Subject::path(a[0]), a).await,
    lgetxattr => attributes::get_extended(t, Subject::link(a[0]), a).await,
    fgetxattr => attributes::get_extended(t, Subject::Descriptor(a[0]), a).await,
    listxattr => attributes::list_extended(t, Subject::path(a[0]), a[1], a[2]).await,
    llistxattr => attributes::list_extended(t, Subject::link(a[0]), a[1], a[2]).await,
    flistxattr => attributes::list_extended(t, Subject::Descriptor(a[0]), a[1], a[2]).await,
    removexattr => attributes::remove_extended(t, Subject::path(a[0]), a[1]).await,
    lremovexattr => attributes::remove_extended(t, Subject::link(a[0]), a[1]).await,
    fremovexattr => attributes::remove_extended(t, Subject::Descriptor(a[0]), a[1]).await,

    // Folders and names.
    getdents64 => folders::entries(t, a[0], a[1], a[2] as u32 as usize).await,
    getcwd => folders::working(t, a[0], a[1]),
    chdir => folders::change(t, a[0]).await,
    fchdir => folders::change_to_open(t, a[0]),
    mkdir => names::create_folder(t, At::name(t, HERE, a[0])?, a[1] as u32).await,
    mkdirat => names::create_folder(t, At::name(t, a[0], a[1])?, a[2] as u32).await,
    mknod => names::create_node(t, At::name(t, HERE, a[0])?, a[1] as u32).await,
    mknodat => names::create_node(t, At::name(t, a[0], a[1])?, a[2] as u32).await,
    symlink => names::create_link(t, a[0], At::name(t, HERE, a[1])?).await,
    symlinkat => names::create_link(t, a[0], At::name(t, a[1], a[2])?).await,
    rmdir => names::remove(t, At::name(t, HERE, a[0])?, AT_REMOVEDIR).await,
    unlink => names::remove(t, At::name(t, HERE, a[0])?, 0).await,
    unlinkat => names::remove(t, At::name(t, a[0], a[1])?, a[2] as i32).await,
    rename => names::rename(t, At::pair(t, [HERE, a[0], HERE, a[1]])?, 0).await,
    renameat => names::rename(t, At::pair(t, [a[0], a[1], a[2], a[3]])?, 0).await,
    renameat2 => names::rename(t, At::pair(t, [a[0], a[1], a[2], a[3]])?, a[4] as u32).await,
    link => names::link(t, At::pair(t, [HERE, a[0], HERE, a[1]])?, 0).await,
    linkat => names::link(t, At::pair(t, [a[0], a[1], a[2], a[3]])?, a[4] as i32).await,
}

/// Answers the call `number`.
pub(crate) async fn answer(thread: &Thread, number: u64, arguments: [u64; 6]) -> Result {
    match Sysno::new(number as usize) {
        Some(call) => known(thread, call, arguments).await,
        None if number == function::OBSERVE => {
            let json = thread.process.memory.bytes(arguments[1], arguments[2] as usize)?;
            function::observed(thread.process.is_function, arguments[0], &json)
        }
        None => probes::answer(number),
    }
}

pub(crate) fn name(number: u64) -> String {
    Sysno::new(number as usize)
        .map_or_else(|| format!("number {number}"), |call| call.name().to_owned())
}
