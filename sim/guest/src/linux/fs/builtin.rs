//! The files in `/dev`, `/etc` and `/sys` that programs expect. They are the same on every host.

use std::ffi::OsString;
use std::path::Path;

use starling_world::system;

use super::devices::Special;
use super::paths::{self, Node};
use super::proc;
use super::volume::MEMORY_FOLDER;
use crate::linux::net::{interfaces, resolver};
use crate::linux::task::machine::{PROCESSORS, USER};
use crate::linux::task::process::Process;

/// A path, and a function that makes what is there.
pub(crate) type Row = (&'static str, fn(&Process) -> Node);

const ROWS: &[Row] = &[
    ("/dev/fd", |_| link("/proc/self/fd")),
    ("/dev/full", |_| Node::Device(Special::Full)),
    ("/dev/null", |_| Node::Device(Special::Null)),
    ("/dev/random", |_| Node::Device(Special::Random)),
    ("/dev/stderr", |_| link("/proc/self/fd/2")),
    ("/dev/stdin", |_| link("/proc/self/fd/0")),
    ("/dev/stdout", |_| link("/proc/self/fd/1")),
    ("/dev/urandom", |_| Node::Device(Special::Random)),
    ("/dev/zero", |_| Node::Device(Special::Zero)),
    ("/etc/group", |_| text(format!("root:x:0:\nguest:x:{USER}:\nnogroup:x:65534:\n"))),
    ("/etc/host.conf", |_| text("multi on\n")),
    ("/etc/hostname", |process| text(format!("{}\n", process.hostname()))),
    ("/etc/hosts", |_| hosts()),
    ("/etc/localtime", |_| text(UTC)),
    ("/etc/machine-id", |process| {
        let [high, low] = [0, 1].map(|salt| paths::hash(salt, process.name.as_ref()));
        text(format!("{high:016x}{low:016x}\n"))
    }),
    ("/etc/mtab", |_| link("/proc/self/mounts")),
    ("/etc/nsswitch.conf", |_| text("hosts: files dns\npasswd: files\ngroup: files\n")),
    ("/etc/os-release", |_| text("NAME=Linux\nID=linux\nPRETTY_NAME=Linux\n")),
    ("/etc/passwd", |_| {
        text(format!(
            "root:x:0:0::/root:/bin/sh\nguest:x:{USER}:{USER}::/data:/bin/sh\n\
             nobody:x:65534:65534::/nonexistent:/bin/false\n"
        ))
    }),
    ("/etc/protocols", |_| text("ip 0 IP\nicmp 1 ICMP\ntcp 6 TCP\nudp 17 UDP\nipv6 41 IPv6\n")),
    ("/etc/resolv.conf", |_| text(format!("nameserver {}\n", resolver::ADDRESS.ip()))),
    ("/etc/services", |_| {
        text(
            "echo 7/tcp\necho 7/udp\nftp 21/tcp\nssh 22/tcp\nsmtp 25/tcp\ndomain 53/tcp\n\
             domain 53/udp\nhttp 80/tcp www\nntp 123/udp\nhttps 443/tcp\n",
        )
    }),
    ("/sys/class/net/eth0/address", |_| hardware_address(1)),
    ("/sys/class/net/lo/address", |_| hardware_address(0)),
    ("/sys/devices/system/cpu/online", processors),
    ("/sys/devices/system/cpu/possible", processors),
    ("/sys/devices/system/cpu/present", processors),
    ("/sys/kernel/mm/transparent_hugepage/enabled", |_| text("always madvise [never]\n")),
];

/// A time zone file of RFC 8536, with one type of time and no transitions. Without one, glibc
/// searches for it at each conversion of a time.
const UTC: &str = concat!(
    "TZif\0",
    "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
    "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
    "\0\0\0\x01\0\0\0\x04",
    "\0\0\0\0\0\0UTC\0"
);

/// Nothing can be created in these.
const OF_THE_KERNEL: [&str; 3] = ["/dev", "/proc", "/sys"];

pub(crate) fn text(text: impl AsRef<[u8]>) -> Node {
    Node::Text(text.as_ref().into())
}

pub(crate) fn link(target: impl AsRef<Path>) -> Node {
    Node::Link(target.as_ref().to_owned())
}

fn processors(_: &Process) -> Node {
    text(format!("0-{}\n", PROCESSORS - 1))
}

fn hardware_address(index: usize) -> Node {
    text(
        interfaces::all()[index].hardware_address.map(|byte| format!("{byte:02x}")).join(":")
            + "\n",
    )
}

fn hosts() -> Node {
    use starling_world::net::names::{Resolver, own_address, resolver};
    let mut hosts = system::hosts();
    if resolver() != Resolver::default() {
        // Lookups must reach the name server, to meet its fault.
        hosts.retain(|(ip, _)| *ip == own_address());
    }
    let lines = hosts.into_iter().map(|(ip, names)| format!("{ip} {}\n", names.join(" ")));
    text(std::iter::once("127.0.0.1 localhost\n".to_owned()).chain(lines).collect::<String>())
}

/// What `rows` have at `path`.
pub(super) fn find_in(rows: &[Row], process: &Process, path: &Path) -> Option<Node> {
    rows.iter().find(|row| path.as_os_str() == row.0).map(|row| row.1(process))
}

pub(crate) fn find(process: &Process, path: &Path) -> Option<Node> {
    find_in(ROWS, process, path).or_else(|| proc::find(process, path))
}

pub(super) fn is_folder(process: &Process, path: &Path) -> bool {
    (is_of_the_kernel(path) || path.as_os_str() == "/etc") && !names(process, path).is_empty()
}

pub(crate) fn is_of_the_kernel(path: &Path) -> bool {
    OF_THE_KERNEL.iter().any(|folder| path.starts_with(folder))
}

/// The names in `folder`, some of them more than once.
pub(crate) fn names(process: &Process, folder: &Path) -> Vec<OsString> {
    let all = ROWS.iter().map(|row| row.0).chain([MEMORY_FOLDER]).map(Path::new);
    paths::next_names(folder, all).chain(proc::names(process, folder)).collect()
}
