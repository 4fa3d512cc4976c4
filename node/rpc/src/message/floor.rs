//! The request to raise a node's floor: the round up to which it refuses the ballots of registers.

use bytes::BufMut;

use super::Call;
use super::calls::tag;
use starling_domain::codec::{DecodeError, Decoder, Encode};

/// Asks a node to raise its floor. The reply says that this is durable. A lost one is repeated with
/// its import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaiseFloor(pub u64);

impl RaiseFloor {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.varint("floor").map(Self)
    }
}

impl Call for RaiseFloor {
    type Reply = ();

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::RAISE_FLOOR);
        out.put_varint(self.0);
    }

    fn decode_block(from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        if from.remaining() > 0 {
            return Err(DecodeError::Invalid("reply to a floor"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{arrived, replied};
    use super::super::{Reply, Request};
    use super::*;

    #[test]
    fn floor_crosses_the_wire() {
        let mut bytes = Vec::new();
        RaiseFloor(300).encode(&mut bytes);
        assert_eq!(bytes, [132, 172, 2]);
        assert_eq!(arrived(&RaiseFloor(300)), Request::RaiseFloor(RaiseFloor(300)));
        assert_eq!([Reply::FloorRaised, Reply::Pong].map(replied::<RaiseFloor>), [Some(()), None]);
    }
}
