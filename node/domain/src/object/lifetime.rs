//! Finds the value whose lifetime a client changes without sending the value.
//!
//! The client means the one value that it has read. If there are several, or another one by now, it
//! cannot mean them.

use bytes::Bytes;

use super::Object;
use crate::causality::CausalContext;
use starling_runtime::mutant;

/// Why there is no such value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoSuchValue {
    /// All values are deleted or expired.
    Gone,
    /// There are so many siblings.
    Siblings(usize),
    /// Another value is there, which the client has not seen.
    Replaced,
}

/// Returns the one value that `object` shows at `now_ms` (Unix milliseconds). `seen`: the context
/// of the client; `None` if it means whatever is there.
///
/// # Errors
/// [`NoSuchValue`].
pub fn value_of<'a>(
    object: &'a Object,
    seen: Option<&CausalContext>,
    now_ms: u64,
) -> Result<&'a Bytes, NoSuchValue> {
    if mutant("keep-alive-needs-a-ttl")
        && object.siblings().iter().all(|s| s.expires_at_ms.is_none())
    {
        return Err(NoSuchValue::Gone);
    }
    let value = match object.shown(now_ms).as_slice() {
        [] | [(_, None)] => return Err(NoSuchValue::Gone),
        [(_, Some(value))] => *value,
        several => return Err(NoSuchValue::Siblings(several.len())),
    };
    // A retry may have stored it twice. It is enough to have seen one of the two.
    let mut same = object.siblings().iter().filter(|s| s.visible(now_ms) == Some(value));
    let is_seen = seen.is_none_or(|seen| same.any(|sibling| seen.contains(sibling.dot)));
    let is_seen = is_seen && (seen.is_some() || !mutant("keep-alive-needs-a-context"));
    if is_seen { Ok(value) } else { Err(NoSuchValue::Replaced) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Actor, Dot, NodeId};
    use crate::object::{Content, Sibling};

    /// Writes without a context, as (value, time of expiry).
    fn object(writes: &[(Option<&'static str>, Option<u64>)]) -> Object {
        let mut object = Object::new();
        for (at, (value, expires_at_ms)) in writes.iter().enumerate() {
            let content = value.map_or(Content::Tombstone, |value| Content::Value(value.into()));
            let new =
                Sibling { dot: dot(at), content, written_at_ms: 0, expires_at_ms: *expires_at_ms };
            object.write(&CausalContext::new(), new);
        }
        object
    }

    fn dot(at: usize) -> Dot {
        Dot { actor: Actor { node: NodeId(at as u64), epoch: 1 }, counter: 1 }
    }

    #[test]
    fn client_means_the_one_value_that_it_has_seen() {
        let first: CausalContext = std::iter::once(dot(0)).collect();
        for (writes, all, seen) in [
            (&[][..], Err(NoSuchValue::Gone), Err(NoSuchValue::Gone)),
            (&[(None, None)], Err(NoSuchValue::Gone), Err(NoSuchValue::Gone)),
            (&[(Some("1"), Some(9))], Err(NoSuchValue::Gone), Err(NoSuchValue::Gone)),
            (&[(Some("1"), Some(11))], Ok("1"), Ok("1")),
            (&[(Some("1"), Some(9)), (Some("2"), None)], Ok("2"), Err(NoSuchValue::Replaced)),
            (&[(Some("1"), None), (Some("1"), Some(11))], Ok("1"), Ok("1")),
            (
                &[(Some("1"), None), (Some("2"), None)],
                Err(NoSuchValue::Siblings(2)),
                Err(NoSuchValue::Siblings(2)),
            ),
        ] {
            let object = object(writes);
            let found = |seen| value_of(&object, seen, 10).map(|value| value.as_ref());
            assert_eq!(found(None), all.map(str::as_bytes), "{writes:?}");
            assert_eq!(found(Some(&first)), seen.map(str::as_bytes), "{writes:?}");
        }
    }

    #[test]
    fn of_equal_values_the_longest_lifetime_is_shown() {
        for (first, second, longest) in
            [(Some(20), Some(30), Some(30)), (Some(30), Some(20), Some(30)), (Some(20), None, None)]
        {
            let object = object(&[(Some("1"), first), (Some("1"), second)]);
            let shown = object.shown(10);
            assert_eq!(shown.len(), 1);
            assert_eq!(shown[0].0.expires_at_ms, longest);
        }
    }
}
