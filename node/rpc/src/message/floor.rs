//! The request to raise a node's floor: the round up to which it refuses the ballots of registers.

use bytes::BufMut;

use super::extension::RAISE_FLOOR;
use super::{Call, Reply};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::formats::FormatLevel;

/// Asks a node to raise its floor. The reply says that this is durable. A lost one is repeated with
/// its import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaiseFloor(pub u64);

impl RaiseFloor {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.varint("floor").map(Self)
    }

    /// Encodes the response.
    pub fn respond((): ()) -> Reply {
        Reply::Report(Vec::new())
    }
}

impl Call for RaiseFloor {
    type Reply = ();

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(RAISE_FLOOR);
        out.put_varint(self.0);
    }

    fn reply(from: Reply) -> Option<()> {
        (from == Self::respond(())).then_some(())
    }

    fn level(&self) -> FormatLevel {
        FormatLevel::CATALOG
    }
}

#[cfg(test)]
mod tests {
    use super::super::extension::Extension;
    use super::*;

    #[test]
    fn floor_crosses_the_wire() {
        let mut bytes = Vec::new();
        RaiseFloor(300).encode(&mut bytes);
        assert_eq!(bytes, [132, 172, 2]);
        let arrived = Extension::decode(&mut Decoder::new(&bytes));
        assert_eq!(arrived, Ok(Extension::RaiseFloor(RaiseFloor(300))));
        assert_eq!([RaiseFloor::respond(()), Reply::Pong].map(RaiseFloor::reply), [Some(()), None]);
    }
}
