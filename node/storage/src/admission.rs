//! The file `admission`: whether a directory awaits its
//! [admission](starling_domain::ring::admission) to the ring, and the salt of its
//! [id in hand-overs](starling_domain::recovery::DirectoryState::id_for_givers).
//!
//! It is a small file. Its first byte is 0 while the directory waits under its old id, 1 while it
//! waits under a new one, and 2 once it is admitted. The salt follows in 8 bytes. Without the file,
//! the directory is admitted and its salt is 0. With a damaged one, it waits under its old id.

use std::io;
use std::path::Path;

use rand::Rng as _;

use super::small::{HEADER_BYTES, Kind};
use super::{Engine, OpenError};
use starling_domain::causality::NodeId;
use starling_domain::ring::admission::Admission;
use starling_runtime::sync::lock;
use starling_runtime::{fs, mutant, rng};

const FILE: &str = "admission";
pub(super) const TEMP: &str = "admission.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARADM",
    version: 1,
    bytes_max: HEADER_BYTES + 1 + 8,
    foreign: "it is not a file about an admission",
};

/// What the file says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Stored {
    admission: Admission,
    salt: u64,
}

impl Stored {
    /// The state of a directory that has just turned out to be old.
    fn of_old_directory() -> Self {
        Self { admission: Admission::AwaitedWithOldId, salt: rng::fork("salt").next_u64() }
    }

    fn encode(self) -> Vec<u8> {
        let mut fields = vec![match self.admission {
            Admission::AwaitedWithOldId => 0,
            Admission::AwaitedWithNewId => 1,
            Admission::Granted => 2,
        }];
        fields.extend(self.salt.to_be_bytes());
        fields
    }

    fn decode(fields: &[u8]) -> Option<Self> {
        let (first, salt) = fields.split_first()?;
        let admission = match first {
            _ if mutant("restart-admits-a-directory") => Admission::Granted,
            0 => Admission::AwaitedWithOldId,
            1 => Admission::AwaitedWithNewId,
            2 => Admission::Granted,
            _ => return None,
        };
        Some(Self { admission, salt: u64::from_be_bytes(salt.try_into().ok()?) })
    }
}

/// Reads the file of `folder`.
pub(super) async fn load(folder: &Path) -> Result<Stored, OpenError> {
    match KIND.read(&folder.join(FILE)).await {
        Ok(None) => Ok(Stored::default()),
        Ok(Some((_, fields))) => {
            Ok(Stored::decode(&fields).unwrap_or_else(Stored::of_old_directory))
        }
        Err(OpenError::Damaged { .. }) => Ok(Stored::of_old_directory()),
        Err(error) => Err(error),
    }
}

impl Engine {
    /// Whether a ring has admitted this directory.
    pub fn admission(&self) -> Admission {
        lock(&self.admission).admission
    }

    /// The id under which this directory takes replicas over.
    pub fn id_for_givers(&self) -> NodeId {
        let salt = lock(&self.admission).salt;
        self.directory().id_for_givers(self.identity().node, salt)
    }

    /// Changes the admission, durably. A directory that is to wait under its old id gets a new
    /// salt.
    ///
    /// # Errors
    /// The error of the disk. Nothing has changed in memory.
    pub async fn set_admission(&self, admission: Admission) -> io::Result<()> {
        let before = *lock(&self.admission);
        let stored = if admission == Admission::AwaitedWithOldId {
            Stored::of_old_directory()
        } else {
            Stored { admission, ..before }
        };
        if stored == before {
            return Ok(());
        }
        let engine = self.clone();
        self.in_folder(async move {
            save(&engine.folder, stored).await?;
            *lock(&engine.admission) = stored;
            Ok(())
        })
        .await
    }
}

async fn save(folder: &Path, stored: Stored) -> io::Result<()> {
    if stored != Stored::default() {
        return KIND.replace(folder, (TEMP, FILE), &stored.encode()).await;
    }
    match fs::remove_file(&folder.join(FILE)).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => fs::sync_dir(folder).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_has_a_known_encoding() {
        let all = [Admission::AwaitedWithOldId, Admission::AwaitedWithNewId, Admission::Granted];
        for (first, admission) in (0..).zip(all) {
            let stored = Stored { admission, salt: 0x0102 };
            let fields = [first, 0, 0, 0, 0, 0, 0, 1, 2];
            assert_eq!(stored.encode(), fields);
            assert_eq!(Stored::decode(&fields), Some(stored));
            assert_eq!(Stored::decode(&fields[..8]), None);
        }
        assert_eq!(Stored::decode(&[3; 9]), None);
    }
}
