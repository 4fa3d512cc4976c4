//! What becomes of a service when its program ends, and of its files when it loses power.

use starling_harness::internal::FileSystem;

use crate::file::node::Node;
use crate::file::{Read, keys};

/// What follows when the program ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restart {
    /// The run fails.
    Never,
    /// It starts again, but not after exit code 0.
    OnFailure,
    Always,
}

impl Restart {
    pub(super) fn read(service: &Node) -> Read<Self> {
        let policy = service.get("deploy").and_then(|deploy| deploy.get("restart_policy"));
        let word = match (policy, service.get("restart")) {
            (Some(policy), _) => policy.get("condition").map_or("any", Node::text),
            (None, None) => "no",
            (None, Some(node)) if node.text().starts_with("on-failure:") => "on-failure",
            (None, Some(node)) => keys::RESTART.demand("`restart`", node).map(|()| node.text())?,
        };
        Ok(match word {
            "no" | "none" => Self::Never,
            "on-failure" => Self::OnFailure,
            _ => Self::Always,
        })
    }
}

/// Whether faults may damage the files of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// It is a dependency, and its disk loses nothing.
    Trusted,
    UnderTest(FileSystem),
}

impl Trust {
    /// `inherited` is the key `disk` of the file.
    pub(in crate::file) fn read(service: &Node, inherited: Option<&Node>) -> Read<Self> {
        let (own, torn) = (service.get("disk"), service.get("torn_appends"));
        if service.is_on("trusted")? {
            let refuse = |key: &Node| {
                key.refuse("the disk of a `trusted` service loses nothing: remove this")
            };
            return own.or(torn).map_or(Ok(Self::Trusted), refuse);
        }
        match (own.or(inherited).map(Node::text), torn) {
            (Some("posix"), Some(torn)) if torn.text() == "cut" => torn
                .refuse("`disk: posix` can leave zeros in an append: remove this, or use `ext4`"),
            (Some("posix"), _) => Ok(Self::UnderTest(FileSystem::Posix)),
            (Some("xfs"), _) => Ok(Self::UnderTest(FileSystem::Xfs)),
            _ => Ok(Self::UnderTest(FileSystem::Ext4)),
        }
    }

    pub(crate) const fn file_system(self) -> FileSystem {
        match self {
            Self::Trusted => FileSystem::Lossless,
            Self::UnderTest(file_system) => file_system,
        }
    }
}
