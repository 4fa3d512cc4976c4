//! Changes of permissions, owners, times and extended attributes. A read does not change the time
//! of access, as with `noatime`.

use std::path::Path;

use libc::{EINVAL, ENODATA, ERANGE, S_IFDIR, S_IFMT, S_IFREG};
use linux_raw_sys::general::{CAP_CHOWN, timespec};
use starling_world::disk::Attributes;

use super::access::Access;
use super::paths::Node;
use super::status::Subject;
use super::{inotify, volume};
use crate::linux::task::credentials::or;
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
    require(node.as_ref().is_none_or(|node| !node.access().is_read_only), libc::EROFS)?;
    let now = volume::now_ns();
    stored.update(|attributes| change(attributes).map(|()| attributes.times_ns[2] = now))??;
    node.inspect(|node| inotify::changed(node, Path::new("/"), libc::IN_ATTRIB));
    Ok(0)
}

pub(crate) async fn set_mode(t: &Thread, subject: Subject, mode: u32) -> Result {
    let set = |attributes: &mut Attributes| {
        require(t.process.credentials().owns(Access::of(attributes).owner[0]), libc::EPERM)?;
        attributes.mode = attributes.mode & S_IFMT | mode & 0o7777;
        Ok(())
    };
    change(t, subject, set).await
}

pub(crate) async fn set_owner(t: &Thread, subject: Subject, user: u32, group: u32) -> Result {
    let set = |attributes: &mut Attributes| {
        let (who, old) = (t.process.credentials(), Access::of(attributes).owner);
        let new = [or(user, old[0]), or(group, old[1])];
        let keeps_it =
            [old[0], new[0]] == [who.owner()[0]; 2] && (new[1] == old[1] || who.is_in(new[1]));
        require(keeps_it || who.can(CAP_CHOWN) || user & group == u32::MAX, libc::EPERM)?;
        if attributes.mode & S_IFMT == S_IFREG {
            let runs_as_group = attributes.mode & libc::S_IXGRP != 0;
            attributes.mode &= !(libc::S_ISUID | if runs_as_group { libc::S_ISGID } else { 0 });
        }
        attributes.owner = Some(new);
        Ok(())
    };
    change(t, subject, set).await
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
    let times = times.map_or([now; 2], |times| times.map(Time::exact));
    let [accessed, modified] = times.map(time);
    let set = |attributes: &mut Attributes| {
        let (who, access) = (t.process.credentials(), Access::of(attributes));
        if !who.owns(access.owner[0]) {
            require(times.iter().all(|time| time.tv_nsec == libc::UTIME_NOW), libc::EPERM)?;
            access.allow(&who, libc::W_OK)?;
        }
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
