//! Datagrams: their format, and how they are read without trust.
//!
//! | bytes | what |
//! |---|---|
//! | 2 | magic `f5 47` |
//! | 1 | format: 3 with the id of the cluster, else 2 |
//! | 8 | hash of the cluster's name |
//! | 8 or 0 | id of the cluster |
//! | 1 | kind; the highest bit says that the sender has announced itself |
//! | 8 | hash of the sender's name |
//! | 8 | random number of the sender's process |
//! | varints | the sender's incarnation, beat, load, and the number of its ring |
//! | | the message |
//! | 40 or 4 | what the sibling module `seal` adds when it encrypts, or a checksum |
//!
//! A *beat* is a heartbeat and one bit that is set when the member has stopped:
//! `heartbeat * 2 + stopped`. A *version* is (incarnation, beat). Only the member itself gives
//! versions to its name, and they only rise. So the higher of two versions is newer. In a list, a
//! version takes 8 bytes of hash and 6 to 8 more: incarnations are relative to the lowest one.
//!
//! Every datagram carries its sender's version in the header, so each one also shows that the
//! sender is alive. Decoding never panics, and never allocates more than the datagram holds.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::BufMut;

use super::cluster_id::ClusterId;
use super::notice::{Deployment, Notice};
use super::seal::{SEAL_BYTES_MAX, Seal};
use super::types::{DropReason, MemberInfo, TEXT_BYTES_MAX};
use crate::causality::NodeId;
use crate::codec::{DecodeError, Decoder, Encode};

/// Longest datagram. Fits an Ethernet frame, with room for tunnels.
pub(super) const DATAGRAM_BYTES_MAX: usize = 1400;
/// Longest message: a datagram without the longest header and seal.
pub(super) const MESSAGE_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - HEADER_BYTES_MAX - SEAL_BYTES_MAX;
const HEADER_BYTES_MAX: usize = 2 + 1 + 8 + 8 + 1 + 8 + 8 + 10 + 10 + 5 + 10;
const MAGIC: [u8; 2] = [0xf5, b'G'];
const FORMAT: u8 = 2;
const FORMAT_WITH_ID: u8 = 3;
const ANNOUNCED: u8 = 0x80;
/// No member sends larger counters. Refusing them keeps sums from overflowing.
const COUNTER_MAX: u64 = 1 << 62;

/// A heartbeat, and whether the member has stopped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct Beat(pub(super) u64);

impl Beat {
    pub(super) fn heartbeat(self) -> u64 {
        self.0 >> 1
    }

    pub(super) fn stopped(self) -> bool {
        self.0 & 1 == 1
    }

    pub(super) fn next(self) -> Self {
        Self((self.0 | 1) + 1)
    }

    pub(super) fn stop(self) -> Self {
        Self(self.0 | 1)
    }
}

/// Orders the news about one member: the higher version is newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct Version {
    pub(super) incarnation: u64,
    pub(super) beat: Beat,
}

/// Start of every datagram: says who sends it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    /// `None`: the sender has none yet.
    pub(super) cluster_id: Option<ClusterId>,
    /// Hash of the sender's name.
    pub(super) sender: u64,
    pub(super) process: u64,
    /// True if the sender is the member of its name. Else it only listens, and `version` is what it
    /// knows of another process of its name.
    pub(super) announced: bool,
    pub(super) version: Version,
    pub(super) load: u32,
    /// Number of the sender's ring, as a [word](crate::ring::RingNumber::word).
    pub(super) ring: u64,
}

impl Header {
    /// True if the member with this hash sent the datagram itself.
    pub(super) fn is_from(&self, hash: u64) -> bool {
        self.announced && self.sender == hash
    }
}

/// All that members tell each other about one member. Sent to a member that lacks the incarnation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Record {
    pub(super) info: MemberInfo,
    pub(super) version: Version,
    /// Wall clock at the start of the process, in ms. If two live processes announced one name, the
    /// one that started later gives way.
    pub(super) started_ms: u64,
}

/// The members that suspect `target`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Suspicion {
    /// Hash of the suspected member's name.
    pub(super) target: u64,
    /// Latest version of the target that the reporters know. A member with a newer one ignores
    /// them.
    pub(super) version: Version,
    /// For each reporter the hash of its name, and its heartbeat when it last reported.
    pub(super) reporters: Vec<(u64, u64)>,
}

/// Versions of members, with the hashes of their names.
pub(super) type Versions = Vec<(u64, Version)>;

/// Sent to a few members each interval. Lists the versions of all members that the sender knows
/// with hashes from `first` to `last`, so the receiver also sees which members the sender lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Summary {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) versions: Versions,
    pub(super) suspicions: Vec<Suspicion>,
}

impl Summary {
    /// True if not all members fitted.
    pub(super) fn is_partial(&self) -> bool {
        self.last.wrapping_add(1) != self.first
    }
}

/// Answers a summary with all that its sender lacks, or brings the records that an answer asked
/// for.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct News {
    /// True if this answers a summary.
    pub(super) is_answer: bool,
    pub(super) versions: Versions,
    /// Members whose records the sender asks for.
    pub(super) wanted: Vec<u64>,
    pub(super) suspicions: Vec<Suspicion>,
    pub(super) records: Vec<Record>,
}

/// What a datagram says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Message {
    /// Answered by `News`. The next summary makes up for a lost one.
    Summary(Summary),
    /// The next summary makes up for a lost one.
    News(News),
    /// Sent to a silent member, which answers with `Pong`. If it is lost, helpers ping too.
    Ping { origin: u64 },
    /// The answer of `target`. A member that gets it for another `origin` passes it on.
    Pong { origin: u64, target: u64, version: Version },
    /// Asks the receiver to ping `target` for the sender. Goes to two helpers, so one may be lost.
    PingRequest { target: u64 },
    /// Responds to each datagram without the id of this cluster, so one may be lost.
    Notice(Notice),
}

/// Writes a datagram.
pub(super) fn encode(cluster: u64, header: &Header, message: &Message, seal: &Seal) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    out.put_slice(&MAGIC);
    out.put_u8(if header.cluster_id.is_some() { FORMAT_WITH_ID } else { FORMAT });
    out.put_u64(cluster);
    if let Some(id) = header.cluster_id {
        out.put_u64(id.0);
    }
    let kind = match message {
        Message::Summary(_) => 0,
        Message::News(_) => 1,
        Message::Ping { .. } => 2,
        Message::Pong { .. } => 3,
        Message::PingRequest { .. } => 4,
        Message::Notice(_) => 5,
    };
    out.put_u8(kind | if header.announced { ANNOUNCED } else { 0 });
    out.put_u64(header.sender);
    out.put_u64(header.process);
    put_version(&mut out, header.version);
    out.put_varint(u64::from(header.load));
    out.put_varint(header.ring);
    put_message(&mut out, message);
    seal.close(&mut out);
    assert!(out.len() <= DATAGRAM_BYTES_MAX, "a datagram of {} bytes", out.len());
    out
}

fn put_message(out: &mut Vec<u8>, message: &Message) {
    match message {
        Message::Summary(summary) => {
            out.put_u64(summary.first);
            out.put_u64(summary.last);
            put_versions(out, &summary.versions);
            put_suspicions(out, &summary.suspicions);
        }
        Message::News(news) => {
            out.put_u8(u8::from(news.is_answer));
            put_versions(out, &news.versions);
            out.put_varint(news.wanted.len() as u64);
            news.wanted.iter().for_each(|&hash| out.put_u64(hash));
            put_suspicions(out, &news.suspicions);
            out.put_varint(news.records.len() as u64);
            news.records.iter().for_each(|record| put_record(out, record));
        }
        Message::Ping { origin } => out.put_u64(*origin),
        Message::Pong { origin, target, version } => {
            out.put_u64(*origin);
            out.put_u64(*target);
            put_version(out, *version);
        }
        Message::PingRequest { target } => out.put_u64(*target),
        Message::Notice(notice) => {
            out.put_block(notice.name.as_bytes());
            // The first flag has no meaning from format level 5 on.
            let flags = [false, notice.answers_summary, notice.expects_receiver];
            out.put_slice(&flags.map(u8::from));
            put_numbers(out, &notice.addresses);
            put_deployment(out, &notice.deployment);
        }
    }
}

fn put_deployment(out: &mut Vec<u8>, deployment: &Deployment) {
    put_numbers(out, deployment.configured.map(|id| id.0).as_slice());
    out.put_u8(deployment.is_displaced.into());
    put_numbers(out, deployment.receivers_directory.map(|id| id.0).as_slice());
    put_numbers(out, &deployment.seeds);
    out.put_varint(deployment.members.len() as u64);
    for &(name, address) in &deployment.members {
        out.put_u64(name);
        out.put_u64(address);
    }
}

fn put_numbers(out: &mut Vec<u8>, numbers: &[u64]) {
    out.put_varint(numbers.len() as u64);
    for &number in numbers {
        out.put_u64(number);
    }
}

fn put_version(out: &mut Vec<u8>, version: Version) {
    out.put_varint(version.incarnation);
    out.put_varint(version.beat.0);
}

fn put_versions(out: &mut Vec<u8>, versions: &[(u64, Version)]) {
    let base = versions.iter().map(|(_, version)| version.incarnation).min().unwrap_or(0);
    out.put_varint(base);
    out.put_varint(versions.len() as u64);
    for &(hash, version) in versions {
        out.put_u64(hash);
        out.put_varint(version.incarnation - base);
        out.put_varint(version.beat.0);
    }
}

fn put_suspicions(out: &mut Vec<u8>, suspicions: &[Suspicion]) {
    out.put_varint(suspicions.len() as u64);
    for suspicion in suspicions {
        out.put_u64(suspicion.target);
        put_version(out, suspicion.version);
        out.put_varint(suspicion.reporters.len() as u64);
        for &(reporter, heartbeat) in &suspicion.reporters {
            out.put_u64(reporter);
            out.put_varint(heartbeat);
        }
    }
}

fn put_record(out: &mut Vec<u8>, record: &Record) {
    let info = &record.info;
    out.put_block(info.name.as_bytes());
    out.put_u64(info.node.0);
    out.put_varint(info.generation);
    out.put_u64(info.process);
    match info.gossip.ip() {
        IpAddr::V4(ip) => {
            out.put_u8(4);
            out.put_slice(&ip.octets());
        }
        IpAddr::V6(ip) => {
            out.put_u8(6);
            out.put_slice(&ip.octets());
        }
    }
    out.put_u16(info.gossip.port());
    for text in [&info.rpc, &info.http, &info.zone, &info.datacenter] {
        out.put_block(text.as_bytes());
    }
    out.put_varint(u64::from(info.vnodes));
    out.put_varint(u64::from(info.load));
    put_version(out, record.version);
    out.put_varint(record.started_ms);
}

/// Bytes that a varint takes.
pub(super) fn varint_bytes(value: u64) -> usize {
    (u64::BITS - (value | 1).leading_zeros()).div_ceil(7) as usize
}

/// Bytes that a version takes in a list whose lowest incarnation is `base`.
pub(super) fn version_bytes(version: Version, base: u64) -> usize {
    8 + varint_bytes(version.incarnation.saturating_sub(base)) + varint_bytes(version.beat.0)
}

/// Bytes that a suspicion takes.
pub(super) fn suspicion_bytes(suspicion: &Suspicion) -> usize {
    let reporters = suspicion.reporters.iter();
    let reporters: usize = reporters.map(|(_, heartbeat)| 8 + varint_bytes(*heartbeat)).sum();
    20 + varint_bytes(suspicion.version.beat.0) + reporters
}

/// Bytes that a record takes.
pub(super) fn record_bytes(record: &Record) -> usize {
    let info = &record.info;
    let texts = [&info.name, &info.rpc, &info.http, &info.zone, &info.datacenter];
    let texts: usize = texts.iter().map(|text| varint_bytes(text.len() as u64) + text.len()).sum();
    let counters = [
        info.generation,
        u64::from(info.load),
        u64::from(info.vnodes),
        record.version.incarnation,
        record.version.beat.0,
        record.started_ms,
    ];
    let counters: usize = counters.into_iter().map(varint_bytes).sum();
    let ids = 8 + 8;
    let ip = if info.gossip.is_ipv4() { 4 } else { 16 };
    let address = 1 + ip + 2;
    texts + counters + ids + address
}

/// Reads a datagram of this cluster.
///
/// # Errors
/// [`DropReason`], when it is damaged or comes from elsewhere. Drop it then.
pub(super) fn decode(
    cluster: u64,
    bytes: &[u8],
    seal: &Seal,
) -> Result<(Header, Message), DropReason> {
    let mut start = Decoder::new(bytes);
    let (magic, format) = (start.take(2, "magic"), start.u8("format"));
    let is_gossip = magic == Ok(&MAGIC) && matches!(format, Ok(FORMAT | FORMAT_WITH_ID));
    if !is_gossip || bytes.len() > DATAGRAM_BYTES_MAX {
        return Err(DropReason::Unreadable);
    }
    let bad_seal = if seal.has_secret() { DropReason::OtherSecret } else { DropReason::Unreadable };
    let body = seal.open(bytes).ok_or(bad_seal)?;
    let mut decoder = Decoder::new(&body);
    decoder.take(3, "start").map_err(|_| DropReason::Unreadable)?;
    let senders_cluster = decoder.u64("cluster").map_err(|_| DropReason::Unreadable)?;
    if senders_cluster != cluster {
        return Err(DropReason::OtherCluster);
    }
    let read = read(&mut decoder, format == Ok(FORMAT_WITH_ID));
    read.ok().filter(|_| decoder.finish().is_ok()).ok_or(DropReason::Unreadable)
}

fn read(from: &mut Decoder<'_>, has_id: bool) -> Result<(Header, Message), DecodeError> {
    let cluster_id = if has_id { Some(ClusterId(from.u64("cluster id")?)) } else { None };
    let kind = from.u8("kind")?;
    let header = Header {
        cluster_id,
        sender: from.u64("sender")?,
        process: from.u64("process")?,
        announced: kind & ANNOUNCED != 0,
        version: version(from)?,
        load: narrow(from.varint("load")?, "load")?,
        ring: from.varint("ring")?,
    };
    let message = match kind & !ANNOUNCED {
        0 => Message::Summary(Summary {
            first: from.u64("first")?,
            last: from.u64("last")?,
            versions: versions(from)?,
            suspicions: suspicions(from)?,
        }),
        1 => Message::News(News {
            is_answer: match from.u8("is answer")? {
                0 => false,
                1 => true,
                _ => return Err(DecodeError::Invalid("is answer")),
            },
            versions: versions(from)?,
            wanted: list(from, 8, |from| from.u64("wanted"))?,
            suspicions: suspicions(from)?,
            records: list(from, 30, record)?,
        }),
        2 => Message::Ping { origin: from.u64("origin")? },
        3 => Message::Pong {
            origin: from.u64("origin")?,
            target: from.u64("target")?,
            version: version(from)?,
        },
        4 => Message::PingRequest { target: from.u64("target")? },
        5 if has_id => Message::Notice(notice(from)?),
        _ => return Err(DecodeError::Invalid("kind")),
    };
    Ok((header, message))
}

fn notice(from: &mut Decoder<'_>) -> Result<Notice, DecodeError> {
    let name = text(from, "name")?;
    from.u8("unused flag")?;
    Ok(Notice {
        name,
        answers_summary: from.u8("answers summary")? != 0,
        expects_receiver: from.u8("expects receiver")? != 0,
        addresses: list(from, 8, |from| from.u64("address"))?,
        deployment: deployment(from)?,
    })
}

fn deployment(from: &mut Decoder<'_>) -> Result<Deployment, DecodeError> {
    Ok(Deployment {
        configured: list(from, 8, |from| from.u64("configured id"))?.pop().map(ClusterId),
        is_displaced: from.u8("is displaced")? != 0,
        receivers_directory: list(from, 8, |from| from.u64("directory"))?.pop().map(NodeId),
        seeds: list(from, 8, |from| from.u64("seed"))?,
        members: list(from, 16, |from| Ok((from.u64("member")?, from.u64("address")?)))?,
    })
}

/// Reads a list whose items take at least `item_bytes_min` each.
fn list<'a, T>(
    from: &mut Decoder<'a>,
    item_bytes_min: usize,
    item: impl Fn(&mut Decoder<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = from.count(item_bytes_min, "list")?;
    (0..count).map(|_| item(from)).collect()
}

fn counter(from: &mut Decoder<'_>, what: &'static str) -> Result<u64, DecodeError> {
    let value = from.varint(what)?;
    if value > COUNTER_MAX { Err(DecodeError::Invalid(what)) } else { Ok(value) }
}

fn narrow(value: u64, what: &'static str) -> Result<u32, DecodeError> {
    u32::try_from(value).map_err(|_| DecodeError::Invalid(what))
}

fn version(from: &mut Decoder<'_>) -> Result<Version, DecodeError> {
    Ok(Version { incarnation: counter(from, "incarnation")?, beat: Beat(counter(from, "beat")?) })
}

fn versions(from: &mut Decoder<'_>) -> Result<Versions, DecodeError> {
    let lowest_incarnation = counter(from, "lowest incarnation")?;
    list(from, 10, |from| {
        let hash = from.u64("hash")?;
        let relative = version(from)?;
        let incarnation = lowest_incarnation + relative.incarnation;
        if incarnation > COUNTER_MAX {
            return Err(DecodeError::Invalid("incarnation"));
        }
        Ok((hash, Version { incarnation, ..relative }))
    })
}

fn suspicions(from: &mut Decoder<'_>) -> Result<Vec<Suspicion>, DecodeError> {
    let reporter =
        |from: &mut Decoder<'_>| Ok((from.u64("reporter")?, counter(from, "heartbeat")?));
    list(from, 11, |from| {
        Ok(Suspicion {
            target: from.u64("target")?,
            version: version(from)?,
            reporters: list(from, 9, reporter)?,
        })
    })
}

fn text(from: &mut Decoder<'_>, what: &'static str) -> Result<Arc<str>, DecodeError> {
    let text = from.str(what)?;
    if text.len() > TEXT_BYTES_MAX { Err(DecodeError::Invalid(what)) } else { Ok(text.into()) }
}

fn record(from: &mut Decoder<'_>) -> Result<Record, DecodeError> {
    let name = text(from, "name")?;
    if name.is_empty() {
        return Err(DecodeError::Invalid("name"));
    }
    let node = NodeId(from.u64("node id")?);
    let generation = counter(from, "generation")?;
    let process = from.u64("process")?;
    let ip: IpAddr = match from.u8("family")? {
        4 => <[u8; 4]>::try_from(from.take(4, "address")?)
            .map_err(|_| DecodeError::Invalid("address"))?
            .into(),
        6 => <[u8; 16]>::try_from(from.take(16, "address")?)
            .map_err(|_| DecodeError::Invalid("address"))?
            .into(),
        _ => return Err(DecodeError::Invalid("family")),
    };
    let port = u16::from_be_bytes([from.u8("port")?, from.u8("port")?]);
    let info = MemberInfo {
        name,
        node,
        generation,
        process,
        gossip: SocketAddr::new(ip, port),
        rpc: text(from, "rpc")?,
        http: text(from, "http")?,
        zone: text(from, "zone")?,
        datacenter: text(from, "datacenter")?,
        vnodes: narrow(from.varint("vnodes")?, "vnodes")?,
        load: narrow(from.varint("load")?, "load")?,
    };
    Ok(Record { info, version: version(from)?, started_ms: counter(from, "start")? })
}
