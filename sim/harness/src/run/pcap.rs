//! Writes the packets of a run in the pcapng format, as their senders see them.
//!
//! The simulated TCP sends few acks and has no sequence numbers of its own. So each packet gets an
//! ack of what has arrived, and the largest window.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::IpAddr;

use etherparse::{PacketBuilder, TcpHeader, TcpOptionElement};
use starling_world::capture::{Flow, Kind, Seen};

use crate::plan::Stage;

/// The types of blocks.
const SECTION: u32 = 0x0a0d_0d0a;
const INTERFACE: u32 = 1;
const NAMES: u32 = 4;
const PACKET: u32 = 6;
/// `LINKTYPE_RAW`.
const RAW_IP: u32 = 101;
/// A longer segment does not fit an IP packet.
const SEGMENT_BYTES_MAX: usize = 65_000;

pub(crate) fn write(file: &mut impl Write, stage: &Stage, packets: &[Seen]) -> io::Result<()> {
    // The byte order, version 1.0, and an unknown length.
    block(file, SECTION, &[0x1a2b_3c4d, 1, u32::MAX, u32::MAX], &[])?;
    block(file, INTERFACE, &[RAW_IP, 0], &[])?;
    let outward = packets.iter().filter(|one| one.machines[0] != one.machines[1]);
    for (ip, machine) in
        BTreeMap::from_iter(outward.map(|one| (one.flow.source.ip(), one.machines[0])))
    {
        let (IpAddr::V4(ip), name) = (ip, stage.machine_name(machine)) else { continue };
        // One record for IPv4. The zeros end its name and the list.
        let record = [&ip.octets()[..], name.as_bytes(), &[0; 5]].concat();
        block(file, NAMES, &[1 | (record.len() as u32 - 4) << 16], &record)?;
    }
    // The sequence numbers that each direction has sent, and that have arrived.
    let mut ends = BTreeMap::<(Flow, bool), u64>::new();
    for seen in packets {
        let arrived = ends.get(&(seen.flow.back(), true)).copied();
        let end = ends.entry((seen.flow, seen.is_arrival)).or_default();
        let is_data = matches!(seen.kind, Kind::Data | Kind::Fin);
        let start = if seen.kind == Kind::Syn {
            0
        } else if is_data {
            seen.offset + 1
        } else {
            *end
        };
        *end = (*end).max(
            start + seen.data.len() as u64 + u64::from(matches!(seen.kind, Kind::Syn | Kind::Fin)),
        );
        let most = if is_data { SEGMENT_BYTES_MAX } else { usize::MAX };
        for at in (0..seen.data.len().max(1)).step_by(most).filter(|_| !seen.is_arrival) {
            let (part, rest) = seen.data[at..].split_at(most.min(seen.data.len() - at));
            let kind = if rest.is_empty() { seen.kind } else { Kind::Data };
            let bytes = packet(seen.flow, kind, (start + at as u64, arrived), part)
                .map_err(io::Error::other)?;
            let (us, len) = (seen.at_ns / 1_000, bytes.len() as u32);
            block(file, PACKET, &[0, (us >> 32) as u32, us as u32, len, len], &bytes)?;
        }
    }
    Ok(())
}

fn packet(
    flow: Flow,
    kind: Kind,
    (start, ack): (u64, Option<u64>),
    data: &[u8],
) -> Result<Vec<u8>, Box<dyn std::error::Error + Send + Sync>> {
    let (Flow { source, target, .. }, mut bytes) = (flow, Vec::new());
    let long = |ip| match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let ip = match (source.ip(), target.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => PacketBuilder::ipv4(from.octets(), to.octets(), 64),
        (from, to) => PacketBuilder::ipv6(long(from), long(to), 64),
    };
    if kind == Kind::Datagram {
        ip.udp(source.port(), target.port()).write(&mut bytes, data)?;
        return Ok(bytes);
    }
    // A reader tells two connections with the same ports apart by their first numbers.
    let number = |position: u64| (flow.connection as u64 + position) as u32;
    let mut tcp = TcpHeader::new(source.port(), target.port(), number(start), u16::MAX);
    [tcp.syn, tcp.psh, tcp.fin, tcp.rst] =
        [Kind::Syn, Kind::Data, Kind::Fin, Kind::Reset].map(|one| one == kind);
    (tcp.ack, tcp.acknowledgment_number) = (ack.is_some(), ack.map_or(0, number));
    if tcp.syn {
        tcp.set_options(&[TcpOptionElement::Noop, TcpOptionElement::WindowScale(14)])?;
    }
    ip.tcp_header(tcp).write(&mut bytes, data)?;
    Ok(bytes)
}

fn block(file: &mut impl Write, kind: u32, words: &[u32], bytes: &[u8]) -> io::Result<()> {
    let padded = bytes.len().next_multiple_of(4);
    let len = (12 + 4 * words.len() + padded) as u32;
    [kind, len].iter().chain(words).try_for_each(|word| file.write_all(&word.to_le_bytes()))?;
    [bytes, &[0; 3][..padded - bytes.len()], &len.to_le_bytes()]
        .iter()
        .try_for_each(|part| file.write_all(part))
}
