//! Where no simulation can run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_harness::cli::Commands;
use starling_harness::output;
use starling_harness::report::Verdict;
use starling_harness::subject::NoFlags;

use crate::file::{File, Given};
use crate::location::Location;
use crate::{BundleArguments, Images};

pub(crate) enum Handover {}

impl Handover {
    pub(crate) const fn received() -> Option<Self> {
        None
    }

    pub(crate) fn fetch(
        file: &File,
        path: &Path,
        _: Option<Images>,
        _: Option<&str>,
    ) -> Option<Self> {
        doctor(file, path, "", Duration::ZERO);
        None
    }

    pub(crate) const fn has_recorded_images(_: &str) -> bool {
        false
    }

    pub(crate) fn add_to(&self, _: &mut Given) -> Result<(), String> {
        match *self {}
    }

    pub(crate) const fn restart(self, _: &File, _keeps_input: bool) -> u8 {
        match self {}
    }
}

pub(crate) struct Bundle {
    pub(crate) plan: PathBuf,
    pub(crate) paths: Vec<PathBuf>,
    pub(crate) given: Given,
}

impl Bundle {
    pub(crate) fn open(_: &Path, _keeps_input: bool) -> Result<Self, u8> {
        Err(refuse())
    }
}

pub(crate) fn pack(_: &File, _: &Location, _: &str, _: &BundleArguments) -> u8 {
    refuse()
}

pub(crate) fn execute(
    file: &File,
    _: Commands<NoFlags>,
    path: &Path,
    name: &str,
    _: Vec<std::ffi::OsString>,
) -> u8 {
    doctor(file, path, name, Duration::ZERO)
}

pub(crate) fn doctor(_: &File, _: &Path, _: &str, _: Duration) -> u8 {
    refuse()
}

pub(crate) fn check_host() -> bool {
    refuse();
    false
}

fn refuse() -> u8 {
    output::notice(if cfg!(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu")) {
        "starling-test was built without its simulated world. Build it again like this:\n\
         RUSTFLAGS=\"--cfg madsim\" cargo install --force …"
    } else {
        include_str!("../packaging/unsupported/message.txt").trim_end()
    });
    Verdict::Harness.exit_code()
}
