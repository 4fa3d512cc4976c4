//! The table of descriptors.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use libc::{EBADF, O_CLOEXEC};

use super::file::{FileOps, Open};
use super::locks::{self, Holder};
use crate::linux::{Error, Result, require};

pub(crate) const DESCRIPTORS_MAX: usize = 65_536;

/// A descriptor, with its flag `FD_CLOEXEC`.
type Entry = (Rc<Open>, bool);

/// The descriptors of a process.
pub(crate) struct Table {
    entries: RefCell<Vec<Option<Entry>>>,
    /// The process. Its locks on a file end when it closes any descriptor of the file.
    pub(super) owner: Holder,
    /// `RLIMIT_NOFILE`, soft and hard.
    pub(crate) limit: Cell<[u64; 2]>,
}

impl Table {
    /// A table whose first descriptors are `files`.
    pub(crate) fn new(owner: Holder, limit: u32, files: impl Iterator<Item = Rc<Open>>) -> Self {
        let entries = files.map(|open| Some((open, false))).collect();
        let limit = Cell::new([u64::from(limit).min(DESCRIPTORS_MAX as u64); 2]);
        Self { entries: RefCell::new(entries), owner, limit }
    }

    /// A table with the same limit and no descriptors.
    pub(crate) fn empty(&self, id: i32) -> Self {
        let owner = Holder { id, ..self.owner };
        Self { entries: RefCell::default(), owner, limit: self.limit.clone() }
    }

    /// For `fork`: gets duplicates of all descriptors of `parent`.
    pub(crate) fn copy_from(&self, parent: &Self) {
        self.entries.replace(parent.entries.borrow().clone());
    }

    /// For `execve`: takes the descriptors of `old`, and closes those with `FD_CLOEXEC`.
    pub(crate) fn take_over(&self, old: &Self) {
        self.entries.swap(&old.entries);
        for number in self.numbers() {
            if self.entry(number).is_ok_and(|(_, closes_on_exec)| closes_on_exec) {
                self.replace(number as usize, None);
            }
        }
    }

    /// The descriptors that are open.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        let entries = self.entries.borrow();
        (0..)
            .zip(&*entries)
            .filter(|(_, entry)| entry.is_some())
            .map(|(number, _)| number)
            .collect()
    }

    pub(crate) fn files(&self) -> Vec<Rc<Open>> {
        self.entries.borrow().iter().flatten().map(|(open, _)| Rc::clone(open)).collect()
    }

    /// The lowest number that a new descriptor cannot have.
    pub(crate) fn end(&self) -> usize {
        self.limit.get()[0] as usize
    }

    /// Opens `file` under the lowest free number.
    pub(crate) fn open(&self, file: impl FileOps, flags: i32) -> Result {
        self.add(Open::new(file, flags), 0, flags & O_CLOEXEC != 0)
    }

    /// Opens two files, or none. Each has its flags.
    pub(crate) fn open_pair(&self, [first, second]: [(impl FileOps, i32); 2]) -> Result<[i32; 2]> {
        let first = self.open(first.0, first.1)?;
        let second = self.open(second.0, second.1).inspect_err(|_| drop(self.close(first)))?;
        Ok([first as i32, second as i32])
    }

    /// Gives `open` the lowest free number from `least` on.
    pub(crate) fn add(&self, open: Rc<Open>, least: usize, closes_on_exec: bool) -> Result {
        let is_free = |at: &usize| self.entries.borrow().get(*at).is_none_or(Option::is_none);
        let number = (least..self.end()).find(is_free).ok_or(Error::Errno(libc::EMFILE))?;
        self.put(number as u64, open, closes_on_exec)
    }

    /// Gives `open` this number, and closes what had it.
    pub(crate) fn put(&self, number: u64, open: Rc<Open>, closes_on_exec: bool) -> Result {
        let index = number as u32 as usize;
        require(index < self.end(), EBADF)?;
        let len = self.entries.borrow().len().max(index + 1);
        self.entries.borrow_mut().resize(len, None);
        self.replace(index, Some((open, closes_on_exec)));
        Ok(index as u64)
    }

    pub(crate) fn set_closes_on_exec(&self, number: u64, closes_on_exec: bool) -> Result {
        let mut entries = self.entries.borrow_mut();
        let entry = entries.get_mut(number as u32 as usize).and_then(Option::as_mut);
        entry.ok_or(Error::Errno(EBADF))?.1 = closes_on_exec;
        Ok(0)
    }

    pub(crate) fn entry(&self, number: u64) -> Result<Entry> {
        let entry = self.entries.borrow().get(number as u32 as usize).cloned();
        entry.flatten().ok_or(Error::Errno(EBADF))
    }

    pub(crate) fn get(&self, number: u64) -> Result<Rc<Open>> {
        Ok(self.entry(number)?.0)
    }

    pub(crate) fn close(&self, number: u64) -> Result {
        self.entry(number)?;
        self.replace(number as u32 as usize, None);
        Ok(0)
    }

    pub(crate) fn close_all(&self) {
        self.numbers().into_iter().for_each(|number| self.replace(number as usize, None));
    }

    fn replace(&self, index: usize, new: Option<Entry>) {
        let old = std::mem::replace(&mut self.entries.borrow_mut()[index], new);
        old.inspect(|(open, _)| locks::release_for_process(open, self.owner));
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.close_all();
    }
}
