//! Typed events. This crate is internal: any release may change it.
//!
//! A trace and the flight recorder hold an event as a name and two numbers. [`events!`] declares
//! what those mean, once. Emitters construct the event's struct, and readers use [`match_event!`].
//!
//! ```
//! use starling_events::{events, match_event};
//!
//! events! {
//!     [Counted]
//!     LogCut { segment: u32, bytes: u64 } "cuts {bytes} bytes off its log";
//!     BatchBegun { _, batch: u64 } "begins a batch";
//! }
//!
//! let packed = BatchBegun { batch: 7 }.pack();
//! assert_eq!((packed.name, packed.numbers), ("batch_begun", [0, 7]));
//! let number = match_event!(packed, {
//!     LogCut { bytes: number } | BatchBegun { batch: number } if number > 0 => number,
//!     _ => 0,
//! });
//! assert_eq!(number, 7);
//! ```
//!
//! Words can name only the fields of their event:
//!
//! ```compile_fail,E0080
//! starling_events::events! { [Step] LogCut { bytes: u64 } "cuts {size} bytes"; }
//! ```

// It has only a build script.
#[cfg(feature = "install-check")]
use starling_install_check as _;

mod field;
mod kind;
pub mod world;

pub use field::{Field, Meaning};
pub use kind::{Kind, Name, Names, Role};

/// An event as a trace holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packed<'a> {
    /// The name, in `snake_case`.
    pub name: &'a str,
    /// The token and the detail.
    pub numbers: [u64; 2],
}

/// Declares the events of a module, and `ALL`, the list of their [`Kind`]s.
///
/// Below a `[`[`Role`]`]`, each event has a type, up to two [`Field`]s, and its words. The type in
/// `snake_case` is its name. The first field is packed into the token, and the second into the
/// detail; `_` skips the token. After a first line `#![note(function)]`, each event has a method
/// `note` that passes it to that function.
#[macro_export]
macro_rules! events {
    (#![note $sink:tt] $($rest:tt)*) => { $crate::events!(@all $sink $($rest)*); };
    (@all $sink:tt $([$role:ident] $(
        $(#[$doc:meta])*
        $name:ident $({ $(_)? $($a:ident: $A:ty)? $(, $b:ident: $B:ty)? })? $words:literal;
    )+)+) => {
        $($(
            $crate::events! {
                @struct [$(#[$doc])* #[doc = $words]] $name $($($a: $A,)? $($b: $B,)?)?
            }

            impl $name {
                /// The name in traces.
                pub const NAME: &'static str = $crate::Name::of(stringify!($name)).as_str();

                /// The event as a trace holds it.
                #[inline]
                pub fn pack(self) -> $crate::Packed<'static> {
                    let token = 0 $($(| $crate::Field::pack(self.$a))?)?;
                    let detail = 0 $($(| $crate::Field::pack(self.$b))?)?;
                    $crate::Packed { name: Self::NAME, numbers: [token, detail] }
                }

                /// Returns `None` for an event with another name.
                #[inline]
                pub fn unpack(event: $crate::Packed<'_>) -> Option<Self> {
                    if event.name != Self::NAME {
                        return None;
                    }
                    Some(Self { $(
                        $($a: $crate::Field::unpack(event.numbers[0]),)?
                        $($b: $crate::Field::unpack(event.numbers[1]),)?
                    )? })
                }

                $crate::events!(@note $sink);
            }
        )+)+

        /// The events of this module, in the order of their declarations.
        pub const ALL: &[$crate::Kind] = &[$($(
            $crate::Kind::new($name::NAME, $crate::Role::$role, $words, [
                $crate::events!(@field $($($a: $A)?)?),
                $crate::events!(@field $($($b: $B)?)?),
            ]),
        )+)+];

        #[test]
        fn events_round_trip() {
            for numbers in $crate::samples() {
                $($(
                    let event = $name::unpack($crate::Packed { name: $name::NAME, numbers });
                    let again = event.and_then(|event| $name::unpack(event.pack()));
                    assert!(event.is_some() && again == event, "{event:?} became {again:?}");
                )+)+
            }
        }
    };
    (@struct [$($doc:tt)*] $name:ident) => {
        $($doc)* #[cfg_attr(test, derive(Clone, Copy, Debug, PartialEq))]
        pub struct $name;
    };
    (@struct [$($doc:tt)*] $name:ident $($field:ident: $type:ty,)+) => {
        $($doc)* #[cfg_attr(test, derive(Clone, Copy, Debug, PartialEq))]
        pub struct $name { $(#[doc = stringify!($field)] pub $field: $type,)+ }
    };
    (@field) => { None };
    (@field $field:ident: $type:ty) => {
        Some((stringify!($field), <$type as $crate::Field>::MEANING))
    };
    (@note ()) => {};
    (@note ($sink:path)) => {
        /// Emits the event.
        #[inline]
        pub fn note(self) {
            let event = self.pack();
            $sink(event.name, event.numbers[0], event.numbers[1]);
        }
    };
    ([$role:ident] $($rest:tt)*) => { $crate::events!(@all () [$role] $($rest)*); };
}

/// A `match` on a [`Packed`] event. Patterns are events, and leave out the fields that they do not
/// need. Each arm ends with a comma, and the last one is `_`.
#[macro_export]
macro_rules! match_event {
    ($event:expr, {
        $($($($path:ident)::+ $({ $($field:ident $(: $pattern:pat)?),+ })?)|+
            $(if $guard:expr)? => $arm:expr,)+
        _ => $other:expr,
    }) => {
        $crate::match_event!(@chain $event, $other, $(
            $([$($path)::+] { $($($field $(: $pattern)?,)+)? .. })+ (true $(&& $guard)?) $arm,
        )+)
    };
    (@chain $event:expr, $other:expr, $(
        $([$($path:tt)+] { $($fields:tt)+ })+ ($guard:expr) $arm:expr,
    )+) => {{
        let event: $crate::Packed<'_> = $event;
        $($(
            if let Some($($path)+ { $($fields)+ }) = $($path)+::unpack(event) && $guard {
                $arm
            } else
        )+)+ { $other }
    }};
}

/// Numbers for the round-trip tests: the edges, and random ones of each width from a fixed seed.
pub fn samples() -> impl Iterator<Item = [u64; 2]> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = move || {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        state.rotate_left(32) >> (state >> 58)
    };
    [[0, u64::MAX], [u64::MAX, 0]].into_iter().chain((0..1_000).map(move |_| [next(), next()]))
}
