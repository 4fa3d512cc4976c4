//! The types of arguments in the table of calls: how each is decoded, and how it is printed.

use std::marker::PhantomData;
use std::rc::Rc;
use std::time::Duration;

use libc::{E2BIG, EINVAL};
use linux_raw_sys::general::timespec;

use crate::linux::fs::file::Open;
use crate::linux::fs::paths::{At, HERE};
use crate::linux::fs::status::Subject;
use crate::linux::memory::layouts::Plain;
use crate::linux::memory::pointer::{Buffers, Ptr};
use crate::linux::memory::{Memory, PAGE};
use crate::linux::net::address::Address;
use crate::linux::task::loader::TEXT_BYTES_MAX;
use crate::linux::task::thread::Thread;
use crate::linux::time::formats::Time as _;
use crate::linux::{Error, Result, errno, require};

/// The most that is shown of a buffer or a string, and of a list.
const SHOWN_BYTES_MAX: usize = 64;
const SHOWN_ITEMS_MAX: usize = 32;

/// The longest argument or variable of a program, as on Linux.
const STRING_BYTES_MAX: u64 = 32 * PAGE;

/// A type of argument. Each function gets the registers from the argument's first one on.
pub(super) trait Argument {
    const REGISTERS: usize = 1;
    type Value<'a>;

    fn decode<'a>(t: &'a Thread, words: &[u64]) -> Result<Self::Value<'a>>;

    /// Its text after a call with this result. `None`: its registers are shown as they are.
    fn show(_t: &Thread, _words: &[u64], _result: Option<u64>) -> Option<String> {
        None
    }
}

/// Takes the registers of an `A` from `words`.
fn take<'a, A: Argument>(words: &mut &'a [u64]) -> &'a [u64] {
    words.split_off(..A::REGISTERS).expect("no call has more than six")
}

pub(super) fn decode<'a, A: Argument>(t: &'a Thread, words: &mut &[u64]) -> Result<A::Value<'a>> {
    A::decode(t, take::<A>(words))
}

pub(super) fn show<A: Argument>(t: &Thread, words: &mut &[u64], result: Option<u64>) -> String {
    let words = take::<A>(words);
    A::show(t, words, result).unwrap_or_else(|| raw(words))
}

pub(super) fn raw(words: &[u64]) -> String {
    let one = |word: &u64| if *word < 10 { word.to_string() } else { format!("{word:#x}") };
    words.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// Declares types of arguments: `Name[registers] -> value = decoding; text;`.
macro_rules! arguments {
    ($t:ident, $w:ident, $result:ident;
     $($(#[$doc:meta])* $name:ident[$count:literal]
        -> $value:ty = $decode:expr; $show:expr;)*) => {$(
        $(#[$doc])*
        pub(super) struct $name;

        impl Argument for $name {
            const REGISTERS: usize = $count;
            type Value<'a> = $value;

            fn decode<'a>($t: &'a Thread, $w: &[u64]) -> Result<Self::Value<'a>> {
                let _may_be_unused = $t;
                $decode
            }

            fn show($t: &Thread, $w: &[u64], $result: Option<u64>) -> Option<String> {
                let _may_be_unused = ($t, $w, $result);
                $show
            }
        }
    )*};
}

arguments! { t, w, result;
    /// An address that is not followed, or a word whose meaning depends on a command.
    Word[1] -> u64 = Ok(w[0]); None;
    /// The type and the permissions of a file.
    Mode[1] -> u32 = Ok(w[0] as u32); Some(format!("0{:o}", w[0] as u32));
    /// A place in a file, or its length.
    Offset[1] -> u64 = require(w[0] as i64 >= 0, EINVAL).map(|()| w[0]); i64::show(t, w, result);
    /// A time limit. `None`: it is negative.
    Millis[1] -> Option<Duration> = Ok(u64::try_from(w[0] as i32).ok().map(Duration::from_millis));
        i32::show(t, w, result);
    /// A `timespec` that is read.
    Span[1] -> Duration = In::<timespec>::decode(t, w)?.duration();
        Some(format!("{:?}", Self::decode(t, w).ok()?));
    /// The number of a descriptor, open or not.
    Number[1] -> u64 = Ok(w[0]); i32::show(t, w, result);
    /// The number of an open descriptor.
    OpenNumber[1] -> u64 = Fd::decode(t, w).map(|_| w[0]); i32::show(t, w, result);
    /// An open descriptor.
    Fd[1] -> Rc<Open> = t.process.descriptors.get(w[0]); i32::show(t, w, result);
    /// A C string.
    Text[1] -> Vec<u8> = t.process.memory.text(w[0]);
        Some(format!("\"{}\"", Self::decode(t, w).ok()?.escape_ascii()));
    /// A list of C strings that ends with a null pointer.
    Texts[1] -> Vec<Vec<u8>> = strings(&t.process.memory, w[0]);
        Some(list(Self::decode(t, w).ok()?.iter().map(|text| quoted(text))));
    /// A path from the working folder.
    Path[1] -> At = PathAt::decode(t, &[HERE, w[0]]); Text::show(t, w, result);
    /// The descriptor of a folder, and a path from there.
    PathAt[2] -> At = Ok(At { folder: w[0], text: Text::decode(t, &w[1..])?, follows: true });
        Some(match (w[0] as i32, Text::show(t, &w[1..], result)?) {
            (libc::AT_FDCWD, path) => format!("AT_FDCWD, {path}"),
            (folder, path) => format!("{folder}, {path}"),
        });
    /// The file that a path leads to.
    ByPath[1] -> Subject = Ok(Subject::Path(Path::decode(t, w)?, 0)); Text::show(t, w, result);
    /// The same, or the symbolic link at the end of the path.
    ByLink[1] -> Subject = Ok(Subject::Path(Path::decode(t, w)?, libc::AT_SYMLINK_NOFOLLOW));
        Text::show(t, w, result);
    /// The file of a descriptor.
    ByFd[1] -> Subject = Fd::decode(t, w).map(Subject::Open); i32::show(t, w, result);
    /// The address and the number of bytes that are read.
    Source[2] -> Buffers<'a> = Ok(Buffers::one(t.process.memory.pointer(w[0]), w[1]));
        Some(format!("{}, {}", start_of(&Self::decode(t, w).ok()?, u64::MAX)?, w[1]));
    /// The same for bytes that are written. The result of the call says how many.
    Target[2] -> Buffers<'a> = Source::decode(t, w);
        Some(format!("{}, {}", start_of(&Self::decode(t, w).ok()?, result?)?, w[1]));
    /// An array of `iovec`, and its length.
    Vector[2] -> Buffers<'a> = Buffers::list(t.process.memory.pointer(w[0]), w[1]);
        Some(format!("[{}], {}", start_of(&Self::decode(t, w).ok()?, result?)?, w[1]));
    /// The address and the `socklen_t` of bytes that are read at once.
    Bytes[2] -> Vec<u8> = require(w[1] as i32 >= 0, EINVAL)
        .and_then(|()| Source::decode(t, &[w[0], u64::from(w[1] as u32)])?.contents());
        Source::show(t, w, result);
    /// A socket address, and its length.
    Name[2] -> Address = Address::parse(&Bytes::decode(t, w)?);
        match Self::decode(t, w).ok()? {
            Address::Inet(address) => Some(address.to_string()),
            Address::Unix(name) => Some(quoted(&name)),
            Address::None | Address::Netlink(_) => None,
        };
    /// An address, and a pointer to the room there, which the call replaces by a length.
    Room[2] -> Reply<'a> =
        Ok(Reply { to: t.process.memory.pointer(w[0]), len: t.process.memory.pointer(w[1]) }); None;
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Argument for $type {
            type Value<'a> = Self;

            fn decode(_: &Thread, words: &[u64]) -> Result<Self> {
                Ok(words[0] as Self)
            }

            fn show(_: &Thread, words: &[u64], _: Option<u64>) -> Option<String> {
                Some((words[0] as Self).to_string())
            }
        }
    )*};
}
numbers!(i32, u32, i64, u64);

/// A pointer to a `T` that is read at once.
pub(super) struct In<T>(PhantomData<T>);

impl<T: Plain> Argument for In<T> {
    type Value<'a> = T;

    fn decode(t: &Thread, words: &[u64]) -> Result<T> {
        t.process.memory.read(words[0])
    }
}

/// A pointer to a `T` that the call follows itself.
pub(super) struct To<T>(PhantomData<T>);

impl<T: Plain> Argument for To<T> {
    type Value<'a> = Ptr<'a, T>;

    fn decode<'a>(t: &'a Thread, words: &[u64]) -> Result<Ptr<'a, T>> {
        Ok(t.process.memory.pointer(words[0]))
    }
}

/// A pointer that may be null.
impl<A: Argument> Argument for Option<A> {
    const REGISTERS: usize = A::REGISTERS;
    type Value<'a> = Option<A::Value<'a>>;

    fn decode<'a>(t: &'a Thread, words: &[u64]) -> Result<Self::Value<'a>> {
        (words[0] != 0).then(|| A::decode(t, words)).transpose()
    }

    fn show(t: &Thread, words: &[u64], result: Option<u64>) -> Option<String> {
        A::show(t, words, result)
    }
}

/// Where a socket address or the value of an option goes.
#[derive(Clone, Copy)]
pub(super) struct Reply<'a> {
    pub(super) to: Ptr<'a, u8>,
    pub(super) len: Ptr<'a, i32>,
}

impl Reply<'_> {
    /// Writes as much as fits, and the length of that.
    pub(super) fn value(self, bytes: &[u8]) -> Result {
        let len = bytes.len().min(usize::try_from(self.len.read()?).or(errno(EINVAL))?);
        self.to.write_array(&bytes[..len])?;
        self.len.write(&(len as i32))
    }

    /// Writes as much as fits, and the whole length, unless the pointer is null.
    pub(super) fn address(self, address: &Address) -> Result {
        if self.to.address == 0 {
            return Ok(0);
        }
        let bytes = address.encode();
        self.value(&bytes)?;
        self.len.write(&(bytes.len() as i32))
    }
}

/// Reads a list of C strings that ends with a null pointer.
fn strings(memory: &Memory, mut at: u64) -> Result<Vec<Vec<u8>>> {
    let (mut all, mut room) = (Vec::new(), TEXT_BYTES_MAX);
    while let Some(address) = memory.read_optional::<u64>(at)?.filter(|address| *address != 0) {
        let len = memory.readable(address, STRING_BYTES_MAX);
        let text = memory.with(address, len, |bytes| {
            bytes.iter().position(|byte| *byte == 0).map(|end| bytes[..end].to_vec())
        })?;
        let number = if len as u64 == STRING_BYTES_MAX { E2BIG } else { libc::EFAULT };
        let text = text.ok_or(Error::Errno(number))?;
        room = room.checked_sub(text.len() as u64 + 9).ok_or(Error::Errno(E2BIG))?;
        all.push(text);
        at += 8;
    }
    Ok(all)
}

fn quoted(bytes: &[u8]) -> String {
    let more = if bytes.len() > SHOWN_BYTES_MAX { "..." } else { "" };
    format!("\"{}\"{more}", bytes[..bytes.len().min(SHOWN_BYTES_MAX)].escape_ascii())
}

fn start_of(buffers: &Buffers<'_>, len: u64) -> Option<String> {
    Some(quoted(&buffers.gather(0, (len as usize).min(SHOWN_BYTES_MAX + 1)).ok()?))
}

fn list(mut items: impl Iterator<Item = String>) -> String {
    let mut shown: Vec<String> = items.by_ref().take(SHOWN_ITEMS_MAX).collect();
    shown.extend(items.next().map(|_| "...".to_owned()));
    format!("[{}]", shown.join(", "))
}
