//! Files: paths, the volumes behind them, open files of each kind, and descriptors.

pub(crate) mod access;
pub(crate) mod attributes;
pub(crate) mod bell;
pub(crate) mod builtin;
pub(crate) mod descriptor;
pub(crate) mod devices;
pub(crate) mod disk_file;
pub(crate) mod epoll;
pub(crate) mod eventfd;
pub(crate) mod fifos;
pub(crate) mod file;
pub(crate) mod files;
pub(crate) mod folders;
pub(crate) mod host;
pub(crate) mod inotify;
pub(crate) mod lines;
pub(crate) mod locks;
pub(crate) mod mounts;
pub(crate) mod names;
pub(crate) mod notices;
pub(crate) mod page_cache;
pub(crate) mod paths;
pub(crate) mod pipes;
pub(crate) mod proc;
pub(crate) mod read_only;
pub(crate) mod root;
pub(crate) mod status;
#[expect(unsafe_code, reason = "it passes calls on to the real terminal")]
pub(crate) mod terminal;
pub(crate) mod timerfd;
pub(crate) mod volume;
