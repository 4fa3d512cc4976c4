//! Requests about the replicas that move when the ring changes.

use super::{Call, Reply};
use starling_domain::causality::NodeId;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::ring::handover::{Outcome, Verdict};
use starling_domain::ring::{ReplicaId, RingNumber};

/// Most partitions that one request is about.
pub const PARTITIONS_MAX: usize = 256;

/// Any request about the ring, as it arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the struct of its name")]
pub enum RingRequest {
    TakeOver(TakeOver),
    Taken(Taken),
    WasTaken(WasTaken),
    GetMoves(GetMoves),
}

/// Any reply to these, as it crosses the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RingReply {
    /// To [`TakeOver`]: one for each partition.
    Verdicts(Vec<Verdict>),
    /// To [`Taken`].
    Noted,
    /// To [`WasTaken`].
    Outcome(TakenBy),
    /// To [`GetMoves`].
    Moves(Moves),
}

/// Asks the holder of replicas to give them to the sender, which has copied them. Repeating is
/// harmless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeOver {
    /// Number of the sender's ring.
    pub ring: RingNumber,
    /// Folder of the sender.
    pub folder: NodeId,
    /// Random number of this attempt. 0: the sender held the replicas when its folder was copied,
    /// and asks only whether another node holds them now.
    pub token: u64,
    /// Asks the holder to let writes wait for a moment where the copies differ.
    pub pause_writes: bool,
    /// The replicas.
    pub wants: Vec<Want>,
}

/// A replica that a node wants to take over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Want {
    /// Its partition.
    pub partition: u32,
    /// Its id.
    pub replica: ReplicaId,
    /// Root of the sender's tree: the hash of its copy.
    pub root: u64,
}

/// Tells the holder before that the sender took these partitions over. Repeated until it is
/// answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    /// Token of the attempt.
    pub token: u64,
    /// The partitions.
    pub partitions: Vec<u32>,
}

/// Asks the node to which a replica was given whether it took it over. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WasTaken {
    /// Token of the attempt.
    pub token: u64,
    /// The partition.
    pub partition: u32,
}

/// Answer to [`WasTaken`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TakenBy {
    /// Folder of the answering node. Another one than before: it has lost its disk.
    pub folder: NodeId,
    /// Whether it took the replica over.
    pub outcome: Outcome,
}

/// Asks a node how far it is with what moves. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetMoves;

/// What moves at a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Moves {
    /// Number of its ring.
    pub ring: RingNumber,
    /// Partitions that it still has to receive.
    pub to_receive: u32,
    /// Partitions that it still has to give away, or to remove.
    pub to_give: u32,
    /// Partitions that it holds.
    pub held: u32,
    /// Partitions that it holds, but whose copy may lack writes. While N changes, these are all
    /// that were not compared yet.
    pub unverified: u32,
    /// Hints that it keeps for others.
    pub hints: u64,
    /// Bytes that it has received since it last had nothing to receive.
    pub received_bytes: u64,
    /// Bytes of its tables and memtable.
    pub data_bytes: u64,
}

mod tag {
    pub(super) const TAKE_OVER: u8 = 2;
    pub(super) const TAKEN: u8 = 3;
    pub(super) const WAS_TAKEN: u8 = 4;
    pub(super) const GET_MOVES: u8 = 5;
}

/// Appends the tag of all requests about the ring, and that of this one.
fn begin(tag: u8, out: &mut Vec<u8>) {
    out.extend([super::calls::tag::RING, tag]);
}

impl Call for TakeOver {
    type Reply = Vec<Verdict>;

    fn encode(&self, out: &mut Vec<u8>) {
        begin(tag::TAKE_OVER, out);
        out.put_varint(self.ring.word());
        out.put_varint(self.folder.0);
        out.put_varint(self.token);
        out.push(u8::from(self.pause_writes));
        out.put_varint(self.wants.len() as u64);
        for Want { partition, replica, root } in &self.wants {
            out.put_varint(u64::from(*partition));
            out.put_varint(u64::from(replica.0));
            out.put_varint(*root);
        }
    }

    fn reply(from: Reply) -> Option<Self::Reply> {
        if let Reply::Ring(RingReply::Verdicts(verdicts)) = from { Some(verdicts) } else { None }
    }
}

impl Call for Taken {
    type Reply = ();

    fn encode(&self, out: &mut Vec<u8>) {
        begin(tag::TAKEN, out);
        out.put_varint(self.token);
        out.put_varint(self.partitions.len() as u64);
        self.partitions.iter().for_each(|partition| out.put_varint(u64::from(*partition)));
    }

    fn reply(from: Reply) -> Option<()> {
        matches!(from, Reply::Ring(RingReply::Noted)).then_some(())
    }
}

impl Call for WasTaken {
    type Reply = TakenBy;

    fn encode(&self, out: &mut Vec<u8>) {
        begin(tag::WAS_TAKEN, out);
        out.put_varint(self.token);
        out.put_varint(u64::from(self.partition));
    }

    fn reply(from: Reply) -> Option<TakenBy> {
        if let Reply::Ring(RingReply::Outcome(outcome)) = from { Some(outcome) } else { None }
    }
}

impl Call for GetMoves {
    type Reply = Moves;

    fn encode(&self, out: &mut Vec<u8>) {
        begin(tag::GET_MOVES, out);
    }

    fn reply(from: Reply) -> Option<Moves> {
        if let Reply::Ring(RingReply::Moves(moves)) = from { Some(moves) } else { None }
    }
}

fn list<T>(
    from: &mut Decoder<'_>,
    each: usize,
    item: impl Fn(&mut Decoder<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = from.count(each, "partitions")?;
    if count > PARTITIONS_MAX {
        return Err(DecodeError::Invalid("partitions"));
    }
    (0..count).map(|_| item(from)).collect()
}

impl RingRequest {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let partition = |from: &mut Decoder<'_>| from.varint_u32("partition");
        Ok(match from.u8("ring request")? {
            tag::TAKE_OVER => Self::TakeOver(TakeOver {
                ring: RingNumber::of_word(from.varint("ring")?),
                folder: NodeId(from.varint("folder")?),
                token: from.varint("token")?,
                pause_writes: from.flag("pause of writes")?,
                wants: list(from, 3, |from| {
                    let partition = partition(from)?;
                    let replica = u16::try_from(from.varint("replica")?);
                    let replica = replica.map_err(|_| DecodeError::Invalid("replica"))?;
                    let root = from.varint("root")?;
                    Ok(Want { partition, replica: ReplicaId(replica), root })
                })?,
            }),
            tag::TAKEN => Self::Taken(Taken {
                token: from.varint("token")?,
                partitions: list(from, 1, partition)?,
            }),
            tag::WAS_TAKEN => Self::WasTaken(WasTaken {
                token: from.varint("token")?,
                partition: partition(from)?,
            }),
            tag::GET_MOVES => Self::GetMoves(GetMoves),
            _ => return Err(DecodeError::Invalid("ring request")),
        })
    }
}

impl RingReply {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Verdicts(verdicts) => {
                out.push(2);
                out.put_varint(verdicts.len() as u64);
                out.extend(verdicts.iter().map(|verdict| match verdict {
                    Verdict::Given => 0_u8,
                    Verdict::Differs => 1,
                    Verdict::Busy => 2,
                    Verdict::NotHolder => 3,
                    Verdict::Held => 4,
                }));
            }
            Self::Noted => out.push(3),
            Self::Outcome(TakenBy { folder, outcome }) => {
                let outcome = match outcome {
                    Outcome::Taken => 0,
                    Outcome::Open => 1,
                    Outcome::Declined => 2,
                };
                out.extend([4, outcome]);
                out.put_varint(folder.0);
            }
            Self::Moves(moves) => {
                out.push(5);
                out.put_varint(moves.ring.word());
                for count in [moves.to_receive, moves.to_give, moves.held, moves.unverified] {
                    out.put_varint(u64::from(count));
                }
                for count in [moves.hints, moves.received_bytes, moves.data_bytes] {
                    out.put_varint(count);
                }
            }
        }
    }

    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let invalid = || DecodeError::Invalid("ring reply");
        Ok(match from.u8("ring reply")? {
            2 => Self::Verdicts(list(from, 1, |from| match from.u8("verdict")? {
                0 => Ok(Verdict::Given),
                1 => Ok(Verdict::Differs),
                2 => Ok(Verdict::Busy),
                3 => Ok(Verdict::NotHolder),
                4 => Ok(Verdict::Held),
                _ => Err(invalid()),
            })?),
            3 => Self::Noted,
            4 => {
                let outcome = match from.u8("outcome")? {
                    0 => Outcome::Taken,
                    1 => Outcome::Open,
                    2 => Outcome::Declined,
                    _ => return Err(invalid()),
                };
                Self::Outcome(TakenBy { folder: NodeId(from.varint("folder")?), outcome })
            }
            5 => Self::Moves(Moves {
                ring: RingNumber::of_word(from.varint("ring")?),
                to_receive: from.varint_u32("to receive")?,
                to_give: from.varint_u32("to give")?,
                held: from.varint_u32("held")?,
                unverified: from.varint_u32("unverified")?,
                hints: from.varint("hints")?,
                received_bytes: from.varint("received")?,
                data_bytes: from.varint("data")?,
            }),
            _ => return Err(invalid()),
        })
    }
}
