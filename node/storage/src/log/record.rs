//! A record of the log: one accepted change. The [parent](super) has the layout.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};

use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::Key;
use starling_domain::object::Object;

const PUT: u8 = 1;
const HINT: u8 = 2;
const HINT_DONE: u8 = 3;

/// Most bytes that a record takes beside its names, keys and objects.
pub(crate) const RECORD_OVERHEAD_BYTES: usize = 32;

/// One accepted change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    /// This node now holds `object` under `key`.
    Put { key: Key, object: Object },
    /// This node now keeps `object` for the member `owner`.
    Hint { owner: Arc<str>, key: Key, object: Object, since_ms: u64 },
    /// The hint is removed, unless a newer one with another digest has replaced it.
    HintDone { owner: Arc<str>, key: Key, digest: u64 },
}

impl Record {
    /// Appends a put of an encoded object.
    pub(crate) fn encode_put(key: &Key, object: &[u8], out: &mut BytesMut) {
        out.put_u8(PUT);
        key.encode(out);
        out.put_slice(object);
    }

    pub(crate) fn encode_hint(
        owner: &str,
        key: &Key,
        object: &Object,
        since_ms: u64,
        out: &mut BytesMut,
    ) {
        out.put_u8(HINT);
        out.put_block(owner.as_bytes());
        key.encode(out);
        object.encode(out);
        out.put_varint(since_ms);
    }

    pub(crate) fn encode_hint_done(owner: &str, key: &Key, digest: u64, out: &mut BytesMut) {
        out.put_u8(HINT_DONE);
        out.put_block(owner.as_bytes());
        key.encode(out);
        out.put_u64(digest);
    }

    /// Decodes the record at the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if this release knows no such record.
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8("record kind")? {
            PUT => Self::Put { key: Key::decode(from)?, object: Object::decode(from)? },
            HINT => Self::Hint {
                owner: from.str("owner")?.into(),
                key: Key::decode(from)?,
                object: Object::decode(from)?,
                since_ms: from.varint("hint time")?,
            },
            HINT_DONE => Self::HintDone {
                owner: from.str("owner")?.into(),
                key: Key::decode(from)?,
                digest: from.u64("digest")?,
            },
            _ => return Err(DecodeError::Invalid("record kind")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use starling_domain::causality::{Actor, CausalContext, Dot, NodeId};
    use starling_domain::object::{Content, Sibling};

    #[test]
    fn records_round_trip() {
        let key = Key::new("b", "k").unwrap();
        let dot = Dot { actor: Actor { node: NodeId(0xaa), epoch: 2 }, counter: 1 };
        let content = Content::Value(b"1".as_slice().into());
        let mut object = Object::new();
        let new = Sibling { dot, content, written_at_ms: 7, expires_at_ms: None };
        object.write(&CausalContext::new(), new);

        let mut out = BytesMut::new();
        let mut ends = Vec::new();
        Record::encode_put(&key, &object.to_bytes(), &mut out);
        ends.push(out.len());
        Record::encode_hint("n2", &key, &object, 300, &mut out);
        ends.push(out.len());
        Record::encode_hint_done("n2", &key, 0x1122, &mut out);
        ends.push(out.len());

        let starts = std::iter::once(0).chain(ends.iter().copied());
        let hex = |bytes: &[u8]| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
        let lines: Vec<_> = starts.zip(&ends).map(|(from, to)| hex(&out[from..*to])).collect();
        // Kind, owner, key, object, since or digest.
        insta::assert_snapshot!(lines.join("\n"), @r#"
        010162016b010100000000000000aa0201000100000000000000aa020107010131
        02026e320162016b010100000000000000aa0201000100000000000000aa020107010131ac02
        03026e320162016b0000000000001122
        "#);

        let mut from = Decoder::new(&out);
        let owner: Arc<str> = "n2".into();
        let put = Record::Put { key: key.clone(), object: object.clone() };
        assert_eq!(Record::decode(&mut from), Ok(put));
        let hint = Record::Hint { owner: owner.clone(), key: key.clone(), object, since_ms: 300 };
        assert_eq!(Record::decode(&mut from), Ok(hint));
        assert_eq!(Record::decode(&mut from), Ok(Record::HintDone { owner, key, digest: 0x1122 }));
        assert_eq!(from.finish(), Ok(()));
        assert!(Record::decode(&mut Decoder::new(&[4])).is_err());
    }
}
