//! `dup`, `fcntl` and `ioctl`.

use libc::{F_DUPFD, F_DUPFD_CLOEXEC, F_GETFD, F_GETFL, F_SETFD, F_SETFL, O_APPEND, O_NONBLOCK};
use libc::{F_GETLK, F_OFD_GETLK, F_OFD_SETLK, F_OFD_SETLKW, F_SETLK, F_SETLKW};

use super::super::thread::Thread;
use super::super::{Result, errno, unsupported};
use super::{locks, pipes};

pub(super) fn duplicate(t: &Thread, number: u64, least: u64, closes_on_exec: bool) -> Result {
    let table = &t.process.descriptors;
    table.add(table.get(number)?, least as u32 as usize, closes_on_exec)
}

pub(super) fn replace(t: &Thread, number: u64, target: u64, closes_on_exec: bool) -> Result {
    let table = &t.process.descriptors;
    table.put(target, table.get(number)?, closes_on_exec)
}

pub(super) async fn control(t: &Thread, number: u64, command: i32, argument: u64) -> Result {
    let (open, closes_on_exec) = t.process.descriptors.entry(number)?;
    match command {
        F_DUPFD | F_DUPFD_CLOEXEC => duplicate(t, number, argument, command == F_DUPFD_CLOEXEC),
        F_GETFD => Ok(closes_on_exec.into()),
        F_SETFD => t.process.descriptors.put(number, open, argument & 1 != 0).map(|_| 0),
        F_GETFL => Ok(open.flags.get() as u64),
        F_SETFL => {
            let changeable = O_APPEND | O_NONBLOCK | libc::O_DIRECT;
            open.flags.set(open.flags.get() & !changeable | argument as i32 & changeable);
            Ok(0)
        }
        libc::F_GETPIPE_SZ | libc::F_SETPIPE_SZ => Ok(pipes::CAPACITY as u64),
        F_GETLK | F_SETLK | F_SETLKW | F_OFD_GETLK | F_OFD_SETLK | F_OFD_SETLKW => {
            locks::range(t, &open, command, argument).await
        }
        _ => unsupported(format!(" with the command {command}")),
    }
}

/// No descriptor is a terminal or a device, so other requests fail.
pub(super) fn device_control(t: &Thread, number: u64, request: u32, argument: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    match u64::from(request) {
        libc::FIONBIO => {
            let flag = if t.process.memory.read::<i32>(argument)? == 0 { 0 } else { O_NONBLOCK };
            open.flags.set(open.flags.get() & !O_NONBLOCK | flag);
        }
        libc::FIONREAD => t.process.memory.write(argument, &(open.device.unread() as i32))?,
        libc::FIOCLEX => drop(t.process.descriptors.put(number, open, true)?),
        _ => return errno(libc::ENOTTY),
    }
    Ok(0)
}
