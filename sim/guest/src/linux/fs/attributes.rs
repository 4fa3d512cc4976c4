//! Changes of permissions, owners, times and extended attributes. The machine has one user, who
//! owns every file and is not root. A read does not change the time of access, as with `noatime`.

use libc::{EINVAL, ENODATA, ERANGE, S_IFDIR, S_IFMT, S_IFREG};
use starling_world::disk::Attributes;

use super::paths::Node;
use super::status::Subject;
use super::volume;
use crate::linux::task::machine::USER;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// The room for the extended attributes of one file. It is one block, as on ext4.
const EXTENDED_BYTES_MAX: usize = 4_096;

/// Changes the attributes of `subject`. Pipes and sockets have none, and accept any change.
async fn change(
    t: &Thread,
    subject: Subject,
    change: impl FnOnce(&mut Attributes) -> Result<()>,
) -> Result {
    let (status, node) = subject.find(t).await?;
    let Some(stored) = node.as_ref().and_then(Node::stored) else {
        return require(![S_IFREG, S_IFDIR].contains(&(status.mode & S_IFMT)), libc::EROFS)
            .map(|()| 0);
    };
    let now = volume::now_ns();
    stored.update(|attributes| change(attributes).map(|()| attributes.times_ns[2] = now))??;
    Ok(0)
}

pub(crate) async fn set_mode(t: &Thread, subject: Subject, mode: u32) -> Result {
    let set = |attributes: &mut Attributes| {
        attributes.mode = attributes.mode & S_IFMT | mode & 0o7777;
        Ok(())
    };
    change(t, subject, set).await
}

pub(crate) async fn set_owner(t: &Thread, subject: Subject, user: u64, group: u64) -> Result {
    let stays = |id: u64| [u32::MAX, USER as u32].contains(&(id as u32));
    change(t, subject, |_| require(stays(user) && stays(group), libc::EPERM)).await
}

/// `utimensat`.
pub(crate) async fn set_times(t: &Thread, [folder, path, times, flags, ..]: [u64; 6]) -> Result {
    let subject = if path == 0 {
        Subject::Descriptor(folder)
    } else {
        Subject::Path(folder, path, flags as i32)
    };
    let times = t.process.memory.read_optional::<[[i64; 2]; 2]>(times)?;
    store_times(t, subject, times).await
}

/// `utimes` and `futimesat`, which have microseconds.
pub(crate) async fn set_coarse_times(t: &Thread, subject: Subject, times: u64) -> Result {
    let times = t.process.memory.read_optional::<[[i64; 2]; 2]>(times)?;
    let exact = |[seconds, micros]: [i64; 2]| [seconds, micros.saturating_mul(1_000)];
    store_times(t, subject, times.map(|times| times.map(exact))).await
}

/// `utime`, which has seconds.
pub(crate) async fn set_seconds(t: &Thread, subject: Subject, times: u64) -> Result {
    let times = t.process.memory.read_optional::<[i64; 2]>(times)?;
    store_times(t, subject, times.map(|times| times.map(|seconds| [seconds, 0]))).await
}

async fn store_times(t: &Thread, subject: Subject, times: Option<[[i64; 2]; 2]>) -> Result {
    let time = |[seconds, nanos]: [i64; 2]| match nanos {
        libc::UTIME_OMIT => Ok(None),
        libc::UTIME_NOW => Ok(Some(volume::now_ns())),
        0..1_000_000_000 => Ok(Some(i128::from(seconds) * 1_000_000_000 + i128::from(nanos))),
        _ => errno(EINVAL),
    };
    let [accessed, modified] = times.unwrap_or([[0, libc::UTIME_NOW]; 2]).map(time);
    let set = |attributes: &mut Attributes| {
        let [old_access, old_change, _] = attributes.times_ns;
        let new = [accessed?.unwrap_or(old_access), modified?.unwrap_or(old_change)];
        attributes.times_ns[..2].copy_from_slice(&new);
        Ok(())
    };
    change(t, subject, set).await
}

/// The name of an extended attribute.
fn name(t: &Thread, address: u64) -> Result<Vec<u8>> {
    let name = t.process.memory.text(address)?;
    require((1..=255).contains(&name.len()), ERANGE).map(|()| name)
}

/// Only the namespace `user` can be changed.
pub(crate) async fn set_extended(t: &Thread, subject: Subject, a: [u64; 6]) -> Result {
    let (name, flags) = (name(t, a[1])?, a[4] as i32);
    require(a[3] <= 64 << 10, libc::E2BIG)?;
    let value = t.process.memory.bytes(a[2], a[3] as usize)?;
    let set = |Attributes { mode, extended, .. }: &mut Attributes| {
        require(name.starts_with(b"user."), libc::EOPNOTSUPP)?;
        require([S_IFREG, S_IFDIR].contains(&(*mode & S_IFMT)), libc::EPERM)?;
        let exists = extended.contains_key(&name);
        require(!exists || flags & libc::XATTR_CREATE == 0, libc::EEXIST)?;
        require(exists || flags & libc::XATTR_REPLACE == 0, ENODATA)?;
        let others = extended.iter().filter(|other| *other.0 != name);
        let size: usize = others.chain([(&name, &value)]).map(|(a, b)| a.len() + b.len()).sum();
        require(size <= EXTENDED_BYTES_MAX, libc::ENOSPC)?;
        extended.insert(name, value);
        Ok(())
    };
    change(t, subject, set).await
}

pub(crate) async fn remove_extended(t: &Thread, subject: Subject, address: u64) -> Result {
    let name = name(t, address)?;
    change(t, subject, |own| require(own.extended.remove(&name).is_some(), ENODATA)).await
}

pub(crate) async fn get_extended(t: &Thread, subject: Subject, a: [u64; 6]) -> Result {
    let name = name(t, a[1])?;
    let value = attributes_of(t, subject).await?.extended.remove(&name);
    reply(t, &value.ok_or(Error::Errno(ENODATA))?, a[2], a[3])
}

pub(crate) async fn list_extended(t: &Thread, subject: Subject, to: u64, room: u64) -> Result {
    let names = attributes_of(t, subject).await?.extended.into_keys();
    reply(t, &names.flat_map(|name| name.into_iter().chain([0])).collect::<Vec<_>>(), to, room)
}

async fn attributes_of(t: &Thread, subject: Subject) -> Result<Attributes> {
    match subject.find(t).await?.1.as_ref().and_then(Node::stored) {
        Some(stored) => stored.update(|attributes| attributes.clone()),
        None => Ok(Attributes::default()),
    }
}

/// A call without room asks for the size.
fn reply(t: &Thread, bytes: &[u8], to: u64, room: u64) -> Result {
    if room > 0 {
        require(bytes.len() as u64 <= room, ERANGE)?;
        t.process.memory.write_bytes(to, bytes)?;
    }
    Ok(bytes.len() as u64)
}
