//! The table of system calls. [`probes`] has all others.

use libc::{EINVAL, O_CREAT, O_RDWR, O_TRUNC, O_WRONLY};
use linux_raw_sys::general::{epoll_event, pollfd, rusage, stat, statfs, statx, timespec, timeval};
use syscalls::Sysno;

use super::arguments::*;
use super::flags::*;
use super::vocabulary::{Of, Vocabulary as _};
use super::{
    contents, copies, descriptors, mappings, messages, option_names, poll, probes, processes,
    sockets, system, threads, time, transfer, users,
};
use crate::linux::fs::epoll::{self, Epoll};
use crate::linux::fs::eventfd::Counter;
use crate::linux::fs::file::Io;
use crate::linux::fs::inotify::Inotify;
use crate::linux::fs::paths::At;
use crate::linux::fs::status::{self, Subject};
use crate::linux::fs::timerfd::TimerFile;
use crate::linux::fs::{attributes, devices, files, folders, locks, names, pipes};
use crate::linux::ipc::{futex, robust, segments, semaphores};
use crate::linux::memory::layouts::{
    Action, BatchEntry, MessageHeader, Operation, Plain, SegmentStatus, SignalEvent, SystemInfo,
};
use crate::linux::memory::pointer::Ptr;
use crate::linux::net::control::Control;
use crate::linux::net::options;
use crate::linux::task::credentials::Whose::{Group, User};
use crate::linux::task::machine::PROCESSORS;
use crate::linux::task::thread::Thread;
use crate::linux::task::{children, function, groups, limits, priorities, signals, timers};
use crate::linux::time::formats::Time;
use crate::linux::{Error, Result, require};

/// Declares calls: `name(argument: type, ..) => answer,`.
macro_rules! calls {
    ($t:ident; $($($name:ident)|+($($argument:ident: $type:ty),*) => $answer:expr,)*) => {
        /// The system calls that are answered. A run counts each as the event `call_NAME`.
        pub const CALLS: &[&str] = &[$($(stringify!($name)),+),*];

        async fn known($t: &Thread, call: Sysno, mut words: &[u64]) -> Result {
            starling_world::system::count(match call {
                $($(Sysno::$name => concat!("call_", stringify!($name)),)+)*
                _ => return probes::answer(call as u64),
            });
            match call {
                $($(Sysno::$name)|+ => {
                    $(let $argument = decode::<$type>($t, &mut words)?;)*
                    $answer
                })*
                _ => unreachable!("it was answered above"),
            }
        }

        fn shown(t: &Thread, number: u64, mut words: &[u64], result: Option<u64>) -> String {
            let arguments: &[Show] = match Sysno::new(number as usize) {
                $(Some($(Sysno::$name)|+) => &[$(show::<$type>),*],)*
                _ => return raw(words),
            };
            arguments.iter().map(|show| show(t, &mut words, result)).collect::<Vec<_>>().join(", ")
        }

        $(const _: () = assert!(0 $(+ <$type>::REGISTERS)* <= 6);)*

        #[test]
        fn each_flag_and_command_has_a_vocabulary() {
            for (name, kind) in [$($((stringify!($argument), stringify!($type)),)*)*] {
                let needs_one = ["flags", "command", "advice", "kind", "rights", "clock", "family"];
                assert_eq!(needs_one.contains(&name.trim_matches('_')), kind.starts_with("Of<"));
            }
        }
    };
}

type Show = fn(&Thread, &mut &[u64], Option<u64>) -> String;

calls! { t;
    // Memory.
    mmap(
        at: Word, len: u64, rights: Of<Protection>, flags: Of<MapFlags>, fd: Number, offset: u64
    ) => mappings::map(t, (at, len), rights, flags, (fd, offset)),
    munmap(at: Word, len: u64) => mappings::unmap(t, at, len),
    msync(at: Word, len: u64, flags: Of<MapSyncFlags>) => mappings::sync(t, at, len, flags).await,
    mprotect(at: Word, len: u64, rights: Of<Protection>) => mappings::protect(t, at, len, rights),
    madvise(at: Word, len: u64, advice: Of<MemoryAdvice>) => mappings::advise(t, at, len, advice),
    brk(end: Word) => Ok(mappings::set_heap_end(t, end)),
    mremap(from: Word, len: u64, new_len: u64, flags: Of<RemapFlags>, to: Word) =>
        mappings::remap(t, (from, len), (to, new_len), flags),
    mincore(at: Word, len: u64, to: To<u8>) => mappings::residency(t, at, len, to),
    mlock | munlock(at: Word, len: u64) => mappings::lock(t, at, len),
    mlockall(flags: Of<LockAllFlags>) => require(flags != 0, EINVAL).map(|()| 0),
    munlockall() => Ok(0),

    // Threads.
    exit(code: i32) => threads::exit(t, code),
    exit_group(code: i32) => threads::exit_group(t, code),
    arch_prctl(command: Of<ArchCommand>, at: Word) => threads::set_pointer(t, command, at),
    set_tid_address(at: Word) => threads::set_id_address(t, at),
    prctl(command: Of<Prctl>, a: Word, b: Word) => threads::control(t, command, [a, b]),
    gettid() => Ok(t.id as u64),
    sched_yield() => threads::give_way(t).await,
    membarrier(command: Of<Barrier>, _flags: Of<NoFlags>) => {
        let all = Barrier::WORDS.iter().map(|word| u64::from(word.0));
        Ok(if command == libc::MEMBARRIER_CMD_QUERY { all.sum() } else { 0 })
    },
    set_robust_list(head: Word, len: u64) => robust::set_list(t, head, len),
    futex(
        at: Word, command: Of<FutexOperation>, value: u32, limit: To<timespec>, second: Word,
        bits: u32
    ) => futex::futex(t, command, [at, second], value, limit, bits).await,

    // Processes.
    clone(flags: Of<CloneFlags>, stack: Word, parent: Word, child: Word, pointer: Word) =>
        processes::clone(t, flags, [stack, parent, child, pointer]).await,
    fork() => processes::clone(t, processes::FORK, [0; 4]).await,
    vfork() => processes::clone(t, processes::VFORK, [0; 4]).await,
    execve(path: Text, arguments: Texts, environment: Texts) =>
        processes::execute(t, path, [arguments, environment]).await,
    wait4(id: i32, status: To<i32>, flags: Of<WaitOptions>, usage: To<rusage>) =>
        children::wait(t, id, status, flags, usage).await,
    waitid(
        kind: Of<IdKind>, id: i32, info: To<[i32; 7]>, flags: Of<WaitIdOptions>, usage: To<rusage>
    ) => children::wait_for(t, (kind, id), info, flags, usage).await,
    getpid() => Ok(t.process.id as u64),
    getppid() => Ok(t.process.entry.shown_parent() as u64),
    getpgid(id: i32) => groups::group(t, id),
    getpgrp() => groups::group(t, 0),
    setpgid(id: i32, group: i32) => groups::set_group(t, id, group),
    getsid(id: i32) => groups::session(t, id),
    setsid() => groups::new_session(t),
    prlimit64(id: i32, kind: Of<Resource>, new: Option<In<[u64; 2]>>, old: To<[u64; 2]>) =>
        old.write_optional(&limits::exchange(t, id, kind, new)?),
    getrlimit(kind: Of<Resource>, to: To<[u64; 2]>) =>
        to.write(&limits::exchange(t, 0, kind, None)?),
    setrlimit(kind: Of<Resource>, new: In<[u64; 2]>) =>
        limits::exchange(t, 0, kind, Some(new)).map(|_| 0),
    personality(persona: u32) => threads::personality(t, persona),

    // System V.
    shmget(key: i32, len: u64, flags: Of<SegmentFlags>) => segments::get(t, key, len, flags),
    shmat(id: i32, at: Word, flags: Of<AttachFlags>) => segments::attach(t, id, at, flags),
    shmdt(at: Word) => segments::detach(t, at),
    shmctl(id: i32, command: Of<SegmentCommand>, at: To<SegmentStatus>) =>
        segments::control(t, id, command, at),
    semget(key: i32, count: i32, flags: Of<SetFlags>) => semaphores::get(t, key, count, flags),
    semop(id: i32, first: To<Operation>, count: u64) =>
        semaphores::operate(t, id, first, count, None).await,
    semtimedop(id: i32, first: To<Operation>, count: u64, limit: Option<Span>) =>
        semaphores::operate(t, id, first, count, limit).await,
    semctl(id: i32, number: i32, command: Of<SetCommand>, argument: Word) =>
        semaphores::control(t, id, number, command, argument),

    // Signals.
    rt_sigaction(signal: i32, new: Option<In<Action>>, old: To<Action>) => {
        ActionFlags::check(new.map_or(0, |new| new.flags as u32))?;
        old.write_optional(&signals::action(t, signal, new)?)
    },
    rt_sigprocmask(how: i32, new: Option<In<u64>>, old: To<u64>) => signals::mask(t, how, new, old),
    rt_sigreturn() => signals::return_from_handler(t),
    rt_sigtimedwait(set: In<u64>, to: To<[u64; 16]>, limit: Option<Span>) =>
        signals::wait(t, set, to, limit).await,
    rt_sigsuspend(mask: In<u64>) => signals::suspend(t, Some(mask)).await,
    pause() => signals::suspend(t, None).await,
    rt_sigpending(to: To<u64>) => signals::blocked(t, to),
    sigaltstack(new: Option<In<[u64; 3]>>, old: To<[u64; 3]>) =>
        signals::alternate_stack(t, new, old),
    signalfd4(fd: Number, set: In<u64>, _len: u64, flags: Of<DescriptorFlags>) =>
        signals::descriptor(t, fd, set, flags),
    kill(id: i32, signal: i32) => signals::kill(t, id, signal),
    tkill(thread: i32, signal: i32) => signals::kill_thread(t, None, thread, signal),
    tgkill(id: i32, thread: i32, signal: i32) => signals::kill_thread(t, Some(id), thread, signal),
    rt_sigqueueinfo(id: i32, signal: i32, info: In<[u64; 4]>) =>
        signals::queue(t, id, None, signal, info),
    rt_tgsigqueueinfo(id: i32, thread: i32, signal: i32, info: In<[u64; 4]>) =>
        signals::queue(t, id, Some(thread), signal, info),

    // Clocks.
    clock_gettime(clock: Of<Clock>, to: To<timespec>) => to.write(&Time::of(time::now(t, clock))),
    clock_getres(_clock: Of<Clock>, to: To<timespec>) =>
        to.write_optional(&timespec { tv_sec: 0, tv_nsec: 1 }),
    gettimeofday(to: To<timeval>, zone: To<[i32; 2]>) => time::time_of_day(to, zone),
    time(to: To<u64>) => time::seconds(to),
    nanosleep(wanted: Span, left: To<timespec>) =>
        time::sleep(t, libc::CLOCK_MONOTONIC, 0, wanted, left).await,
    clock_nanosleep(clock: Of<Clock>, flags: Of<TimerFlags>, wanted: Span, left: To<timespec>) =>
        time::sleep(t, clock, flags, wanted, left).await,

    // Timers.
    alarm(seconds: u32) => timers::alarm(t, seconds),
    setitimer(kind: Of<IntervalTimer>, new: Option<In<[timeval; 2]>>, old: To<[timeval; 2]>) =>
        time::set_interval(&timers::interval(t, kind), new, old),
    getitimer(kind: Of<IntervalTimer>, to: To<[timeval; 2]>) =>
        time::get(&timers::interval(t, kind), to),
    timer_create(clock: Of<Clock>, event: Option<In<SignalEvent>>, to: To<i32>) =>
        timers::create(t, clock, event, to),
    timer_settime(id: i32, flags: Of<TimerFlags>, new: In<[timespec; 2]>, old: To<[timespec; 2]>) =>
        time::set(&*timers::posix(t, id)?, flags, new, old),
    timer_gettime(id: i32, to: To<[timespec; 2]>) => time::get(&*timers::posix(t, id)?, to),
    timer_getoverrun(id: i32) => Ok(timers::posix(t, id)?.overruns.get()),
    timer_delete(id: i32) => timers::delete(t, id),
    timerfd_create(clock: Of<Clock>, flags: Of<DescriptorFlags>) =>
        t.process.descriptors.open(TimerFile::new(clock), flags),
    timerfd_settime(
        fd: Fd, flags: Of<TimerFlags>, new: In<[timespec; 2]>, old: To<[timespec; 2]>
    ) => time::set(&fd.expect::<TimerFile>(EINVAL)?.timer, flags, new, old),
    timerfd_gettime(fd: Fd, to: To<[timespec; 2]>) =>
        time::get(&fd.expect::<TimerFile>(EINVAL)?.timer, to),

    // The machine and its user.
    getrandom(to: Target, _flags: Of<RandomFlags>) => to.fill(&devices::random_bytes(t, to.len())),
    uname(to: To<[[u8; 65]; 6]>) => to.write(&system::names(t)),
    sysinfo(to: To<SystemInfo>) => to.write(&system::info()),
    getrusage(kind: Of<UsageOf>, to: To<rusage>) => time::usage(t, kind, to),
    times(to: To<[u64; 4]>) => system::ticks(to),
    getcpu(processor: To<u32>, node: To<u32>) =>
        processor.write_optional(&(t.id as u32 % PROCESSORS)).and(node.write_optional(&0)),
    getuid() => Ok(users::own(t).of(User).real.into()),
    geteuid() => Ok(users::own(t).of(User).effective.into()),
    getresuid(a: To<u32>, b: To<u32>, c: To<u32>) => users::get_three(t, User, [a, b, c]),
    setuid(id: u32) => users::own(t).set_one(User, id),
    setreuid(a: u32, b: u32) => users::own(t).set_two(User, [a, b]),
    setresuid(a: u32, b: u32, c: u32) => users::own(t).set_three(User, [a, b, c]),
    setfsuid(id: u32) => users::own(t).set_for_files(User, id),
    getgid() => Ok(users::own(t).of(Group).real.into()),
    getegid() => Ok(users::own(t).of(Group).effective.into()),
    getresgid(a: To<u32>, b: To<u32>, c: To<u32>) => users::get_three(t, Group, [a, b, c]),
    setgid(id: u32) => users::own(t).set_one(Group, id),
    setregid(a: u32, b: u32) => users::own(t).set_two(Group, [a, b]),
    setresgid(a: u32, b: u32, c: u32) => users::own(t).set_three(Group, [a, b, c]),
    setfsgid(id: u32) => users::own(t).set_for_files(Group, id),
    getgroups(room: i32, to: To<u32>) => users::groups(t, room, to),
    setgroups(count: u32, from: To<u32>) => users::set_groups(t, count, from),
    capset(header: To<u32>, from: To<u32>) => users::set_capabilities(t, header, from),
    capget(header: To<u32>, to: To<u32>) => users::capabilities(t, header, to),

    // Priorities.
    getpriority(_kind: Of<PriorityOf>, _id: i32) => priorities::nice(t),
    setpriority(_kind: Of<PriorityOf>, _id: i32, nice: i32) => priorities::set_nice(t, nice),
    ioprio_set | ioprio_get(_kind: Of<IoPriorityOf>, _id: i32) => Ok(0),
    sched_getaffinity(id: i32, len: u64, to: To<u64>) => priorities::processors(t, id, len, to),
    sched_setaffinity(id: i32, _len: u64, set: In<u8>) => priorities::set_processors(t, id, set),
    sched_getscheduler(id: i32) => priorities::policy(t, id),
    sched_setscheduler(_id: i32, kind: Of<Policy>, priority: Option<In<i32>>) =>
        priorities::set_policy(t, Some(kind), priority),
    sched_getparam(id: i32, to: To<i32>) => priorities::parameter(id, to),
    sched_setparam(_id: i32, priority: Option<In<i32>>) =>
        priorities::set_policy(t, None, priority),
    sched_get_priority_min(kind: Of<Policy>) => priorities::limit(kind, 1),
    sched_get_priority_max(kind: Of<Policy>) => priorities::limit(kind, 99),
    sched_rr_get_interval(_id: i32, to: To<timespec>) =>
        to.write(&timespec { tv_sec: 0, tv_nsec: 4_000_000 }),

    // Descriptors.
    close(fd: Number) => t.process.descriptors.close(fd),
    dup(fd: Number) => descriptors::duplicate(t, fd, 0, false),
    dup2(fd: Number, new: Number) => descriptors::replace(t, fd, new, None),
    dup3(fd: Number, new: Number, flags: Of<ExecFlag>) =>
        descriptors::replace(t, fd, new, Some(flags)),
    close_range(first: u32, last: u32, flags: Of<CloseFlags>) =>
        descriptors::close_range(t, first, last, flags as u32),
    fcntl(fd: Number, command: Of<Fcntl>, argument: Word) =>
        descriptors::control(t, fd, command, argument).await,
    ioctl(fd: OpenNumber, command: Of<Ioctl>, argument: Word) =>
        descriptors::device_control(t, fd, command as u32, argument),
    read(fd: Fd, to: Target) => transfer::read(Io::new(t, &fd), to).await,
    readv(fd: Fd, to: Vector) => transfer::read(Io::new(t, &fd), to).await,
    pread64(fd: Fd, to: Target, at: Offset) =>
        transfer::read(Io::new(t, &fd).at(Some(at)), to).await,
    preadv(fd: Fd, to: Vector, at: Offset) =>
        transfer::read(Io::new(t, &fd).at(Some(at)), to).await,
    preadv2(fd: Fd, to: Vector, at: i64, _high: Word, flags: Of<TransferFlags>) =>
        transfer::read(transfer::with_flags(t, &fd, at, flags)?, to).await,
    write(fd: Fd, from: Source) => transfer::write(Io::new(t, &fd), from).await,
    writev(fd: Fd, from: Vector) => transfer::write(Io::new(t, &fd), from).await,
    pwrite64(fd: Fd, from: Source, at: Offset) =>
        transfer::write(Io::new(t, &fd).at(Some(at)), from).await,
    pwritev(fd: Fd, from: Vector, at: Offset) =>
        transfer::write(Io::new(t, &fd).at(Some(at)), from).await,
    pwritev2(fd: Fd, from: Vector, at: i64, _high: Word, flags: Of<TransferFlags>) =>
        transfer::write(transfer::with_flags(t, &fd, at, flags)?, from).await,

    // Readiness.
    pipe(to: To<[i32; 2]>) => to.write(&pipes::open(t, 0)?),
    pipe2(to: To<[i32; 2]>, flags: Of<PipeFlags>) => to.write(&pipes::open(t, flags)?),
    eventfd2(count: u32, flags: Of<CounterFlags>) => {
        let counter = Counter::new(count, flags & libc::EFD_SEMAPHORE != 0);
        t.process.descriptors.open(counter, flags & !libc::EFD_SEMAPHORE | O_RDWR)
    },
    poll(first: To<pollfd>, count: u64, limit: Millis) => poll::poll(t, first, count, limit).await,
    ppoll(first: To<pollfd>, count: u64, limit: To<timespec>, mask: Option<In<u64>>) => {
        signals::mask_during_call(t, mask);
        poll::timed(limit, async |limit| poll::poll(t, first, count, limit).await).await
    },
    select(count: i32, a: To<u8>, b: To<u8>, c: To<u8>, limit: To<timeval>) =>
        poll::timed(limit, async |limit| poll::select(t, count, [a, b, c], limit).await).await,
    pselect6(
        count: i32, a: To<u8>, b: To<u8>, c: To<u8>, limit: To<timespec>, mask_at: Option<In<u64>>
    ) => {
        signals::mask_during_call(t, t.process.memory.read_optional(mask_at.unwrap_or(0))?);
        poll::timed(limit, async |limit| poll::select(t, count, [a, b, c], limit).await).await
    },
    epoll_create(_size: i32) => t.process.descriptors.open(Epoll::default(), O_RDWR),
    epoll_create1(flags: Of<ExecFlag>) =>
        t.process.descriptors.open(Epoll::default(), flags | O_RDWR),
    epoll_ctl(fd: Fd, command: Of<EpollOperation>, target: Number, event: To<epoll_event>) => {
        let event = if command == libc::EPOLL_CTL_DEL { Plain::zeroed() } else { event.read()? };
        EpollEvents::check(event.events)?;
        epoll::control(t, fd, command, target, event)
    },
    epoll_wait(fd: Fd, to: To<epoll_event>, most: i32, limit: Millis) =>
        epoll::wait(t, fd.expect(EINVAL)?, to, most, limit).await,
    epoll_pwait2(
        fd: Fd, to: To<epoll_event>, most: i32, limit: Option<Span>, mask: Option<In<u64>>
    ) => {
        signals::mask_during_call(t, mask);
        epoll::wait(t, fd.expect(EINVAL)?, to, most, limit).await
    },
    epoll_pwait(fd: Fd, to: To<epoll_event>, most: i32, limit: Millis, mask: Option<In<u64>>) => {
        signals::mask_during_call(t, mask);
        epoll::wait(t, fd.expect(EINVAL)?, to, most, limit).await
    },

    // Sockets.
    socket(family: Of<Family>, kind: Of<SocketKind>, protocol: i32) =>
        sockets::create(t, family, kind, protocol),
    socketpair(family: Of<Family>, kind: Of<SocketKind>, protocol: i32, to: To<[i32; 2]>) =>
        to.write(&sockets::pair(t, family, kind, protocol)?),
    bind(fd: Fd, name: Name) => sockets::of(&fd)?.protocol.bind(t, &name).await.map(|()| 0),
    listen(fd: Fd, backlog: u32) => sockets::listen(t, sockets::of(&fd)?, backlog),
    accept(fd: Fd, from: Room) => sockets::accept(t, &fd, from, 0).await,
    accept4(fd: Fd, from: Room, flags: Of<DescriptorFlags>) =>
        sockets::accept(t, &fd, from, flags).await,
    connect(fd: Fd, to: Name) => sockets::connect(t, &fd, &to).await,
    shutdown(fd: Fd, kind: Of<Shutdown>) => sockets::shutdown(sockets::of(&fd)?, kind),
    getsockname(fd: Fd, to: Room) => to.address(&sockets::of(&fd)?.protocol.address(false)?),
    getpeername(fd: Fd, to: Room) => to.address(&sockets::of(&fd)?.protocol.address(true)?),
    getsockopt(fd: Fd, level: i32, name: u32, to: Room) => {
        let socket = sockets::of(&fd)?;
        to.value(&options::get(socket, option_names::check(socket, level, name)?))
    },
    setsockopt(fd: Fd, level: i32, name: u32, value: Bytes) => {
        let socket = sockets::of(&fd)?;
        options::set(t, socket, option_names::check(socket, level, name)?, value)
    },
    recvfrom(fd: Fd, to: Target, flags: Of<ReceiveFlags>, from: Room) =>
        messages::receive_from(t, &fd, to, flags, from).await,
    recvmsg(fd: Fd, at: To<MessageHeader>, flags: Of<ReceiveFlags>) =>
        messages::receive_message(t, &fd, at, flags).await,
    recvmmsg(
        fd: Fd, first: To<BatchEntry>, count: u32, flags: Of<ReceiveFlags>, limit: Option<Span>
    ) => {
        let one = async |at: Ptr<'_, _>, flags| messages::receive_message(t, &fd, at, flags).await;
        messages::many((first, count), flags, limit, one).await
    },
    sendto(fd: Fd, from: Source, flags: Of<SendFlags>, to: Option<Name>) =>
        messages::send(t, &fd, from, flags, (to, Control::of(t))).await,
    sendmsg(fd: Fd, at: To<MessageHeader>, flags: Of<SendFlags>) =>
        messages::send_message(t, &fd, at, flags).await,
    sendmmsg(fd: Fd, first: To<BatchEntry>, count: u32, flags: Of<SendFlags>) => {
        let one = async |at: Ptr<'_, _>, flags| messages::send_message(t, &fd, at, flags).await;
        messages::many((first, count), flags, None, one).await
    },

    // Files.
    open(at: Path, flags: Of<OpenFlags>, mode: Mode) => files::open(t, at, flags, mode).await,
    creat(at: Path, mode: Mode) => files::open(t, at, O_CREAT | O_WRONLY | O_TRUNC, mode).await,
    openat(at: PathAt, flags: Of<OpenFlags>, mode: Mode) => files::open(t, at, flags, mode).await,
    memfd_create(name: Text, flags: Of<MemoryFileFlags>) =>
        files::open_unnamed(t, &name, flags as u32),
    umask(mask: Mode) => files::set_mask(t, mask),
    lseek(fd: Fd, distance: i64, kind: Of<Whence>) => fd.file.seek(distance, kind),
    fsync | fdatasync(fd: Fd) => fd.file.sync(None).await,
    sync() => files::sync_all().await,
    syncfs(_fd: Fd) => files::sync_all().await,
    truncate(at: Path, len: Offset) => files::truncate_path(t, &at, len).await,
    ftruncate(fd: Fd, len: Offset) => contents::truncate(&fd, len).await,
    fallocate(fd: Fd, _flags: Of<AllocateMode>, at: Offset, len: Offset) =>
        contents::allocate(&fd, at, len).await,
    fadvise64(fd: Fd, _at: i64, _len: Offset, _advice: Of<FileAdvice>) => contents::advise(&fd),
    readahead(fd: Fd, _at: i64, _len: u64) => contents::advise(&fd),
    sync_file_range(fd: Fd, _at: Offset, _len: Offset, _flags: Of<WriteBackFlags>) =>
        contents::advise(&fd),
    flock(fd: Fd, command: Of<LockOperation>) => locks::whole_file(t, &fd, command).await,
    sendfile(to: Fd, from: Fd, at: To<u64>, len: Offset) =>
        copies::send_file(t, (&from, at), &to, len).await,
    splice(from: Fd, from_at: To<u64>, to: Fd, to_at: To<u64>, len: u64, flags: Of<SpliceFlags>) =>
        copies::splice(t, [(&from, from_at), (&to, to_at)], len, flags).await,
    copy_file_range(
        from: Fd, from_at: To<u64>, to: Fd, to_at: To<u64>, len: u64, _flags: Of<NoFlags>
    ) => copies::copy_range(t, [(&from, from_at), (&to, to_at)], len).await,

    // The status of files.
    stat(file: ByPath, to: To<stat>) => status::status(t, file, to).await,
    lstat(file: ByLink, to: To<stat>) => status::status(t, file, to).await,
    fstat(file: ByFd, to: To<stat>) => status::status(t, file, to).await,
    newfstatat(at: PathAt, to: To<stat>, flags: Of<StatusFlags>) =>
        status::status(t, Subject::Path(at, flags), to).await,
    statx(at: PathAt, flags: Of<StatusFlags>, _wanted: Word, to: To<statx>) =>
        status::extended(t, Subject::Path(at, flags), to).await,
    statfs(file: ByPath, to: To<statfs>) => status::space(t, file, to).await,
    fstatfs(file: ByFd, to: To<statfs>) => status::space(t, file, to).await,
    access(file: ByPath, rights: Of<Rights>) => status::access(t, file, rights).await,
    faccessat(at: PathAt, rights: Of<Rights>) =>
        status::access(t, Subject::Path(at, 0), rights).await,
    faccessat2(at: PathAt, rights: Of<Rights>, flags: Of<AccessFlags>) =>
        status::access(t, Subject::Path(at, flags), rights).await,
    readlink(at: Path, to: Target) => contents::read_link(t, at, to).await,
    readlinkat(at: PathAt, to: Target) => contents::read_link(t, at, to).await,
    chmod(file: ByPath, mode: Mode) => attributes::set_mode(t, file, mode).await,
    fchmod(file: ByFd, mode: Mode) => attributes::set_mode(t, file, mode).await,
    fchmodat(at: PathAt, mode: Mode) => attributes::set_mode(t, Subject::Path(at, 0), mode).await,
    chown(file: ByPath, user: u32, group: u32) => attributes::set_owner(t, file, user, group).await,
    lchown(file: ByLink, user: u32, group: u32) =>
        attributes::set_owner(t, file, user, group).await,
    fchown(file: ByFd, user: u32, group: u32) => attributes::set_owner(t, file, user, group).await,
    fchownat(at: PathAt, user: u32, group: u32, flags: Of<PathFlags>) =>
        attributes::set_owner(t, Subject::Path(at, flags), user, group).await,
    utime(file: ByPath, seconds: Option<In<[i64; 2]>>) => {
        let times = seconds.map(|both| both.map(|tv_sec| timespec { tv_sec, tv_nsec: 0 }));
        attributes::set_times(t, file, times).await
    },
    utimes(file: ByPath, times: Option<In<[timeval; 2]>>) =>
        attributes::set_times(t, file, times).await,
    futimesat(fd: Number, path: Option<Text>, times: Option<In<[timeval; 2]>>) =>
        attributes::set_times(t, contents::subject(t, fd, path, 0)?, times).await,
    utimensat(
        fd: Number, path: Option<Text>, times: Option<In<[timespec; 2]>>, flags: Of<PathFlags>
    ) => attributes::set_times(t, contents::subject(t, fd, path, flags)?, times).await,
    setxattr(file: ByPath, name: Text, value: Bytes, flags: Of<AttributeFlags>) =>
        attributes::set_extended(t, file, name, value, flags).await,
    lsetxattr(file: ByLink, name: Text, value: Bytes, flags: Of<AttributeFlags>) =>
        attributes::set_extended(t, file, name, value, flags).await,
    fsetxattr(file: ByFd, name: Text, value: Bytes, flags: Of<AttributeFlags>) =>
        attributes::set_extended(t, file, name, value, flags).await,
    getxattr(file: ByPath, name: Text, to: Target) =>
        contents::whole(to, &attributes::get_extended(t, file, name).await?),
    lgetxattr(file: ByLink, name: Text, to: Target) =>
        contents::whole(to, &attributes::get_extended(t, file, name).await?),
    fgetxattr(file: ByFd, name: Text, to: Target) =>
        contents::whole(to, &attributes::get_extended(t, file, name).await?),
    listxattr(file: ByPath, to: Target) =>
        contents::whole(to, &attributes::list_extended(t, file).await?),
    llistxattr(file: ByLink, to: Target) =>
        contents::whole(to, &attributes::list_extended(t, file).await?),
    flistxattr(file: ByFd, to: Target) =>
        contents::whole(to, &attributes::list_extended(t, file).await?),
    removexattr(file: ByPath, name: Text) => attributes::remove_extended(t, file, name).await,
    lremovexattr(file: ByLink, name: Text) => attributes::remove_extended(t, file, name).await,
    fremovexattr(file: ByFd, name: Text) => attributes::remove_extended(t, file, name).await,

    // Folders and names.
    inotify_init() => t.process.descriptors.open(Inotify::new(), 0),
    inotify_init1(flags: Of<DescriptorFlags>) => t.process.descriptors.open(Inotify::new(), flags),
    inotify_add_watch(fd: Fd, at: Path, flags: Of<WatchFlags>) =>
        fd.expect::<Inotify>(EINVAL)?.add_watch(t, at, flags as u32).await,
    inotify_rm_watch(fd: Fd, watch: i32) => fd.expect::<Inotify>(EINVAL)?.remove_watch(watch),
    getdents64(fd: Fd, to: Target) =>
        to.fill(&folders::entries(t, fd.expect(libc::ENOTDIR)?, to.len()).await?),
    getcwd(to: Target) => contents::working_folder(t, to),
    chdir(at: Path) => folders::change(t, &at).await,
    chroot(at: Path) => folders::change_root(t, &at),
    fchdir(fd: Fd) => folders::change_to_open(t, &fd),
    mkdir(at: Path, mode: Mode) => names::create_folder(t, at.itself(), mode).await,
    mkdirat(at: PathAt, mode: Mode) => names::create_folder(t, at.itself(), mode).await,
    mknod(at: Path, mode: Mode) => names::create_node(t, at.itself(), mode).await,
    mknodat(at: PathAt, mode: Mode) => names::create_node(t, at.itself(), mode).await,
    symlink(target: Text, at: Path) => names::create_link(t, target, at.itself()).await,
    symlinkat(target: Text, at: PathAt) => names::create_link(t, target, at.itself()).await,
    rename(from: Path, to: Path) => names::rename(t, [from, to].map(At::itself), 0).await,
    renameat(from: PathAt, to: PathAt) => names::rename(t, [from, to].map(At::itself), 0).await,
    renameat2(from: PathAt, to: PathAt, flags: Of<RenameFlags>) =>
        names::rename(t, [from, to].map(At::itself), flags).await,
    rmdir(at: Path) => names::remove(t, at.itself(), libc::AT_REMOVEDIR).await,
    unlink(at: Path) => names::remove(t, at.itself(), 0).await,
    unlinkat(at: PathAt, flags: Of<UnlinkFlags>) => names::remove(t, at.itself(), flags).await,
    link(from: Path, to: Path) => names::link(t, [from, to].map(At::itself), 0).await,
    linkat(from: PathAt, to: PathAt, flags: Of<LinkFlags>) =>
        names::link(t, [from, to].map(At::itself), flags).await,
}

/// Answers the call `number`.
pub(super) async fn answer(t: &Thread, number: u64, words: [u64; 6]) -> Result {
    match Sysno::new(number as usize) {
        Some(call) => known(t, call, &words).await,
        None if number == function::OBSERVE => {
            let json = t.process.memory.bytes(words[1], words[2] as usize)?;
            function::observed(t.process.is_function, words[0], &json)
        }
        None => probes::answer(number),
    }
}

pub(crate) fn name(number: u64) -> String {
    Sysno::new(number as usize)
        .map_or_else(|| format!("number {number}"), |call| call.name().to_owned())
}

/// The call at which `t` has stopped, with its arguments.
pub(crate) fn current(t: &Thread) -> String {
    let (number, words) = t.context.borrow().call();
    format!("{}({})", name(number), shown(t, number, &words, None))
}

/// The line that [`Program::print_calls`](crate::Program::print_calls) prints for a call.
pub(super) fn line(t: &Thread, number: u64, words: [u64; 6], answer: &Result) -> String {
    let is_address = [Sysno::mmap, Sysno::mremap, Sysno::brk, Sysno::shmat].map(|call| call as u64);
    let failed = |error: &i32| format!("-1 {}", syscalls::Errno::new(*error).name().unwrap_or("?"));
    let result = match answer {
        Ok(address) if is_address.contains(&number) => format!("{address:#x}"),
        Ok(result) => result.cast_signed().to_string(),
        Err(Error::Errno(error)) => failed(error),
        Err(Error::Withheld(error, feature)) => {
            format!("{} ({feature} is not simulated)", failed(error))
        }
        Err(Error::Unsupported(_)) => "?".to_owned(),
    };
    let arguments = shown(t, number, &words, answer.as_ref().ok().copied());
    format!("[{}] {}({arguments}) = {result}", t.id, name(number))
}
