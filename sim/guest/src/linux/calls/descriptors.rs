//! `dup`, `fcntl` and `ioctl`.

use libc::{
    F_DUPFD, F_DUPFD_CLOEXEC, F_GETFD, F_GETFL, F_GETLK, F_OFD_GETLK, F_OFD_SETLK, F_OFD_SETLKW,
    F_SETFD, F_SETFL, F_SETLK, F_SETLKW, O_APPEND, O_NONBLOCK,
};

use crate::linux::fs::{locks, notices};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require, unsupported};

pub(super) fn duplicate(t: &Thread, number: u64, least: u64, closes_on_exec: bool) -> Result {
    let table = &t.process.descriptors;
    let (open, least) = (table.get(number)?, least as u32 as usize);
    require(least == 0 || least < table.end(), libc::EINVAL)?;
    table.add(open, least, closes_on_exec)
}

/// `dup3`, or without `flags` `dup2`.
pub(super) fn replace(t: &Thread, number: u64, target: u64, flags: Option<i32>) -> Result {
    let (table, is_same) = (&t.process.descriptors, number as u32 == target as u32);
    require(flags.is_none() || !is_same, libc::EINVAL)?;
    let open = table.get(number)?;
    if is_same { Ok(u64::from(target as u32)) } else { table.put(target, open, flags > Some(0)) }
}

pub(super) fn close_range(t: &Thread, first: u32, last: u32, flags: u32) -> Result {
    let table = &t.process.descriptors;
    require(first <= last, libc::EINVAL)?;
    if flags & libc::CLOSE_RANGE_UNSHARE != 0 && t.process.threads().len() > 1 {
        return unsupported(" with CLOSE_RANGE_UNSHARE among threads");
    }
    for number in table.numbers().into_iter().filter(|at| (first..=last).contains(&(*at as u32))) {
        match flags & libc::CLOSE_RANGE_CLOEXEC {
            0 => table.close(number)?,
            _ => table.set_closes_on_exec(number, true)?,
        };
    }
    Ok(0)
}

pub(super) async fn control(t: &Thread, number: u64, command: i32, argument: u64) -> Result {
    let (open, closes_on_exec) = t.process.descriptors.entry(number)?;
    match command {
        F_DUPFD | F_DUPFD_CLOEXEC => duplicate(t, number, argument, command == F_DUPFD_CLOEXEC),
        F_GETFD => Ok(closes_on_exec.into()),
        F_SETFD => t.process.descriptors.set_closes_on_exec(number, argument & 1 != 0),
        F_GETFL => Ok(open.flags.get() as u64),
        F_SETFL => {
            let changeable =
                O_APPEND | O_NONBLOCK | libc::O_DIRECT | libc::O_ASYNC | libc::O_NOATIME;
            open.flags.set(open.flags.get() & !changeable | argument as i32 & changeable);
            Ok(0)
        }
        libc::F_GETOWN => Ok(open.owner.get().unwrap_or(0) as u64),
        libc::F_SETOWN => notices::set_owner(t, &open, argument as i32),
        libc::F_GETPIPE_SZ | libc::F_SETPIPE_SZ => {
            let wanted = (command == libc::F_SETPIPE_SZ).then_some(argument as u32);
            open.file.pipe().map_or(errno(libc::EBADF), |pipe| pipe.size(wanted))
        }

        F_GETLK | F_SETLK | F_SETLKW | F_OFD_GETLK | F_OFD_SETLK | F_OFD_SETLKW => {
            locks::range(t, &open, command, t.process.memory.pointer(argument)).await
        }
        _ => Ok(0),
    }
}

pub(super) fn device_control(t: &Thread, number: u64, request: u32, argument: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    match u64::from(request) {
        request @ (libc::FIONBIO | libc::FIOASYNC) => {
            let flag = if request == libc::FIONBIO { O_NONBLOCK } else { libc::O_ASYNC };
            let value = if t.process.memory.read::<i32>(argument)? == 0 { 0 } else { flag };
            open.flags.set(open.flags.get() & !flag | value);
        }
        libc::FIONREAD => t.process.memory.write(argument, &(open.file.unread() as i32))?,
        request @ (libc::FIOCLEX | libc::FIONCLEX) => {
            t.process.descriptors.set_closes_on_exec(number, request == libc::FIOCLEX)?;
        }
        _ => return open.file.control(t, request.into(), argument),
    }
    Ok(0)
}
