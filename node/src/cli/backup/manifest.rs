//! The manifest of a backup: its data files with their checksums, and how far each range is.
//!
//! It is replaced atomically, after the file that it adds is durable. It carries a checksum of its
//! own content, so damage cannot drop a file from the list or mark the backup as complete.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::files::{DataFile, create, hex, write_failed};
use super::not_whole;
use super::policies::Policy;
use crate::cli::Failure;
use crate::domain::quorum::Level;
use crate::http::date::rfc3339;
use crate::http::export::{ClusterIdentity, RANGES};
use crate::runtime::time;

/// File name of the manifest.
pub(super) const NAME: &str = "manifest.json";
/// File name of the next manifest while it is written.
pub(super) const TEMPORARY: &str = "manifest.json.tmp";
/// The newest version of the backup format. A manifest has the lowest one that holds its fields,
/// and counts as damaged with another.
const FORMAT: u32 = 2;
/// The most entries of a list other than that of the files. Each takes more memory than text.
const ENTRIES_MAX: usize = 1 << 16;
/// Largest manifest. It lists more than 50 TB.
const BYTES_MAX: u64 = 256 << 20;

/// The content of `manifest.json`.
#[derive(Debug, Serialize, Deserialize)]
struct Sealed<T> {
    format: u32,
    /// Of `backup` as compact JSON. So a change of line endings or indentation does no harm.
    sha256: String,
    backup: T,
}

/// Describes a backup, complete or not.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::cli) struct Manifest {
    pub(super) cluster: ClusterIdentity,
    /// The read level.
    pub(super) r: String,
    pub(super) started_at: String,
    /// `None`: the backup is incomplete.
    finished_at: Option<String>,
    /// At least every ETag that the cluster had given out. 0: it had none. Format 2.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(in crate::cli) etag_floor: u64,
    /// The buckets with an explicit policy, by name. `None`: they are unknown. Format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) policies: Option<Vec<Policy>>,
    pub(super) ranges: [Range; RANGES],
}

/// The lengths of a manifest's lists. Reading them takes no memory.
#[derive(Deserialize)]
struct Lengths {
    cluster: ClusterLengths,
    policies: Option<Vec<IgnoredAny>>,
}

#[derive(Deserialize)]
struct ClusterLengths {
    members: Vec<IgnoredAny>,
}

/// The files of one token range, in the order of their keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Range {
    pub(super) files: Vec<DataFile>,
    /// The page after the last file. `None`: there is no file yet, or the range is complete.
    pub(super) next: Option<String>,
}

impl Range {
    pub(super) fn is_complete(&self) -> bool {
        !self.files.is_empty() && self.next.is_none()
    }
}

impl Manifest {
    pub(super) fn new(cluster: ClusterIdentity, r: String) -> Self {
        let started_at = rfc3339(time::wall_clock_ms());
        Self {
            cluster,
            r,
            started_at,
            finished_at: None,
            etag_floor: 0,
            policies: None,
            ranges: Default::default(),
        }
    }

    /// Reads and checks the manifest in `dir`.
    pub(in crate::cli) fn load(dir: &Path) -> Result<Self, Failure> {
        let path = dir.join(NAME);
        let mut text = Vec::new();
        let read = File::open(&path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut text));
        read.map_err(|error| {
            not_whole(format!("{} holds no backup: cannot read {NAME}: {error}", dir.display()))
        })?;
        Self::parse(&text).map_err(|why| not_whole(format!("{} {why}", path.display())))
    }

    fn parse(text: &[u8]) -> Result<Self, String> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let damaged = |error| format!("is damaged: {error}");
        let Sealed::<IgnoredAny> { format, .. } = serde_json::from_slice(text).map_err(damaged)?;
        if !(1..=FORMAT).contains(&format) {
            return Err(format!(
                "has format {format}, and this release reads formats 1 to {FORMAT}"
            ));
        }
        let Sealed::<Lengths> { backup: lengths, .. } =
            serde_json::from_slice(text).map_err(damaged)?;
        if lengths.cluster.members.len().max(lengths.policies.map_or(0, |all| all.len()))
            > ENTRIES_MAX
        {
            return Err(format!("is damaged: it has a list of more than {ENTRIES_MAX} entries"));
        }
        let Sealed::<Self> { sha256, backup, .. } =
            serde_json::from_slice(text).map_err(damaged)?;
        if backup.checksum().map_err(damaged)? != sha256 || backup.format() != format {
            return Err("is damaged: its checksum does not match".to_owned());
        }
        // No name may lead out of the directory.
        let is_misnamed = |(range, Range { files, .. }): (usize, &Range)| {
            files.iter().enumerate().any(|(at, file)| file.name != DataFile::name(range, at))
        };
        if backup.ranges.iter().enumerate().any(is_misnamed) {
            return Err("is damaged: it lists a file with an unexpected name".to_owned());
        }
        Ok(backup)
    }

    /// Replaces the manifest in `dir`, durably.
    pub(super) fn save(&self, dir: &Path) -> Result<(), Failure> {
        let replace = || -> io::Result<()> {
            let mut file = create(&dir.join(TEMPORARY))?;
            file.write_all(self.text()?.as_bytes())?;
            file.sync_all()?;
            fs::rename(dir.join(TEMPORARY), dir.join(NAME))?;
            File::open(dir)?.sync_all()
        };
        replace().map_err(|error| write_failed(&dir.join(NAME), &error))
    }

    fn text(&self) -> serde_json::Result<String> {
        let sealed = Sealed { format: self.format(), sha256: self.checksum()?, backup: self };
        Ok(serde_json::to_string_pretty(&sealed)? + "\n")
    }

    fn format(&self) -> u32 {
        if self.etag_floor == 0 && self.policies.is_none() { 1 } else { FORMAT }
    }

    fn checksum(&self) -> serde_json::Result<String> {
        Ok(hex(Sha256::new_with_prefix(serde_json::to_vec(self)?)))
    }

    /// Adds a durable file to `range`, which continues at the page `next`.
    pub(super) fn add(&mut self, range: usize, file: DataFile, next: Option<String>) {
        self.ranges[range].files.push(file);
        self.ranges[range].next = next;
        self.finished_at = self.is_complete().then(|| rfc3339(time::wall_clock_ms()));
    }

    /// Adds what one node has said. Another one may have known a newer bucket.
    pub(super) fn add_policies(&mut self, mut policies: Vec<Policy>) {
        policies.extend(self.policies.take().into_iter().flatten());
        policies.sort_by(|one, other| one.bucket.cmp(&other.bucket));
        policies.dedup_by(|older, newer| older.bucket == newer.bucket);
        self.policies = Some(policies);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.complete_ranges() == RANGES
    }

    pub(super) fn complete_ranges(&self) -> usize {
        self.ranges.iter().filter(|range| range.is_complete()).count()
    }

    pub(in crate::cli) fn files(&self) -> impl Iterator<Item = &DataFile> {
        self.ranges.iter().flat_map(|range| &range.files)
    }

    /// Says what the backup holds, and of which time.
    pub(in crate::cli) fn summary(&self) -> String {
        let keys: u128 = self.files().map(|file| u128::from(file.keys)).sum();
        let megabytes = self.files().fold(0.0, |sum, file| sum + file.bytes as f64 / 1e6);
        let Self { cluster: ClusterIdentity { name, .. }, started_at, .. } = self;
        let time = match &self.finished_at {
            Some(finished_at) => format!("between {started_at} and {finished_at}"),
            None => format!("since {started_at}"),
        };
        let mut summary =
            format!("{keys} keys, {megabytes:.1} MB, read from cluster {name} {time}");
        if matches!(Level::parse(&self.r), Some(Level::One | Level::Count(1))) {
            summary += "; each key is from one replica, which may lack acknowledged writes";
        }
        crate::domain::key::Printable(&summary).to_string()
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(file_name: &str) -> String {
        let cluster = serde_json::from_str(r#"{"name":"c","members":["1"]}"#).unwrap();
        let mut manifest = Manifest::new(cluster, "quorum".to_owned());
        let file = DataFile { name: file_name.to_owned(), keys: 1, bytes: 9, sha256: "a".into() };
        manifest.etag_floor = 7;
        manifest.add_policies(vec![Policy { bucket: "b".into(), conflicts: "lww".into() }]);
        manifest.add(0, file, Some("page".to_owned()));
        manifest.text().unwrap()
    }

    #[test]
    fn flipped_bit_in_any_byte_is_detected() {
        let text = manifest(&DataFile::name(0, 0)).into_bytes();
        assert!(!Manifest::parse(&text).unwrap().is_complete());
        for at in 0..text.len() {
            let mut damaged = text.clone();
            damaged[at] ^= 1;
            assert!(Manifest::parse(&damaged).is_err(), "byte {at}");
        }
    }

    #[test]
    fn manifest_saved_by_a_windows_editor_is_read() {
        let text = format!("\u{feff}{}", manifest(&DataFile::name(0, 0)).replace('\n', "\r\n"));
        assert_eq!(Manifest::parse(text.as_bytes()).unwrap().files().count(), 1);
    }

    #[test]
    fn long_list_is_refused_before_it_is_built() {
        let members = format!(r#""members": [{}"#, r#""","#.repeat(ENTRIES_MAX));
        let text = manifest(&DataFile::name(0, 0)).replace(r#""members": ["#, &members);
        assert!(Manifest::parse(text.as_bytes()).unwrap_err().contains("more than 65536 entries"));
    }

    #[test]
    fn file_outside_the_directory_is_refused() {
        let refused = Manifest::parse(manifest("../other").as_bytes()).unwrap_err();
        assert!(refused.contains("unexpected name"), "{refused}");
    }
}
