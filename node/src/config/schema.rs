//! What a configuration file may hold: sections of settings, each with its default and bounds.
//!
//! The settings themselves are declared in [`settings`](super::settings), with the macro below.

use std::fmt;

/// A section of the file, which becomes one struct.
#[derive(Debug)]
pub(super) struct Section {
    /// Path in the file. Empty: the top of the file. `members[]` is every entry of the list
    /// `members`, `buckets{}` every bucket by its name.
    pub(super) path: &'static str,
    /// Its settings, in the order of the printed example.
    pub(super) settings: &'static [Setting],
}

/// One setting.
#[derive(Debug)]
pub(super) struct Setting {
    pub(super) name: &'static str,
    /// Explains it to operators.
    pub(super) help: &'static str,
    pub(super) default: Default,
    pub(super) allowed: Allowed,
}

/// Value of a setting that the file leaves out.
#[derive(Clone, Copy, Debug)]
pub(super) enum Default {
    /// There is none: the file must have the setting.
    Required,
    Number(u64),
    Text(&'static str),
    Flag(bool),
    /// Value of the first of these settings that the file has; else the default of the last.
    SameAs(&'static [&'static str]),
}

/// Values that a setting may have. Error messages show it after "allowed:".
#[derive(Clone, Copy, Debug)]
pub(super) enum Allowed {
    Name,
    Path,
    /// A path, or an empty text.
    PathOrNone,
    /// `host:port`.
    Address,
    /// A whole number from the first to the second.
    Between(u64, u64),
    /// A power of two from the first to the second.
    PowerOfTwo(u64, u64),
    /// Number of replicas that must answer.
    Quorum,
    /// Names, as a list or separated by commas.
    Names,
    /// Addresses, as a list or separated by commas.
    Addresses,
    OneOf(&'static [&'static str]),
    /// `true` or `false`.
    Flag,
}

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name => f.write_str("1 to 64 letters, digits, \"-\", \"_\" or \".\""),
            Self::Path => f.write_str("a path"),
            Self::PathOrNone => f.write_str("a path, or \"\" for none"),
            Self::Address => f.write_str("host:port, such as 10.0.0.5:7001"),
            Self::Between(min, max) => write!(f, "a whole number from {min} to {max}"),
            Self::PowerOfTwo(min, max) => write!(f, "a power of two from {min} to {max}"),
            Self::Quorum => f.write_str(
                "one, quorum, local, all, each, global, or a number from 1 to replication.n",
            ),
            Self::Names => f.write_str("a list of names"),
            Self::Addresses => f.write_str("a list of host:port, such as [10.0.0.5:7001]"),
            Self::OneOf([first @ .., last]) => write!(f, "{} or {last}", first.join(", ")),
            Self::OneOf([]) => f.write_str("nothing"),
            Self::Flag => f.write_str("true or false"),
        }
    }
}

/// Declares sections of settings:
///
/// ```text
/// /// Explains the section.
/// "path" Struct {
///     /// Explains the setting, in rustdoc and in `starling config --example`.
///     name: type = default, allowed;
/// }
/// ```
///
/// Each section becomes a struct with a field for each setting, and a row of `SECTIONS`, from which
/// the file is read and the example is printed. Fields after `with` hold other sections.
macro_rules! settings {
    ($(
        $(#[doc = $about:literal])+
        $path:literal $Section:ident {
            $(
                $(#[doc = $help:literal])+
                $name:ident: $type:ty = $default:expr, $allowed:expr;
            )+
        }
        $(with {
            $(
                $(#[$inner_about:meta])+
                $inner:ident: $inner_type:ty;
            )+
        })?
    )+) => {
        $(
            $(#[doc = $about])+
            #[derive(Clone, Debug, PartialEq, serde::Deserialize, serde::Serialize)]
            pub struct $Section {
                $(
                    $(#[doc = $help])+
                    pub $name: $type,
                )+
                $($(
                    $(#[$inner_about])+
                    pub $inner: $inner_type,
                )+)?
            }
        )+

        /// Every section, in the order of the printed example.
        pub(super) const SECTIONS: &[Section] = &[$(
            Section {
                path: $path,
                settings: &[$(
                    Setting {
                        name: stringify!($name),
                        help: concat!($($help),+),
                        default: $default,
                        allowed: $allowed,
                    },
                )+],
            },
        )+];
    };
}

pub(super) use settings;
