//! The requests that replicate [registers](starling_domain::register).

use std::sync::Arc;

use bytes::BufMut;

use super::Call;
use super::calls::{decode_replica, tag};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_domain::register::command::{Action, Command, Condition, Outcome, Tags};
use starling_domain::ring::ReplicaId;

/// A moment in the life of one process. A proposer that shows it has begun its round after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// A random number of the process.
    pub process: u64,
    /// Rises whenever the process helps a recovery, or gains or loses votes.
    pub count: u64,
}

/// Asks a home replica for a read, a promise or an accept. It may be repeated. If it is lost, other
/// replicas make the majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The replica that is asked.
    pub replica: ReplicaId,
    /// The register.
    pub key: Key,
    /// The promise or the proposal; `None`: a read.
    pub offer: Option<Arc<Object>>,
    /// What the proposer had heard of the replica's possible holders when the round began.
    pub known: Vec<Moment>,
}

/// The response to a [`Vote`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voted {
    /// The moment of the response.
    pub moment: Moment,
    /// The fence of the holder's ring.
    pub fence: u32,
    /// False: the replica may have forgotten votes.
    pub is_voter: bool,
    /// False: the round may have begun before the replica helped a recovery.
    pub is_current: bool,
    /// The register, which is left out after a proposal. Or the round that a ballot must exceed.
    pub state: Result<Arc<Object>, u64>,
    /// The holder's wall clock, in Unix milliseconds. `None`: the vote is this node's own.
    pub clock: Option<u64>,
}

/// Asks the proposer of a register to run a command. If it is lost, the outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Propose {
    /// The register.
    pub key: Key,
    /// The command.
    pub command: Command,
    /// The TTL from which the command's expiry was computed; `None`: it has none, or a fixed one.
    pub ttl_ms: Option<u64>,
}

/// Asks whether replicas vote. No round that began before counts them afterwards. It is sent for a
/// recovery or a handover, and is repeated if it is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetStanding {
    /// Each partition, with the replica that the receiver is thought to hold.
    pub replicas: Vec<(u32, ReplicaId)>,
}

/// The response to a [`GetStanding`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standings {
    /// The floor of the node.
    pub floor: u64,
    /// For each replica; `None`: the node does not have it.
    pub replicas: Vec<Option<Standing>>,
    /// All its partitions that were verified while a home replica was away, and may still lack that
    /// one's writes. They fill the rest of the reply.
    pub incomplete: Vec<u32>,
}

/// The standing of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// False: it may have forgotten votes.
    pub is_voter: bool,
    /// When its copy was last replaced or rebuilt.
    pub since: Moment,
}

type Decoded<T> = Result<T, DecodeError>;

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&T, &mut Vec<u8>)) {
    out.put_varint(items.len() as u64);
    items.iter().for_each(|item| put(item, out));
}

fn list<T>(
    from: &mut Decoder<'_>,
    get: impl Fn(&mut Decoder<'_>) -> Decoded<T>,
) -> Decoded<Vec<T>> {
    (0..from.count(1, "list")?).map(|_| get(from)).collect()
}

fn put_number(number: Option<u64>, out: &mut Vec<u8>) {
    put_list(out, number.as_slice(), |number, out| out.put_varint(*number));
}

fn number(from: &mut Decoder<'_>) -> Decoded<Option<u64>> {
    Ok(list(from, |from| from.varint("number"))?.pop())
}

fn object(from: &mut Decoder<'_>) -> Decoded<Arc<Object>> {
    Object::decode(from).map(Arc::new)
}

impl Moment {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.process);
        out.put_varint(self.count);
    }

    fn decode(from: &mut Decoder<'_>) -> Decoded<Self> {
        Ok(Self { process: from.u64("process")?, count: from.varint("moment")? })
    }
}

impl Vote {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Decoded<Self> {
        let (replica, key) = (decode_replica(from)?, Key::decode(from)?);
        Ok(Self {
            replica,
            key,
            offer: list(from, object)?.pop(),
            known: list(from, Moment::decode)?,
        })
    }
}

impl Voted {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.moment.encode(out);
        out.put_varint(u64::from(self.fence));
        out.extend([self.is_voter, self.is_current, self.state.is_ok()].map(u8::from));
        match &self.state {
            Ok(state) => state.encode(out),
            Err(round) => out.put_varint(*round),
        }
        if let Some(wall_ms) = self.clock {
            out.put_varint(wall_ms);
        }
    }
}

impl Call for Vote {
    type Reply = Voted;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::VOTE);
        out.put_varint(u64::from(self.replica.0));
        self.key.encode(out);
        put_list(out, self.offer.as_slice(), |offer, out| offer.encode(out));
        put_list(out, &self.known, Moment::encode);
    }

    fn decode_block(from: &mut Decoder<'_>) -> Decoded<Voted> {
        let (moment, fence) = (Moment::decode(from)?, from.varint_u32("fence")?);
        let (is_voter, is_current) = (from.flag("flag")?, from.flag("flag")?);
        let state = if from.flag("flag")? { Ok(object(from)?) } else { Err(from.varint("round")?) };
        let clock = match from.remaining() {
            0 => None,
            _ => Some(from.varint("clock")?),
        };
        Ok(Voted { moment, fence, is_voter, is_current, state, clock })
    }
}

impl Propose {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Decoded<Self> {
        from.varint("reserved")?;
        let ttl_ms = number(from)?;
        let key = Key::decode(from)?;
        let mut tags = || match from.u8("condition")? {
            0 => Ok(None),
            1 => Ok(Some(Tags::Any)),
            _ => Ok(Some(Tags::Of(list(from, |from| from.varint("version"))?))),
        };
        let condition = Condition { matches: tags()?, none_match: tags()? };
        let action = match from.u8("action")? {
            0 => Action::Read,
            1 => Action::Put(from.owned_block("value")?, number(from)?),
            2 => Action::Delete,
            3 => Action::Renew(from.varint("expiry")?),
            _ => return Err(DecodeError::Invalid("action")),
        };
        Ok(Self { key, command: Command { condition, action }, ttl_ms })
    }
}

/// Appends the fields of the reply to a [`Propose`].
pub(super) fn encode_outcome(outcome: &Outcome, out: &mut Vec<u8>) {
    match outcome {
        Outcome::Read(object) => {
            out.put_u8(0);
            object.encode(out);
        }
        Outcome::Written(version) => {
            out.put_u8(1);
            put_number(*version, out);
        }
        Outcome::Unmet(version) => {
            out.put_u8(2);
            put_number(*version, out);
        }
        Outcome::Unavailable => out.put_u8(3),
        Outcome::Unknown => out.put_u8(4),
    }
}

impl Call for Propose {
    type Reply = Outcome;

    fn encode(&self, out: &mut Vec<u8>) {
        let Command { condition, action } = &self.command;
        out.put_u8(tag::PROPOSE);
        // A reserved number.
        out.put_varint(0);
        put_number(self.ttl_ms, out);
        self.key.encode(out);
        for tags in [&condition.matches, &condition.none_match] {
            match tags {
                None => out.put_u8(0),
                Some(Tags::Any) => out.put_u8(1),
                Some(Tags::Of(versions)) => {
                    out.put_u8(2);
                    put_list(out, versions, |version, out| out.put_varint(*version));
                }
            }
        }
        match action {
            Action::Read => out.put_u8(0),
            Action::Put(value, expires_at_ms) => {
                out.put_u8(1);
                out.put_block(value);
                put_number(*expires_at_ms, out);
            }
            Action::Delete => out.put_u8(2),
            Action::Renew(expires_at_ms) => {
                out.put_u8(3);
                out.put_varint(*expires_at_ms);
            }
        }
    }

    fn decode_block(from: &mut Decoder<'_>) -> Decoded<Outcome> {
        match from.u8("outcome")? {
            0 => object(from).map(Outcome::Read),
            1 => number(from).map(Outcome::Written),
            2 => number(from).map(Outcome::Unmet),
            3 => Ok(Outcome::Unavailable),
            _ => Ok(Outcome::Unknown),
        }
    }
}

impl GetStanding {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Decoded<Self> {
        let replicas =
            list(from, |from| Ok((from.varint_u32("partition")?, decode_replica(from)?)));
        Ok(Self { replicas: replicas? })
    }
}

impl Standings {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_varint(self.floor);
        put_list(out, &self.replicas, |standing, out| {
            put_list(out, standing.as_slice(), |standing, out| {
                out.put_u8(standing.is_voter.into());
                standing.since.encode(out);
            });
        });
        for partition in &self.incomplete {
            out.put_varint(u64::from(*partition));
        }
    }
}

impl Call for GetStanding {
    type Reply = Standings;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::GET_STANDING);
        put_list(out, &self.replicas, |(partition, replica), out| {
            out.put_varint(u64::from(*partition));
            out.put_varint(u64::from(replica.0));
        });
    }

    fn decode_block(from: &mut Decoder<'_>) -> Decoded<Standings> {
        let floor = from.varint("floor")?;
        let standing = |from: &mut Decoder<'_>| {
            Ok(Standing { is_voter: from.flag("flag")?, since: Moment::decode(from)? })
        };
        let replicas = list(from, |from| Ok(list(from, standing)?.pop()))?;
        let rest = || (from.remaining() > 0).then(|| from.varint_u32("partition"));
        Ok(Standings {
            floor,
            replicas,
            incomplete: std::iter::from_fn(rest).collect::<Decoded<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{arrived, replied};
    use super::super::{Reply, Request};
    use super::*;
    use starling_domain::register::Ballot;

    #[test]
    fn requests_and_responses_cross_the_wire() {
        let (key, moment) = (Key::new("b", "k").unwrap(), Moment { process: 7, count: 300 });
        let (object, replica) =
            (Arc::new(Object::promise(Ballot { round: 1, id: 2 })), ReplicaId(2));
        for state in [Ok(object.clone()), Err(9)] {
            let offer = state.clone().ok();
            let vote = Vote { replica, key: key.clone(), offer, known: vec![moment] };
            assert_eq!(arrived(&vote), Request::Vote(vote));
            let clock = state.is_ok().then_some(1 << 40);
            let voted = Voted { moment, fence: 3, is_voter: true, is_current: false, state, clock };
            assert_eq!(replied::<Vote>(Reply::Voted(voted.clone())), Some(voted));
        }
        for (version, action, outcome) in [
            (None, Action::Read, Outcome::Read(object)),
            (Some(1), Action::Put("1".into(), Some(5)), Outcome::Written(Some(2))),
            (None, Action::Put("1".into(), None), Outcome::Unmet(None)),
            (None, Action::Delete, Outcome::Unavailable),
            (None, Action::Renew(5), Outcome::Unknown),
        ] {
            let command = Command { condition: Condition::is(version), action };
            let ttl_ms = version.map(|_| 9);
            let propose = Propose { key: key.clone(), command, ttl_ms };
            assert_eq!(arrived(&propose), Request::Propose(propose));
            assert_eq!(replied::<Propose>(Reply::Proposed(outcome.clone())), Some(outcome));
        }
        let request = GetStanding { replicas: vec![(500, replica)] };
        assert_eq!(arrived(&request), Request::GetStanding(request));
        let replicas = vec![None, Some(Standing { is_voter: true, since: moment })];
        let standings = Standings { floor: 4, replicas, incomplete: vec![3, 500] };
        assert_eq!(replied::<GetStanding>(Reply::Standings(standings.clone())), Some(standings));
    }
}
