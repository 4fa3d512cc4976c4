//! Changes of permissions, owners, times and extended attributes. The machine has one user, who
//! owns every file and is not root. A read does not change the time of access, as with `noatime`.

use std::path::Path;

use libc::{EINVAL, ENODATA, ERANGE, S_IFDIR, S_IFMT, S_IFREG};
use linux_raw_sys::general::timespec;
use starling_world::disk::Attributes;

use super::paths::Node;
use super::status::Subject;
use super::{inotify, volume};
use crate::linux::task::machine::USER;
use crate::linux::task::thread::Thread;
use crate::linux::time::formats::Time;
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
    node.inspect(|node| inotify::changed(node, Path::new("/"), libc::IN_ATTRIB));
    Ok(0)
}

pub(crate) async fn set_mode(t: &Thread, subject: Subject, mode: u32) -> Result {
    let set = |attributes: &mut Attributes| {
        attributes.mode = attributes.mode & S_IFMT | mode & 0o7777;
        Ok(())
    };
    change(t, subject, set).await
}

pub(crate) async fn set_owner(t: &Thread, subject: Subject, user: u32, group: u32) -> Result {
    let stays = |id: u32| [u32::MAX, USER as u32].contains(&id);
    change(t, subject, |_| require(stays(user) && stays(group), libc::EPERM)).await
}

/// Sets the times of access and of modification. `None`: to now.
pub(crate) async fn set_times(
    t: &Thread,
    subject: Subject,
    times: Option<[impl Time; 2]>,
) -> Result {
    let time = |timespec { tv_sec: seconds, tv_nsec: nanos }| match nanos {
        libc::UTIME_OMIT => Ok(None),
        libc::UTIME_NOW => Ok(Some(volume::now_ns())),
        0..1_000_000_000 => Ok(Some(i128::from(seconds) * 1_000_000_000 + i128::from(nanos))),
        _ => errno(EINVAL),
    };
    let now = timespec { tv_sec: 0, tv_nsec: libc::UTIME_NOW };
    let [accessed, modified] = times.map_or([now; 2], |times| times.map(Time::exact)).map(time);
    let set = |attributes: &mut Attributes| {
        let [old_access, old_change, _] = attributes.times_ns;
        let new = [accessed?.unwrap_or(old_access), modified?.unwrap_or(old_change)];
        attributes.times_ns[..2].copy_from_slice(&new);
        Ok(())
    };
    change(t, subject, set).await
}

fn check_name(name: &[u8]) -> Result<()> {
    require((1..=255).contains(&name.len()), ERANGE)
}

/// Only the namespace `user` can be changed.
pub(crate) async fn set_extended(
    t: &Thread,
    subject: Subject,
    name: Vec<u8>,
    value: Vec<u8>,
    flags: i32,
) -> Result {
    check_name(&name)?;
    require(value.len() <= 64 << 10, libc::E2BIG)?;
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

pub(crate) async fn remove_extended(t: &Thread, subject: Subject, name: Vec<u8>) -> Result {
    check_name(&name)?;
    change(t, subject, |own| require(own.extended.remove(&name).is_some(), ENODATA)).await
}

pub(crate) async fn get_extended(t: &Thread, subject: Subject, name: Vec<u8>) -> Result<Vec<u8>> {
    check_name(&name)?;
    attributes_of(t, subject).await?.extended.remove(&name).ok_or(Error::Errno(ENODATA))
}

pub(crate) async fn list_extended(t: &Thread, subject: Subject) -> Result<Vec<u8>> {
    let names = attributes_of(t, subject).await?.extended.into_keys();
    Ok(names.flat_map(|name| name.into_iter().chain([0])).collect())
}

async fn attributes_of(t: &Thread, subject: Subject) -> Result<Attributes> {
    match subject.find(t).await?.1.as_ref().and_then(Node::stored) {
        Some(stored) => stored.update(|attributes| attributes.clone()),
        None => Ok(Attributes::default()),
    }
}
