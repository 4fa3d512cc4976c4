//! `replay --pcap`: saves the packets of a run.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;

use starling_world::capture;

use super::CommandError;
use crate::output;
use crate::plan::Stage;
use crate::run::pcap;
use crate::runner::make_folder_of;

/// Does `run`, and writes its packets to `path`.
pub(super) fn record(
    path: &Path,
    stage: &Stage,
    run: impl FnOnce() -> Result<u8, CommandError>,
) -> Result<u8, CommandError> {
    let failed = |error| CommandError::Output(path.to_owned(), error);
    make_folder_of(path).map_err(failed)?;
    // A confined run cannot open it.
    let mut file = BufWriter::new(File::create(path).map_err(failed)?);
    let (code, capture) = capture::during(run);
    pcap::write(&mut file, stage, &capture.packets).and_then(|()| file.flush()).map_err(failed)?;
    let remark = if capture.is_cut { ", without the end: the run sends too much" } else { "" };
    output::notice(&format!("packets    {}{remark}", path.display()));
    code
}
