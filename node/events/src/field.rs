//! The types that an event can hold.

/// What a number stands for. It decides how people see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// A count, a size or a serial number.
    Number,
    /// A hash.
    Hash,
    /// The token or the word of a key.
    Key,
    /// The word of a write's dot.
    Write,
    /// The hash of a member's name.
    Member,
    /// The index of a member in the ring.
    Index,
    /// The number of a ring.
    Ring,
    /// The id of a fault in the plan.
    Fault,
}

/// A value that fits one of the two numbers of an event. [`fields!`](crate::fields) implements it.
pub trait Field {
    /// What the number stands for.
    const MEANING: Meaning;
    /// The value as a number.
    fn pack(self) -> u64;
    /// The inverse of [`pack`](Self::pack). It takes any number, and never panics.
    fn unpack(number: u64) -> Self;
}

/// Implements [`Field`]. Each line is `type: meaning, pack, unpack;`.
#[macro_export]
macro_rules! fields {
    ($($type:ty: $meaning:ident, |$value:ident| $pack:expr, |$number:ident| $unpack:expr;)+) => {$(
        impl $crate::Field for $type {
            const MEANING: $crate::Meaning = $crate::Meaning::$meaning;
            #[inline]
            fn pack(self) -> u64 {
                let $value = self;
                $pack
            }
            #[inline]
            fn unpack($number: u64) -> Self {
                $unpack
            }
        }
    )+};
}

fields! {
    u64: Number, |value| value, |n| n;
    u32: Number, |value| value.into(), |n| n as u32;
    u16: Number, |value| value.into(), |n| n as u16;
    usize: Number, |value| value as u64, |n| n as usize;
    i64: Number, |value| value.cast_unsigned(), |n| n.cast_signed();
    bool: Number, |value| value.into(), |n| n != 0;
    Option<u32>: Number, |value| value.map_or(u64::MAX, u64::from), |n| n.try_into().ok();
    (u32, u32): Number, |v| u64::from(v.0) << 32 | u64::from(v.1), |n| ((n >> 32) as u32, n as u32);
}
