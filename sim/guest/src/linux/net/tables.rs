//! The tables of sockets in `/proc/net`. Queues and timers are shown as zeros.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

use super::address::Address;
use super::socket::{Protocol, Socket};
use crate::linux::fs::file::FileOps as _;
use crate::linux::task::process::Process;

/// The states of TCP that the other protocols use too.
const ESTABLISHED: u8 = 1;
const CLOSED: u8 = 7;

/// The TCP or UDP sockets of the machine with this `family` and `kind`.
pub(crate) fn inet(process: &Process, family: i32, kind: i32) -> String {
    let addresses = match family {
        libc::AF_INET => "local_address rem_address  ",
        _ => "local_address                         remote_address                       ",
    };
    let mut text = format!(
        "  sl  {addresses} st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
    );
    let row = |socket: &Socket| inet_row(&*socket.protocol, [family, kind]);
    for (number, (inode, (user, row))) in rows(process, row).into_iter().enumerate() {
        let timers = "00000000:00000000 00:00000000 00000000";
        writeln!(text, "{number:4}: {row} {timers} {user:5}        0 {inode} 1 {:016}", 0).ok();
    }
    text
}

/// The Unix sockets of the machine.
pub(crate) fn unix(process: &Process) -> String {
    const ACCEPTS: u32 = 1 << 16;
    let row = |socket: &Socket| {
        let Ok(Address::Unix(name)) = socket.protocol.address(false) else { return None };
        let flags = if socket.is_listening() { ACCEPTS } else { 0 };
        let state = if socket.protocol.address(true).is_ok() { 3 } else { 1 };
        let kind = socket.protocol.identity()[1];
        let name = String::from_utf8_lossy(&name).replace('\0', "@");
        Some((format!("{flags:08X} {kind:04X} {state:02X}"), name))
    };
    let mut text = "Num       RefCount Protocol Flags    Type St Inode Path\n".to_owned();
    for (inode, (_, (row, name))) in rows(process, row) {
        let line = format!("{:016}: 00000002 00000000 {row} {inode:5} {name}", 0);
        writeln!(text, "{}", line.trim_end()).ok();
    }
    text
}

/// The user of each socket that has a `row`, and that row, by inode.
fn rows<T>(process: &Process, row: impl Fn(&Socket) -> Option<T>) -> BTreeMap<u64, (u32, T)> {
    let mut all = BTreeMap::new();
    for owner in process.machine.processes() {
        for open in owner.descriptors.files() {
            if let Some(row) = open.expect(libc::ENOTSOCK).ok().and_then(&row) {
                all.entry(open.number).or_insert((owner.entry.user(), row));
            }
        }
    }
    all
}

/// Its addresses and its state. `None`: it is of another kind, or Linux would not list it.
fn inet_row(socket: &dyn Protocol, wanted: [i32; 2]) -> Option<String> {
    let address = |of_peer| match socket.address(of_peer) {
        Ok(Address::Inet(address)) => Some(address),
        _ => None,
    };
    let own = (socket.identity()[..2] == wanted)
        .then(|| address(false))?
        .filter(|own| own.port() != 0)?;
    let state = match (wanted[1], address(true)) {
        (libc::SOCK_STREAM, _) => Some(socket.state((libc::IPPROTO_TCP, libc::TCP_INFO))?[0])
            .filter(|state| *state != CLOSED)?,
        (_, Some(_)) => ESTABLISHED,
        (_, None) => CLOSED,
    };
    let nobody =
        || if own.is_ipv4() { SocketAddr::from(([0; 4], 0)) } else { ([0_u8; 16], 0).into() };
    Some(format!("{} {} {state:02X}", hex(own), hex(address(true).unwrap_or_else(nobody))))
}

/// The kernel prints each four bytes of an address as a number of the host.
fn hex(address: SocketAddr) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{:04X}", String::from_iter(words), address.port())
}
