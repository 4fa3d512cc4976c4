//! Writes the results of a search for other programs: as JUnit, JSON and Markdown.

use std::io::Write as _;
use std::path::Path;

use serde_json::Value;

use super::CommandError;
use super::arguments::OutputArguments;
use crate::runner::make_folder_of;
use crate::summary::Summary;
use crate::summary::findings::Findings;
use crate::summary::tolerated::Tolerated;

pub(super) struct CiFiles<'a> {
    pub(super) findings: &'a Findings,
    pub(super) known: &'a Tolerated<'a>,
    pub(super) summary: &'a Summary,
    /// The names of what has no verdict, each with its reason.
    pub(super) skipped: &'a [(String, String)],
    /// The fields of the JSON that only this command has.
    pub(super) own: &'a [(&'a str, Value)],
    /// Markdown that follows the failures.
    pub(super) remarks: String,
}

impl CiFiles<'_> {
    /// Writes those that `outputs` ask for.
    pub(super) fn write(&self, outputs: &OutputArguments) -> Result<(), CommandError> {
        if let Some(file) = &outputs.junit {
            write(file, &self.findings.junit_with(self.known, self.skipped), false)?;
        }
        if let Some(file) = &outputs.json {
            let mut value = self.findings.value();
            value["known_failures"] = self.known.json();
            value["checks"] = self.summary.checks_json();
            for (name, own) in self.own {
                value[name] = own.clone();
            }
            write(file, &format!("{value:#}\n"), false)?;
        }
        if let Some(file) = &outputs.summary {
            write(file, &(self.findings.markdown_with(self.known) + &self.remarks), true)?;
        }
        Ok(())
    }
}

fn write(file: &Path, text: &str, appends: bool) -> Result<(), CommandError> {
    let mut options = std::fs::OpenOptions::new();
    options.create(true).write(true).append(appends).truncate(!appends);
    make_folder_of(file)
        .and_then(|()| options.open(file))
        .and_then(|mut opened| opened.write_all(text.as_bytes()))
        .map_err(|error| CommandError::Output(file.to_owned(), error))
}
