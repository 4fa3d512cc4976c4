//! Does one seed give one run, wherever it runs? The command `twins` compares two of them.
//!
//! The second twin has another environment, folder, thread and heap, and its process has run
//! another plan before. If the traces differ, something leaked into the simulated world.
//!
//! [`LEAKS`] are planted to see that each is found. The world itself stops some: clocks, and the
//! random keys of hash maps, follow from the seed.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The variable that makes a process the second twin.
pub const ELSEWHERE: &str = "STARLING_SIM_ELSEWHERE";
/// The variable that names the leak that is planted.
pub const LEAK: &str = "STARLING_SIM_LEAK";

/// Each leak, and whether it reaches the trace. The world stops the others.
pub const LEAKS: [(&str, bool); 7] = [
    ("address", true),
    ("clock", false),
    ("counter", true),
    ("environment", true),
    ("folder", true),
    ("hash-order", false),
    ("thread", true),
];

/// The folder that the second twin has left.
static FIRST_FOLDER: OnceLock<PathBuf> = OnceLock::new();

/// Where `path` leads from the folder in which the simulator was started.
#[doc(hidden)]
pub fn from_first_folder(path: &Path) -> PathBuf {
    FIRST_FOLDER.get().map_or_else(|| path.to_owned(), |folder| folder.join(path))
}

/// Does `job` as the second twin does, if this process is one.
pub(crate) fn perform<T: Send>(job: impl FnOnce() -> T + Send, warm_up: impl FnOnce()) -> T {
    if std::env::var_os(ELSEWHERE).is_none() {
        return job();
    }
    // Only now, so that the description of the simulation could read its files.
    FIRST_FOLDER.get_or_init(|| std::env::current_dir().unwrap_or_default());
    std::env::set_current_dir("/").expect("every system has a root folder");
    warm_up();
    // Memory with holes, so that addresses have another order.
    let mut blocks: Vec<Option<Vec<u8>>> = (0..4_000).map(|at| Some(vec![1; at % 997])).collect();
    blocks.iter_mut().step_by(3).for_each(|block| *block = None);
    std::thread::scope(|scope| {
        let twin = std::thread::Builder::new().name("twin".to_owned()).stack_size(64 << 20);
        let twin = twin.spawn_scoped(scope, job).expect("the system gives a thread");
        twin.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Writes the planted leak into the trace, if there is one.
#[cfg(madsim)]
pub(crate) fn leak() {
    use std::hash::{BuildHasher as _, RandomState};
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::{SystemTime, UNIX_EPOCH};

    static RUNS: AtomicU64 = AtomicU64::new(0);
    let runs = RUNS.fetch_add(1, Ordering::Relaxed);
    let Ok(leak) = std::env::var(LEAK) else { return };
    let hash = |text: &str| crate::dice::fnv1a(text);
    let value = match leak.as_str() {
        "address" => std::ptr::from_ref(&*Box::new(0u64)) as u64,
        "clock" => {
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_micros() as u64)
        }
        "counter" => runs,
        "environment" => std::env::vars_os().count() as u64,
        "folder" => hash(&format!("{:?}", std::env::current_dir())),
        "hash-order" => RandomState::new().hash_one(0),
        "thread" => hash(&format!("{:?}", std::thread::current().id())),
        _ => return,
    };
    starling_world::trace::add(starling_events::world::Leak { value }.pack());
}
