//! The parts of `/proc` that runtimes read. Figures of load and memory are constants.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libc::{AF_INET, AF_INET6, SOCK_DGRAM, SOCK_STREAM};
use rand::RngExt as _;

use super::builtin::{self, Row, link, text};
use super::descriptor::DESCRIPTORS_MAX;
use super::file::Open;
use super::paths::{self, Node};
use super::volume::Volume;
use super::{pipes, status};
use crate::linux::memory::{PAGE, Region};
use crate::linux::net::{interfaces, tables};
use crate::linux::task::machine::{Entry, MEMORY_BYTES, PROCESSORS, RELEASE};
use crate::linux::task::process::Process;

/// What each process claims to have in memory.
const RESIDENT_BYTES: u64 = 16 << 20;

const OF_THE_MACHINE: &[Row] = &[
    ("/proc/cpuinfo", |_| {
        each_processor(|number| {
            format!(
                "processor\t: {number}\nmodel name\t: Starling\ncpu MHz\t\t: 1000.000\n\
                 physical id\t: 0\ncore id\t\t: {number}\ncpu cores\t: {PROCESSORS}\n\n"
            )
        })
    }),
    ("/proc/loadavg", |process| text(format!("0.00 0.00 0.00 1/1 {}\n", process.id))),
    ("/proc/meminfo", |_| {
        let (all, free) = (MEMORY_BYTES >> 10, MEMORY_BYTES >> 11);
        text(format!(
            "MemTotal: {all} kB\nMemFree: {free} kB\nMemAvailable: {free} kB\nBuffers: 0 kB\n\
             Cached: 0 kB\nSwapTotal: 0 kB\nSwapFree: 0 kB\nHugepagesize: 2048 kB\n"
        ))
    }),
    ("/proc/mounts", |_| link("self/mounts")),
    ("/proc/net/dev", |_| {
        let lines = interfaces::all().map(|one| format!("{:>6}:{}\n", one.name, " 0".repeat(16)));
        let head = "Inter-| Receive | Transmit\n face |bytes packets errs drop fifo frame \
                    compressed multicast|bytes packets errs drop fifo colls carrier compressed\n";
        text(head.to_owned() + &lines.concat())
    }),
    ("/proc/net/if_inet6", |_| text(format!("{:032x} 01 80 10 80       lo\n", 1))),
    ("/proc/net/tcp", |process| text(tables::inet(process, AF_INET, SOCK_STREAM))),
    ("/proc/net/tcp6", |process| text(tables::inet(process, AF_INET6, SOCK_STREAM))),
    ("/proc/net/udp", |process| text(tables::inet(process, AF_INET, SOCK_DGRAM))),
    ("/proc/net/udp6", |process| text(tables::inet(process, AF_INET6, SOCK_DGRAM))),
    ("/proc/net/unix", |process| text(tables::unix(process))),
    ("/proc/self", |process| link(process.id.to_string())),
    ("/proc/stat", |_| {
        let names = (0..PROCESSORS).map(|number| number.to_string());
        let line = |name: String| format!("cpu{name} 0 0 0 0 0 0 0 0 0 0\n");
        let lines: String = [" ".to_owned()].into_iter().chain(names).map(line).collect();
        text(format!("{lines}btime {}\n", status::start_ns() / 1_000_000_000))
    }),
    ("/proc/sys/fs/file-max", |_| text(format!("{DESCRIPTORS_MAX}\n"))),
    ("/proc/sys/fs/pipe-max-size", |_| text(format!("{}\n", pipes::CAPACITY_MAX))),
    ("/proc/sys/kernel/cap_last_cap", |_| {
        text(format!("{}\n", linux_raw_sys::general::CAP_LAST_CAP))
    }),
    ("/proc/sys/kernel/hostname", |process| text(format!("{}\n", process.hostname()))),
    ("/proc/sys/kernel/osrelease", |_| text(format!("{RELEASE}\n"))),
    ("/proc/sys/kernel/pid_max", |_| text("4194304\n")),
    ("/proc/sys/kernel/random/boot_id", |_| {
        let boot = Volume::disk().with(|disk| [disk.salt(), disk.counters().power_losses]);
        let [salt, count] = boot.unwrap_or_default();
        uuid(u128::from(paths::hash(salt ^ count, "boot".as_ref())) << 64 | u128::from(salt))
    }),
    ("/proc/sys/kernel/random/uuid", |process| uuid(process.rng.borrow_mut().random())),
    ("/proc/sys/net/core/somaxconn", |_| text("4096\n")),
    ("/proc/sys/vm/max_map_count", |_| text("262144\n")),
    ("/proc/sys/vm/overcommit_memory", |_| text("1\n")),
    ("/proc/uptime", |_| {
        let centis = starling_world::system::boot_time_ns() / 10_000_000;
        text(format!("{}.{:02} 0.00\n", centis / 100, centis % 100))
    }),
    ("/proc/version", |_| text(format!("Linux version {RELEASE} (Starling)\n"))),
];

/// The files in `/proc/PID` that a zombie has too.
const OF_AN_ENTRY: &[EntryRow] = &[
    ("cgroup", |_| text("0::/\n")),
    ("cmdline", |entry| {
        text(&*entry.process().map(|one| Rc::clone(&one.command_line)).unwrap_or_default())
    }),
    ("comm", |entry| text(Status::of(entry).name + "\n")),
    ("stat", |entry| {
        let Status { name, state, threads, size, resident } = Status::of(entry);
        let (id, state, resident, rest) = (entry.id, &state[..1], resident / PAGE, " 0".repeat(28));
        let [parent, group, session] =
            [entry.shown_parent(), entry.group.get(), entry.session.get()];
        text(format!(
            "{id} ({name}) {state} {parent} {group} {session} 0 -1 0 0 0 0 0 0 0 0 0 20 0 \
             {threads} 0 0 {size} {resident}{rest}\n"
        ))
    }),
    ("statm", |entry| {
        let Status { size, resident, .. } = Status::of(entry);
        text(format!("{} {} 0 0 0 0 0\n", size / PAGE, resident / PAGE))
    }),
    ("status", |entry| {
        let Status { name, state, threads, size, resident } = Status::of(entry);
        let (id, size, resident) = (entry.id, size >> 10, resident >> 10);
        let (own, parent) = (entry.credentials.borrow(), entry.shown_parent());
        let [users, groups] = own.ids.map(|ids| {
            [ids.real, ids.effective, ids.saved, ids.files].map(|id| format!("\t{id}")).concat()
        });
        let sets = [
            ("Inh", own.inheritable),
            ("Prm", own.permitted),
            ("Eff", own.effective),
            ("Bnd", own.bounding),
            ("Amb", own.ambient),
        ];
        let has_root = entry.process().is_some_and(|one| one.program.extras.root.is_some());
        let sets = String::from_iter(
            sets.iter().filter(|_| has_root).map(|(name, set)| format!("Cap{name}:\t{set:016x}\n")),
        );
        text(format!(
            "Name:\t{name}\nState:\t{state}\nTgid:\t{id}\nPid:\t{id}\nPPid:\t{parent}\n\
             TracerPid:\t0\nUid:{users}\nGid:{groups}\nVmSize:\t{size} kB\nVmHWM:\t{resident} kB\n\
             VmRSS:\t{resident} kB\nThreads:\t{threads}\n{sets}"
        ))
    }),
];

type EntryRow = (&'static str, fn(&Entry) -> Node);

/// The other files in `/proc/PID`.
const OF_A_PROCESS: &[Row] = &[
    ("cwd", |process| {
        link(process.state.files.working.borrow().current_path().unwrap_or_default())
    }),
    ("environ", |process| text(&*process.environment)),
    ("exe", |process| link(&process.executable)),
    ("fd", |_| Node::Implied),
    ("limits", |process| {
        let [soft, hard] = process.descriptors.limit.get();
        let line = |[a, b, c, d]: [&str; 4]| format!("{a:<26}{b:<21}{c:<21}{d}\n");
        text(
            line(["Limit", "Soft Limit", "Hard Limit", "Units"])
                + &line(["Max open files", &soft.to_string(), &hard.to_string(), "files"]),
        )
    }),
    ("maps", maps),
    ("mountinfo", |_| {
        text("1 1 0:1 / / rw,noatime - ext4 /dev/root rw\n2 1 0:3 / /dev/shm rw - tmpfs tmpfs rw\n")
    }),
    ("mounts", |_| text("/dev/root / ext4 rw,noatime 0 0\ntmpfs /dev/shm tmpfs rw 0 0\n")),
    ("net", |_| link("/proc/net")),
    ("root", |_| link("/")),
    ("task", |_| Node::Implied),
];

/// What several files say of a process. Sizes are in bytes.
struct Status {
    name: String,
    state: &'static str,
    threads: usize,
    size: u64,
    resident: u64,
}

impl Status {
    fn of(entry: &Entry) -> Self {
        // Until it is a zombie, it may hold ports and locks.
        let state = if entry.end.get().is_some() { "Z (zombie)" } else { "R (running)" };
        let Some(process) = entry.process() else {
            let name = entry.exited.get().map(|one| one.command.clone()).unwrap_or_default();
            return Self { name, state, threads: 1, size: 0, resident: 0 };
        };
        let (name, threads) = (process.command(), process.threads().len());
        Self { name, state, threads, size: size(&process), resident: RESIDENT_BYTES }
    }
}

fn each_processor(lines: impl Fn(u32) -> String) -> Node {
    text((0..PROCESSORS).map(lines).collect::<String>())
}

fn uuid(bits: u128) -> Node {
    let hex = format!("{bits:032x}");
    text(format!(
        "{}-{}-4{}-8{}-{}\n",
        &hex[..8],
        &hex[8..12],
        &hex[13..16],
        &hex[17..20],
        &hex[20..]
    ))
}

fn size(process: &Process) -> u64 {
    let regions = process.memory.regions(0..u64::MAX);
    regions.iter().map(|region| region.addresses.end - region.addresses.start).sum()
}

fn maps(process: &Process) -> Node {
    let line = |Region { addresses, protection, is_shared, .. }: Region| {
        let flag = |bit, letter| if protection & bit == 0 { '-' } else { letter };
        let flags = [(libc::PROT_READ, 'r'), (libc::PROT_WRITE, 'w'), (libc::PROT_EXEC, 'x')];
        let flags: String = flags.into_iter().map(|(bit, letter)| flag(bit, letter)).collect();
        let images = process.images.borrow();
        let image = images.iter().rfind(|image| image.addresses.contains(&addresses.start));
        let offset = image.map_or(0, |image| addresses.start - image.addresses.start);
        let label = if addresses.contains(&process.memory.stack.get()) { " [stack]" } else { "" };
        let file = image
            .map_or(format!("00:00 0{label}"), |image| format!("00:02 1 {}", image.path.display()));
        let kind = if is_shared { 's' } else { 'p' };
        format!("{:08x}-{:08x} {flags}{kind} {offset:08x} {file}\n", addresses.start, addresses.end)
    };
    text(process.memory.regions(0..u64::MAX).into_iter().map(line).collect::<String>())
}

/// The process whose folder holds `path`, and the rest of the path.
fn owner<'a>(process: &Process, path: &'a Path) -> Option<(Rc<Entry>, Vec<&'a str>)> {
    let mut names = path.to_str()?.strip_prefix("/proc/")?.split('/');
    Some((process.machine.entry(names.next()?.parse().ok()?)?, names.collect()))
}

pub(crate) fn find(process: &Process, path: &Path) -> Option<Node> {
    if !path.as_os_str().as_bytes().starts_with(b"/proc/") {
        return None;
    }
    let Some((owner, names)) = owner(process, path) else {
        return builtin::find_in(OF_THE_MACHINE, process, path);
    };
    match names[..] {
        [] => Some(Node::Implied),
        [name] => match OF_AN_ENTRY.iter().find(|row| row.0 == name) {
            Some((_, node)) => Some(node(&owner)),
            None => builtin::find_in(OF_A_PROCESS, &*owner.process()?, Path::new(name)),
        },
        ["fd", number] => {
            owner.process()?.descriptors.get(number.parse().ok()?).ok().map(Node::Descriptor)
        }
        ["task", id] => {
            owner.process()?.threads.borrow().get(&id.parse().ok()?).map(|_| Node::Implied)
        }
        _ => None,
    }
}

/// The names in `folder`.
pub(crate) fn names(process: &Process, folder: &Path) -> Vec<OsString> {
    let Some((owner, names)) = owner(process, folder) else {
        let processes = process.machine.entries().into_iter();
        let own: Vec<String> = processes.map(|one| format!("/proc/{}", one.id)).collect();
        let all =
            OF_THE_MACHINE.iter().map(|row| Path::new(row.0)).chain(own.iter().map(Path::new));
        return paths::next_names(folder, all).collect();
    };
    match (&names[..], owner.process()) {
        ([], owner) => {
            let more = OF_A_PROCESS.iter().map(|row| row.0).filter(|_| owner.is_some());
            OF_AN_ENTRY.iter().map(|row| row.0).chain(more).map(Into::into).collect()
        }
        (["fd"], Some(owner)) => {
            owner.descriptors.numbers().iter().map(|number| number.to_string().into()).collect()
        }
        (["task"], Some(owner)) => {
            owner.threads().iter().map(|thread| thread.id.to_string().into()).collect()
        }
        _ => Vec::new(),
    }
}

/// The text of the link in `/proc/self/fd`.
pub(super) fn describe(open: &Open) -> PathBuf {
    let Some((node, path)) = open.file.node() else {
        let kind = match open.file.mode() {
            libc::S_IFIFO => "pipe",
            libc::S_IFSOCK => "socket",
            _ => "anon_inode",
        };
        return format!("{kind}:[{}]", open.number).into();
    };
    let now = node.stored().map_or_else(|| Some(path.into()), |stored| stored.path(path));
    now.unwrap_or_else(|| format!("{} (deleted)", path.display()).into())
}
