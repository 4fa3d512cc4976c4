//! The values that pass through the memory of a guest.
//!
//! Most structures come from `linux-raw-sys`. Those that it lacks, or has with implicit padding,
//! are declared here, and `zerocopy` proves that they have none.

use linux_raw_sys::{general, net, netlink};
use zerocopy_derive::{FromBytes, IntoBytes};

/// A type of which every bit pattern is a value.
///
/// # Safety
/// It must be so, and it must have no padding.
pub(crate) unsafe trait Plain: Copy {
    fn zeroed() -> Self {
        // SAFETY: by the contract of the trait.
        unsafe { std::mem::zeroed() }
    }

    /// The value with which `bytes` begin. `None`: they are too few.
    fn from_prefix(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..size_of::<Self>())?;
        // SAFETY: there are enough bytes, and any bytes are a value.
        Some(unsafe { bytes.as_ptr().cast::<Self>().read_unaligned() })
    }

    fn bytes(&self) -> &[u8] {
        // SAFETY: without padding, all its bytes are initialized.
        unsafe { std::slice::from_raw_parts((&raw const *self).cast(), size_of::<Self>()) }
    }
}

macro_rules! plain {
    ($($type:ty),*) => {$(
        // SAFETY: integers and raw pointers, and C structures of them without padding.
        unsafe impl Plain for $type {}
    )*};
}
plain!(u8, i16, u16, i32, u32, i64, u64, libc::Elf64_Ehdr, libc::Elf64_Phdr);
plain!(general::epoll_event, general::iovec, general::pollfd, general::rusage);
plain!(general::stat, general::statfs, general::statx, general::timespec, general::timeval);
plain!(net::cmsghdr, net::ucred);
plain!(netlink::ifaddrmsg, netlink::ifinfomsg, netlink::nlmsghdr, netlink::rtmsg);
// SAFETY: an array adds no padding.
unsafe impl<T: Plain, const N: usize> Plain for [T; N] {}

macro_rules! records {
    ($($(#[$doc:meta])* pub(crate) struct $name:ident {
        $($field:ident: $type:ty),* $(,)?
    })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Default, FromBytes, IntoBytes)]
        #[repr(C)]
        pub(crate) struct $name { $(pub(crate) $field: $type),* }
        // SAFETY: the two derived traits of `zerocopy` compile only if that is so.
        unsafe impl Plain for $name {}
    )*};
}

records! {
    /// `struct flock`.
    pub(crate) struct RecordLock {
        kind: i16, whence: i16, _gap: u32, start: i64, len: i64, owner: i32, _end: u32,
    }

    /// `struct msghdr`.
    pub(crate) struct MessageHeader {
        name: u64, name_len: u32, _gap: u32, buffers: u64, buffer_count: u64,
        control: u64, control_len: u64, flags: i32, _end: u32,
    }

    /// `struct mmsghdr`.
    pub(crate) struct BatchEntry { header: MessageHeader, len: u32, _end: u32 }

    /// `struct sysinfo`.
    pub(crate) struct SystemInfo {
        uptime_s: u64, loads: [u64; 3], memory: u64, free: u64, shared_buffers_and_swap: [u64; 4],
        processes: u64, high_memory: [u64; 2], unit: u64,
    }

    /// The kernel's `struct sigaction`.
    pub(crate) struct Action { handler: u64, flags: u64, restorer: u64, mask: u64 }

    /// The start of `struct sigevent`.
    pub(crate) struct SignalEvent { value: u64, signal: i32, how: i32, thread: i32, _end: u32 }

    /// `struct ifreq`.
    pub(crate) struct InterfaceRequest { name: [u8; 16], value: [u8; 24] }

    /// `struct inotify_event`, without the name.
    pub(crate) struct FileEvent { watch: i32, mask: u32, cookie: u32, name_len: u32 }

    /// `struct sembuf`.
    pub(crate) struct Operation { number: u16, added: i16, flags: i16 }

    /// `struct ipc64_perm`.
    pub(crate) struct Permissions { key: i32, owners: [u32; 4], mode: i32, _end: [u32; 6] }

    /// `struct shmid64_ds`.
    pub(crate) struct SegmentStatus {
        permissions: Permissions, len: u64, times: [u64; 3], creator: i32, last_user: i32,
        attachments: u64, _end: [u64; 2],
    }

    /// `struct semid64_ds`.
    pub(crate) struct SetStatus {
        permissions: Permissions, times: [u64; 4], count: u64, _end: [u64; 2],
    }
}
