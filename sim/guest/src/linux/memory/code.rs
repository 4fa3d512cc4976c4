//! Tells when a guest is about to run code that it has made.
//!
//! A page of a *watched* mapping is never really writable and executable at once. It is *closed* at
//! first, so running it faults. Once it is searched it is *open*, until a store faults and closes
//! it again. Any change of the mapping closes all its pages.

use std::ops::Range;

use super::mapping::Mapping;
use super::{Memory, pages};

impl Memory {
    /// Watches the `len` bytes at `at`. False if some are shared, and so can change unnoticed.
    pub(crate) fn watch_code(&self, at: u64, len: u64) -> bool {
        let end = at + pages(len);
        if self.regions(at..end).iter().any(|region| region.is_shared) {
            return false;
        }
        self.change(at, end, |one| with_watch(one, true));
        true
    }

    pub(crate) fn unwatch_code(&self, addresses: Range<u64>) {
        self.change(addresses.start, addresses.end, |one| with_watch(one, false));
    }

    /// The addresses of the mapping that has `page`, if that is closed.
    pub(crate) fn unsearched_code(&self, page: u64) -> Option<Range<u64>> {
        let one = self.view.at(page)?;
        one.has_closed_code(page).then_some(one.start..one.end)
    }

    pub(crate) fn close_code(&self, page: u64) {
        if let Some(one) = self.view.at(page) {
            one.close_code(page, page + 1);
        }
    }

    /// Lets the guest run `page` as it is now.
    pub(crate) fn open_code(&self, page: u64) {
        if let Some(one) = self.view.at(page) {
            one.open_code(page);
        }
    }
}

fn with_watch(mut mapping: Mapping, watches_code: bool) -> Mapping {
    if std::mem::replace(&mut mapping.kind.watches_code, watches_code) != watches_code {
        mapping.restore_protection();
    }
    mapping
}
