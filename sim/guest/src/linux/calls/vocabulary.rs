//! The decoding of flags, commands and options. A value reaches its handler only if it is listed as
//! simulated or as a hint, so none is accepted and ignored by oversight.

use std::marker::PhantomData;

use super::arguments::Argument;
use crate::linux::task::refusals;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, unsupported, withheld};

/// What becomes of a flag, a command or an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Simulated,
    /// It has no effect, and a correct program cannot tell.
    Hint,
    /// It fails with this error, as for a plain user of Linux 6.1 on ext4.
    Refused(i32),
    /// It fails with this error, as on some systems, although most grant it.
    Withheld(i32),
    /// It ends the run with the verdict `harness`.
    Missing,
}

/// The values of an `int` argument.
pub(super) trait Vocabulary {
    /// The bits that together hold one of several values. Each other bit is a flag.
    const CHOICE: u32;
    const WORDS: &[(u32, &str, Class)];
    /// The class of what is not listed.
    const OTHERS: Class;

    /// The listed words in `value`, and the rest of it, if any.
    fn split(value: u32, mut each: impl FnMut(u32, &'static str, Class)) -> Option<u32> {
        let (mut rest, mut is_chosen) = (value, Self::CHOICE == 0);
        for &(word, name, class) in Self::WORDS {
            let is_choice = word & !Self::CHOICE == 0;
            if if is_choice { value & Self::CHOICE == word } else { value & word != 0 } {
                (rest, is_chosen) = (rest & !word, is_chosen || is_choice);
                each(word, name, class);
            }
        }
        (rest != 0 || !is_chosen).then_some(rest)
    }

    /// Passes `value` on if all of it is simulated or a hint.
    fn check(value: u32) -> Result<i32> {
        let mut outcome = Ok(value.cast_signed());
        let rest = Self::split(value, |_, name, class| match class {
            Class::Simulated | Class::Hint => {}
            Class::Refused(error) => outcome = errno(error),
            Class::Withheld(error) => outcome = withheld(error, name),
            Class::Missing => outcome = unsupported(format!(" with {name}")),
        });
        let Some(rest) = rest else { return outcome };
        match Self::OTHERS {
            Class::Simulated | Class::Hint => outcome,
            Class::Refused(error) => errno(error),
            Class::Withheld(error) => {
                let kind = std::any::type_name::<Self>().rsplit(':').next().unwrap_or_default();
                withheld(error, refusals::intern(format!("{kind}_{rest:#x}")))
            }
            Class::Missing => unsupported(format!(" with {rest:#x}")),
        }
    }

    fn text(value: u32) -> String {
        let mut names = Vec::new();
        let rest = Self::split(value, |word, name, _| {
            // A field of several bits, such as a signal, is shown by its value.
            let is_field = (word & !Self::CHOICE).count_ones() > 1;
            names.push(if is_field { format!("{:#x}", value & word) } else { name.to_owned() });
        });
        names.extend(rest.map(|rest| format!("{rest:#x}")));
        if names.is_empty() { "0".to_owned() } else { names.join("|") }
    }
}

/// An argument with the vocabulary `V`.
pub(super) struct Of<V>(PhantomData<V>);

impl<V: Vocabulary> Argument for Of<V> {
    type Value<'a> = i32;

    fn decode(_: &Thread, words: &[u64]) -> Result<i32> {
        V::check(words[0] as u32)
    }

    fn show(_: &Thread, words: &[u64], _: Option<u64>) -> Option<String> {
        Some(V::text(words[0] as u32))
    }
}

/// For [`Vocabulary::CHOICE`]: the argument is a set of flags, or one value.
pub(super) const FLAGS: u32 = 0;
pub(super) const ONE_OF: u32 = u32::MAX;

/// Declares vocabularies: `Name(choice, class of others) { class => words; }`.
macro_rules! vocabularies {
    ($($(#[$doc:meta])* $name:ident($choice:expr, $others:expr) {
        $($class:expr => $($word:ident)+;)*
    })*) => {
        $(
            $(#[$doc])*
            pub(super) struct $name;

            impl Vocabulary for $name {
                const CHOICE: u32 = $choice as u32;
                const WORDS: &[(u32, &str, Class)] =
                    &[$($(($word as u32, stringify!($word), $class),)+)*];
                const OTHERS: Class = $others;
            }
        )*

        #[test]
        fn each_value_has_one_class_and_no_unlisted_one_passes() {
            $(
                assert!(![Simulated, Hint].contains(&$name::OTHERS));
                for (word, name, _) in $name::WORDS {
                    let flags = !$name::CHOICE;
                    let same = $name::WORDS.iter().filter(|(other, ..)| {
                        other == word || other & word & flags != 0
                    });
                    assert_eq!(same.count(), 1, "{name}");
                }
            )*
        }
    };
}
pub(super) use vocabularies;
