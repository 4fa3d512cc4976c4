//! System V semaphores. A set lasts until it is removed, or until the program starts again.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use libc::{EAGAIN, EINVAL, ERANGE};

use super::objects::Objects;
use crate::linux::fs::bell::Bell;
use crate::linux::memory::layouts::{Operation, SetStatus};
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::process::Process;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require, unsupported};

/// The limits of Linux: semaphores in a set, operations in a call, and the highest value.
const SET_MAX: i32 = 32_000;
const OPERATIONS_MAX: u64 = 500;
const VALUE_MAX: i32 = 32_767;

#[derive(Default)]
pub(crate) struct Shared {
    sets: RefCell<Objects<Set>>,
    bell: Bell,
}

#[derive(Default)]
struct Set {
    values: Vec<i32>,
    /// The process that has last used each.
    users: Vec<i32>,
    /// What is added at the end of a process, by its id and the semaphore.
    undo: BTreeMap<(i32, usize), i32>,
    /// What each waiting thread waits for: the semaphore, and whether for zero.
    waiting: BTreeMap<i32, (usize, bool)>,
}

impl Set {
    /// Does all `operations` or none. `Some`: this one has to wait.
    fn apply(&mut self, process: i32, operations: &[Operation]) -> Result<Option<Operation>> {
        let mut changed = BTreeMap::new();
        for operation @ Operation { number, added, .. } in operations {
            let number = *number as usize;
            let before = *self.values.get(number).ok_or(Error::Errno(libc::EFBIG))?;
            let value = changed.entry(number).or_insert(before);
            if *added == 0 && *value != 0 || *value + i32::from(*added) < 0 {
                return Ok(Some(*operation));
            }
            *value += i32::from(*added);
            require(*value <= VALUE_MAX, ERANGE)?;
        }
        for (number, value) in changed {
            (self.values[number], self.users[number]) = (value, process);
        }
        for Operation { number, added, .. } in
            operations.iter().filter(|one| has(**one, libc::SEM_UNDO))
        {
            let undo = self.undo.entry((process, *number as usize)).or_default();
            *undo = undo.saturating_sub(i32::from(*added));
        }
        Ok(None)
    }

    fn set(&mut self, process: i32, number: usize, value: i32) {
        (self.values[number], self.users[number]) = (value, process);
        self.undo.retain(|(_, of), _| *of != number);
    }
}

fn has(Operation { flags, .. }: Operation, flag: i32) -> bool {
    i32::from(flags) & flag != 0
}

pub(crate) fn get(t: &Thread, key: i32, count: i32, flags: i32) -> Result {
    require((0..=SET_MAX).contains(&count), EINVAL)?;
    let create = || {
        require(count > 0, EINVAL)?;
        let zeros = vec![0; count as usize];
        Ok(Set { values: zeros.clone(), users: zeros, ..Set::default() })
    };
    let mut sets = t.process.machine.state.semaphores.sets.borrow_mut();
    sets.get(t, key, flags, |found| count as usize <= found.values.len(), create)
}

/// `semop` and `semtimedop`.
pub(crate) async fn operate(
    t: &Thread,
    id: i32,
    first: Ptr<'_, Operation>,
    count: u64,
    limit: Option<Duration>,
) -> Result {
    let Shared { sets, bell } = &t.process.machine.state.semaphores;
    require(count > 0, EINVAL)?;
    require(count <= OPERATIONS_MAX, libc::E2BIG)?;
    let operations = first.read_array(count)?;
    sets.borrow_mut().find(id)?;
    let ready = |waker: &_| {
        let mut sets = sets.borrow_mut();
        let Ok(set) = sets.find(id) else { return Some(errno(libc::EIDRM)) };
        match set.value.apply(t.process.id, &operations) {
            Ok(Some(blocked)) if !has(blocked, libc::IPC_NOWAIT) => {
                set.value.waiting.insert(t.id, (blocked.number as usize, blocked.added == 0));
                bell.listen(waker);
                None
            }
            Ok(Some(_)) => Some(errno(EAGAIN)),
            done => Some(done.map(|_| 0).inspect(|_| bell.ring())),
        }
    };
    let result = t.wait(limit, ready).await;
    if let Ok(set) = sets.borrow_mut().find(id) {
        set.value.waiting.remove(&t.id);
    }
    result?.unwrap_or(errno(EAGAIN))
}

pub(crate) fn control(t: &Thread, id: i32, number: i32, command: i32, argument: u64) -> Result {
    let (shared, memory) = (&t.process.machine.state.semaphores, &t.process.memory);
    let mut sets = shared.sets.borrow_mut();
    let one = sets.find(id)?;
    let count = one.value.values.len();
    let number = || require((number as usize) < count, EINVAL).map(|()| number as usize);
    let places = || (0..count as u64).map(|index| argument.wrapping_add(2 * index));
    match command {
        libc::GETVAL => return Ok(one.value.values[number()?] as u64),
        libc::GETPID => return Ok(one.value.users[number()?] as u64),
        libc::GETNCNT | libc::GETZCNT => {
            let wanted = (number()?, command == libc::GETZCNT);
            let threads = t.process.machine.processes().into_iter().flat_map(|one| one.threads());
            let waits = threads.filter(|thread| one.value.waiting.get(&thread.id) == Some(&wanted));
            return Ok(waits.count() as u64);
        }
        libc::GETALL => {
            let mut all = places().zip(&one.value.values);
            all.try_for_each(|(at, value)| memory.write(at, &(*value as u16)))?;
        }
        libc::SETVAL => {
            require((0..=VALUE_MAX).contains(&(argument as i32)), ERANGE)?;
            one.value.set(t.process.id, number()?, argument as i32);
        }
        libc::SETALL => {
            let values: Vec<u16> = places().map(|at| memory.read(at)).collect::<Result<_>>()?;
            require(values.iter().all(|value| i32::from(*value) <= VALUE_MAX), ERANGE)?;
            for (number, value) in values.into_iter().enumerate() {
                one.value.set(t.process.id, number, value.into());
            }
        }
        libc::IPC_STAT => {
            let (permissions, count) = (one.permissions(), count as u64);
            memory.write(argument, &SetStatus { permissions, count, ..SetStatus::default() })?;
        }
        libc::IPC_SET => one.set_mode(memory.read(argument)?),
        libc::IPC_RMID => drop(sets.by_id.remove(&id)),
        _ => return unsupported(format!(" with the command {command}")),
    }
    shared.bell.ring();
    Ok(0)
}

/// Undoes what `process` has done with `SEM_UNDO`.
pub(crate) fn undo(process: &Process) {
    let shared = &process.machine.state.semaphores;
    for set in shared.sets.borrow_mut().by_id.values_mut() {
        let Set { values, undo, .. } = &mut set.value;
        undo.retain(|(id, number), added| {
            if *id == process.id {
                values[*number] = values[*number].saturating_add(*added).clamp(0, VALUE_MAX);
            }
            *id != process.id
        });
    }
    shared.bell.ring();
}
