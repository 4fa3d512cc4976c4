//! Each flag, command and advice of each call, with its [`Class`].

use libc::*;
use linux_raw_sys::general::{
    __O_SYNC, __O_TMPFILE, F_GET_RW_HINT, F_GETOWN_EX, F_GETSIG, F_SET_RW_HINT, F_SETOWN_EX,
    F_SETSIG, O_LARGEFILE, PROT_SEM, SA_EXPOSE_TAGBITS, SA_RESTORER, SA_UNSUPPORTED,
};
use linux_raw_sys::ioctl::{FIGETBSZ, FS_IOC_FIEMAP, FS_IOC_FSGETXATTR, RNDGETENTCNT, SIOCATMARK};

use super::vocabulary::Class::{self, Hint, Missing, Refused, Simulated, Withheld};
use super::vocabulary::{FLAGS, ONE_OF, Vocabulary, vocabularies};

const PERMISSIONS: u32 = 0o777;
const HUGE_PAGE_SIZE: u32 = 0x3f << MAP_HUGE_SHIFT;
pub(super) const SOCKET_KIND: i32 = 0xf;
const SOCK_PACKET: u32 = 10;
const SA_INTERRUPT: u32 = 0x2000_0000;
const IOPRIO_WHO_PROCESS: u32 = 1;
pub(super) const ARCH_SET_FS: i32 = 0x1002;
const ARCH_SET_GS: u32 = 0x1001;
const ARCH_GET_FS: u32 = 0x1003;
const ARCH_GET_GS: u32 = 0x1004;

vocabularies! {
    NoFlags(FLAGS, Refused(EINVAL)) {}

    // Memory.
    Protection(FLAGS, Refused(EINVAL)) {
        Simulated => PROT_READ PROT_WRITE PROT_EXEC;
        Hint => PROT_SEM;
        Withheld(EINVAL) => PROT_GROWSDOWN;
    }
    MapFlags(FLAGS, Missing) {
        Simulated => MAP_SHARED MAP_PRIVATE MAP_FIXED MAP_FIXED_NOREPLACE MAP_ANONYMOUS MAP_32BIT;
        Hint => MAP_NORESERVE MAP_POPULATE MAP_NONBLOCK MAP_STACK MAP_LOCKED MAP_DENYWRITE
            MAP_EXECUTABLE HUGE_PAGE_SIZE;
        Refused(EOPNOTSUPP) => MAP_SYNC;
        Refused(ENOMEM) => MAP_HUGETLB;
        Refused(EINVAL) => MAP_DROPPABLE;
        Missing => MAP_GROWSDOWN;
    }
    RemapFlags(FLAGS, Refused(EINVAL)) {
        Simulated => MREMAP_MAYMOVE MREMAP_FIXED;
        Withheld(EINVAL) => MREMAP_DONTUNMAP;
    }
    MapSyncFlags(FLAGS, Refused(EINVAL)) { Simulated => MS_SYNC MS_ASYNC; Hint => MS_INVALIDATE; }
    MemoryAdvice(ONE_OF, Refused(EINVAL)) {
        Simulated => MADV_DONTNEED MADV_DONTNEED_LOCKED MADV_FREE MADV_DONTFORK MADV_DOFORK
            MADV_WIPEONFORK MADV_KEEPONFORK;
        Hint => MADV_NORMAL MADV_RANDOM MADV_SEQUENTIAL MADV_WILLNEED MADV_MERGEABLE
            MADV_UNMERGEABLE MADV_HUGEPAGE MADV_NOHUGEPAGE MADV_DONTDUMP MADV_DODUMP MADV_COLD
            MADV_PAGEOUT MADV_POPULATE_READ MADV_POPULATE_WRITE;
        Refused(EPERM) => MADV_HWPOISON MADV_SOFT_OFFLINE;
        Withheld(EOPNOTSUPP) => MADV_REMOVE;
    }
    LockAllFlags(FLAGS, Refused(EINVAL)) { Hint => MCL_CURRENT MCL_FUTURE MCL_ONFAULT; }

    // Threads and processes.
    CloneFlags(FLAGS, Missing) {
        Simulated => CSIGNAL CLONE_VM CLONE_FS CLONE_FILES CLONE_SIGHAND CLONE_THREAD CLONE_SYSVSEM
            CLONE_VFORK CLONE_SETTLS CLONE_PARENT_SETTID CLONE_CHILD_SETTID CLONE_CHILD_CLEARTID;
        Hint => CLONE_UNTRACED CLONE_PTRACE CLONE_DETACHED CLONE_IO;
        Refused(EPERM) => CLONE_NEWNS CLONE_NEWCGROUP CLONE_NEWUTS CLONE_NEWIPC CLONE_NEWPID
            CLONE_NEWNET;
        Withheld(EPERM) => CLONE_NEWUSER;
        Withheld(EINVAL) => CLONE_PIDFD;
        Missing => CLONE_PARENT;
    }
    WaitOptions(FLAGS, Refused(EINVAL)) {
        Simulated => WNOHANG WUNTRACED WCONTINUED __WALL __WCLONE;
        Missing => __WNOTHREAD;
    }
    WaitIdOptions(FLAGS, Refused(EINVAL)) {
        Simulated => WNOHANG WSTOPPED WCONTINUED WEXITED WNOWAIT __WALL __WCLONE;
        Missing => __WNOTHREAD;
    }
    IdKind(ONE_OF, Refused(EINVAL)) {
        Simulated => P_ALL P_PID P_PGID;
        Withheld(EINVAL) => P_PIDFD;
    }
    ArchCommand(ONE_OF, Refused(EINVAL)) {
        Simulated => ARCH_SET_FS ARCH_GET_FS;
        Missing => ARCH_SET_GS ARCH_GET_GS;
    }
    Prctl(ONE_OF, Withheld(EINVAL)) {
        Simulated => PR_SET_NAME PR_GET_NAME PR_SET_PDEATHSIG PR_GET_PDEATHSIG PR_CAPBSET_READ
            PR_GET_SECCOMP PR_SET_CHILD_SUBREAPER PR_GET_CHILD_SUBREAPER PR_CAPBSET_DROP
            PR_SET_NO_NEW_PRIVS PR_GET_NO_NEW_PRIVS PR_SET_KEEPCAPS PR_GET_KEEPCAPS
            PR_SET_SECUREBITS PR_GET_SECUREBITS PR_CAP_AMBIENT;
        Hint => PR_SET_DUMPABLE PR_GET_DUMPABLE PR_SET_TIMERSLACK PR_GET_TIMERSLACK
            PR_SET_THP_DISABLE PR_GET_THP_DISABLE;
        Refused(EINVAL) => PR_SET_VMA PR_SET_PTRACER;
        Withheld(EINVAL) => PR_SET_SECCOMP;
    }
    FutexOperation(FUTEX_CMD_MASK, Refused(ENOSYS)) {
        Simulated => FUTEX_WAIT FUTEX_WAKE FUTEX_WAIT_BITSET FUTEX_WAKE_BITSET FUTEX_REQUEUE
            FUTEX_CMP_REQUEUE FUTEX_WAKE_OP FUTEX_PRIVATE_FLAG FUTEX_CLOCK_REALTIME;
        Withheld(ENOSYS) => FUTEX_LOCK_PI FUTEX_LOCK_PI2 FUTEX_UNLOCK_PI FUTEX_TRYLOCK_PI
            FUTEX_WAIT_REQUEUE_PI FUTEX_CMP_REQUEUE_PI;
    }
    Resource(ONE_OF, Refused(EINVAL)) {
        Simulated => RLIMIT_NOFILE RLIMIT_FSIZE RLIMIT_NPROC RLIMIT_AS RLIMIT_DATA RLIMIT_STACK;
        Hint => RLIMIT_CPU RLIMIT_CORE RLIMIT_RSS RLIMIT_MEMLOCK RLIMIT_LOCKS RLIMIT_SIGPENDING
            RLIMIT_MSGQUEUE RLIMIT_NICE RLIMIT_RTPRIO RLIMIT_RTTIME;
    }
    /// Addresses are never random.
    Persona(FLAGS, Missing) { Hint => ADDR_NO_RANDOMIZE; }
    /// One thread runs at a time, so each barrier holds.
    Barrier(ONE_OF, Refused(EINVAL)) {
        Simulated => MEMBARRIER_CMD_QUERY;
        Hint => MEMBARRIER_CMD_GLOBAL MEMBARRIER_CMD_GLOBAL_EXPEDITED
            MEMBARRIER_CMD_REGISTER_GLOBAL_EXPEDITED MEMBARRIER_CMD_PRIVATE_EXPEDITED
            MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED MEMBARRIER_CMD_PRIVATE_EXPEDITED_SYNC_CORE
            MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED_SYNC_CORE;
    }
    UsageOf(ONE_OF, Refused(EINVAL)) { Simulated => RUSAGE_SELF RUSAGE_CHILDREN RUSAGE_THREAD; }
    PriorityOf(ONE_OF, Refused(EINVAL)) { Hint => PRIO_PROCESS PRIO_PGRP PRIO_USER; }
    IoPriorityOf(ONE_OF, Withheld(EINVAL)) { Hint => IOPRIO_WHO_PROCESS; }
    Policy(!SCHED_RESET_ON_FORK, Refused(EINVAL)) {
        Hint => SCHED_OTHER SCHED_BATCH SCHED_IDLE SCHED_FIFO SCHED_RR SCHED_RESET_ON_FORK;
    }
    RandomFlags(FLAGS, Refused(EINVAL)) { Hint => GRND_NONBLOCK GRND_RANDOM GRND_INSECURE; }

    // System V.
    SegmentFlags(FLAGS, Missing) {
        Simulated => PERMISSIONS IPC_CREAT IPC_EXCL;
        Hint => SHM_NORESERVE HUGE_PAGE_SIZE;
        Refused(EPERM) => SHM_HUGETLB;
    }
    AttachFlags(FLAGS, Missing) {
        Simulated => SHM_RDONLY SHM_RND SHM_REMAP SHM_EXEC;
        Hint => PERMISSIONS;
    }
    SegmentCommand(ONE_OF, Missing) {
        Simulated => IPC_RMID IPC_SET IPC_STAT;
        Hint => SHM_LOCK SHM_UNLOCK;
        Missing => IPC_INFO;
    }
    SetFlags(FLAGS, Missing) { Simulated => PERMISSIONS IPC_CREAT IPC_EXCL; }
    SetCommand(ONE_OF, Missing) {
        Simulated => IPC_RMID IPC_SET IPC_STAT GETVAL GETPID GETNCNT GETZCNT GETALL SETVAL SETALL;
        Missing => IPC_INFO SEM_INFO SEM_STAT;
    }

    // Signals and time.
    ActionFlags(FLAGS, Missing) {
        Simulated => SA_NOCLDSTOP SA_NOCLDWAIT SA_SIGINFO SA_RESTORER SA_ONSTACK SA_RESTART
            SA_NODEFER SA_RESETHAND;
        Hint => SA_INTERRUPT SA_EXPOSE_TAGBITS SA_UNSUPPORTED;
    }
    ClockId(ONE_OF, Refused(EINVAL)) {
        Simulated => CLOCK_REALTIME CLOCK_MONOTONIC CLOCK_PROCESS_CPUTIME_ID CLOCK_THREAD_CPUTIME_ID
            CLOCK_MONOTONIC_RAW CLOCK_REALTIME_COARSE CLOCK_MONOTONIC_COARSE CLOCK_BOOTTIME
            CLOCK_REALTIME_ALARM CLOCK_BOOTTIME_ALARM CLOCK_TAI;
    }
    IntervalTimer(ONE_OF, Refused(EINVAL)) { Simulated => ITIMER_REAL ITIMER_VIRTUAL ITIMER_PROF; }
    TimerFlags(FLAGS, Refused(EINVAL)) {
        Simulated => TIMER_ABSTIME;
        Withheld(EINVAL) => TFD_TIMER_CANCEL_ON_SET;
    }

    // Descriptors.
    ExecFlag(FLAGS, Refused(EINVAL)) { Simulated => O_CLOEXEC; }
    DescriptorFlags(FLAGS, Refused(EINVAL)) { Simulated => O_CLOEXEC O_NONBLOCK; }
    PipeFlags(FLAGS, Refused(EINVAL)) {
        Simulated => O_CLOEXEC O_NONBLOCK;
        Withheld(EINVAL) => O_DIRECT;
    }
    CounterFlags(FLAGS, Refused(EINVAL)) { Simulated => EFD_CLOEXEC EFD_NONBLOCK EFD_SEMAPHORE; }
    CloseFlags(FLAGS, Refused(EINVAL)) { Simulated => CLOSE_RANGE_CLOEXEC CLOSE_RANGE_UNSHARE; }
    Fcntl(ONE_OF, Refused(EINVAL)) {
        Simulated => F_DUPFD F_DUPFD_CLOEXEC F_GETFD F_SETFD F_GETFL F_SETFL F_GETOWN F_SETOWN
            F_GETPIPE_SZ F_SETPIPE_SZ F_GETLK F_SETLK F_SETLKW F_OFD_GETLK F_OFD_SETLK F_OFD_SETLKW;
        Hint => F_SET_RW_HINT;
        Withheld(EINVAL) => F_NOTIFY F_SETLEASE F_GETLEASE F_ADD_SEALS F_GET_SEALS F_GET_RW_HINT;
        Missing => F_SETSIG F_GETSIG F_SETOWN_EX F_GETOWN_EX;
    }
    /// No file is a terminal or a block device, so their requests fail.
    Ioctl(ONE_OF, Refused(ENOTTY)) {
        Simulated => FIONBIO FIOASYNC FIONREAD FIOCLEX FIONCLEX SIOCGIFCONF SIOCGIFNAME SIOCGIFINDEX
            SIOCGIFFLAGS SIOCGIFADDR SIOCGIFDSTADDR SIOCGIFBRDADDR SIOCGIFNETMASK SIOCGIFMTU
            SIOCGIFHWADDR SIOCGIFMETRIC SIOCGIFTXQLEN SIOCGIFMAP TCGETS TCSETS TCSETSW TCSETSF
            TIOCGWINSZ TIOCSWINSZ TIOCGPGRP TIOCSPGRP;
        Refused(EOPNOTSUPP) => FICLONE FICLONERANGE SIOCETHTOOL;
        Withheld(ENOTTY) => TIOCOUTQ SIOCOUTQNSD SIOCATMARK FIOQSIZE FIGETBSZ FS_IOC_GETFLAGS
            FS_IOC_SETFLAGS FS_IOC_GETVERSION FS_IOC_FIEMAP FS_IOC_FSGETXATTR RNDGETENTCNT;
    }
    TransferFlags(FLAGS, Refused(EOPNOTSUPP)) {
        Simulated => RWF_APPEND RWF_DSYNC RWF_SYNC RWF_NOWAIT;
        Hint => RWF_HIPRI;
    }
    SpliceFlags(FLAGS, Refused(EINVAL)) {
        Simulated => SPLICE_F_NONBLOCK;
        Hint => SPLICE_F_MOVE SPLICE_F_MORE SPLICE_F_GIFT;
    }
    EpollOperation(ONE_OF, Refused(EINVAL)) {
        Simulated => EPOLL_CTL_ADD EPOLL_CTL_MOD EPOLL_CTL_DEL;
    }
    /// No file has urgent data. With `EPOLLEXCLUSIVE`, Linux too may wake all who wait.
    EpollEvents(FLAGS, Missing) {
        Simulated => EPOLLIN EPOLLOUT EPOLLRDNORM EPOLLWRNORM EPOLLERR EPOLLHUP EPOLLRDHUP EPOLLET
            EPOLLONESHOT;
        Hint => EPOLLPRI EPOLLRDBAND EPOLLWRBAND EPOLLMSG POLLNVAL EPOLLWAKEUP EPOLLEXCLUSIVE;
    }

    // Sockets.
    Family(ONE_OF, Refused(EAFNOSUPPORT)) {
        Simulated => AF_INET AF_INET6 AF_UNIX AF_NETLINK;
        Refused(EPERM) => AF_PACKET;
        Withheld(EAFNOSUPPORT) => AF_ALG AF_VSOCK;
    }
    SocketKind(SOCKET_KIND, Refused(EINVAL)) {
        Simulated => SOCK_STREAM SOCK_DGRAM SOCK_SEQPACKET SOCK_RAW SOCK_CLOEXEC SOCK_NONBLOCK;
        Refused(ESOCKTNOSUPPORT) => SOCK_RDM SOCK_DCCP SOCK_PACKET;
    }
    Shutdown(ONE_OF, Refused(EINVAL)) { Simulated => SHUT_RD SHUT_WR SHUT_RDWR; }
    SendFlags(FLAGS, Missing) {
        Simulated => MSG_DONTWAIT MSG_NOSIGNAL;
        Hint => MSG_MORE MSG_EOR MSG_CONFIRM MSG_DONTROUTE MSG_ZEROCOPY MSG_WAITALL
            MSG_CMSG_CLOEXEC;
        Withheld(EOPNOTSUPP) => MSG_OOB MSG_FASTOPEN;
    }
    /// There is never urgent data, and never a queued error.
    ReceiveFlags(FLAGS, Missing) {
        Simulated => MSG_DONTWAIT MSG_PEEK MSG_TRUNC MSG_WAITALL MSG_WAITFORONE MSG_CMSG_CLOEXEC;
        Hint => MSG_NOSIGNAL MSG_CTRUNC;
        Refused(EINVAL) => MSG_OOB;
        Refused(EAGAIN) => MSG_ERRQUEUE;
    }

    // Files.
    OpenFlags(FLAGS, Missing) {
        Simulated => O_WRONLY O_RDWR O_CREAT O_EXCL O_TRUNC O_APPEND O_NONBLOCK O_DSYNC __O_SYNC
            O_DIRECT O_DIRECTORY O_NOFOLLOW O_CLOEXEC O_PATH O_ASYNC;
        Hint => O_NOCTTY O_LARGEFILE O_NOATIME;
        Withheld(EOPNOTSUPP) => __O_TMPFILE;
    }
    MemoryFileFlags(FLAGS, Refused(EINVAL)) { Simulated => MFD_CLOEXEC; Hint => MFD_ALLOW_SEALING; }
    Whence(ONE_OF, Refused(EINVAL)) { Simulated => SEEK_SET SEEK_CUR SEEK_END SEEK_DATA SEEK_HOLE; }
    AllocateMode(FLAGS, Refused(EOPNOTSUPP)) {
        Withheld(EOPNOTSUPP) => FALLOC_FL_KEEP_SIZE FALLOC_FL_PUNCH_HOLE FALLOC_FL_ZERO_RANGE
            FALLOC_FL_COLLAPSE_RANGE FALLOC_FL_INSERT_RANGE;
    }
    FileAdvice(ONE_OF, Refused(EINVAL)) {
        Hint => POSIX_FADV_NORMAL POSIX_FADV_RANDOM POSIX_FADV_SEQUENTIAL POSIX_FADV_WILLNEED
            POSIX_FADV_DONTNEED POSIX_FADV_NOREUSE;
    }
    /// None of them makes anything durable.
    WriteBackFlags(FLAGS, Refused(EINVAL)) {
        Hint => SYNC_FILE_RANGE_WAIT_BEFORE SYNC_FILE_RANGE_WRITE SYNC_FILE_RANGE_WAIT_AFTER;
    }
    LockOperation(!LOCK_NB, Refused(EINVAL)) { Simulated => LOCK_SH LOCK_EX LOCK_UN LOCK_NB; }
    Rights(FLAGS, Refused(EINVAL)) { Simulated => R_OK W_OK X_OK; }
    PathFlags(FLAGS, Refused(EINVAL)) { Simulated => AT_SYMLINK_NOFOLLOW AT_EMPTY_PATH; }
    StatusFlags(FLAGS, Refused(EINVAL)) {
        Simulated => AT_SYMLINK_NOFOLLOW AT_EMPTY_PATH;
        Hint => AT_NO_AUTOMOUNT AT_STATX_FORCE_SYNC AT_STATX_DONT_SYNC;
    }
    AccessFlags(FLAGS, Refused(EINVAL)) {
        Simulated => AT_SYMLINK_NOFOLLOW AT_EMPTY_PATH AT_EACCESS;
    }
    AttributeFlags(FLAGS, Refused(EINVAL)) { Simulated => XATTR_CREATE XATTR_REPLACE; }
    WatchFlags(FLAGS, Refused(EINVAL)) {
        Simulated => IN_ACCESS IN_MODIFY IN_ATTRIB IN_CLOSE_WRITE IN_CLOSE_NOWRITE IN_OPEN
            IN_MOVED_FROM IN_MOVED_TO IN_CREATE IN_DELETE IN_DELETE_SELF IN_MOVE_SELF IN_ONLYDIR
            IN_DONT_FOLLOW IN_EXCL_UNLINK IN_MASK_CREATE IN_MASK_ADD IN_ONESHOT;
        Hint => IN_UNMOUNT IN_Q_OVERFLOW IN_IGNORED IN_ISDIR;
    }
    UnlinkFlags(FLAGS, Refused(EINVAL)) { Simulated => AT_REMOVEDIR; }
    LinkFlags(FLAGS, Refused(EINVAL)) {
        Simulated => AT_SYMLINK_FOLLOW;
        Refused(ENOENT) => AT_EMPTY_PATH;
    }
    RenameFlags(FLAGS, Refused(EINVAL)) {
        Simulated => RENAME_NOREPLACE;
        Withheld(EINVAL) => RENAME_EXCHANGE RENAME_WHITEOUT;
    }
}

/// A clock. A negative one has the processor time of some thread or process, for which that of the
/// caller's process stands.
pub(super) struct Clock;

impl Vocabulary for Clock {
    const CHOICE: u32 = ONE_OF;
    const WORDS: &[(u32, &str, Class)] = ClockId::WORDS;
    const OTHERS: Class = ClockId::OTHERS;

    fn check(value: u32) -> crate::linux::Result<i32> {
        if value.cast_signed() < 0 { Ok(CLOCK_PROCESS_CPUTIME_ID) } else { ClockId::check(value) }
    }
}
