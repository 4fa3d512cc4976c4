//! The command `starling-service`, with which a script stops and starts replicas.
//!
//! It connects to a port of its own machine, and sends the number of its arguments and then those,
//! each with a zero byte. It gets its exit code in a line, its stderr with a zero byte, and its
//! stdout. Orders reach a replica without the network.
//!
//! The machine of a stopped replica stays on. So faults still hit it, and commands can run there.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;

use starling_guest::Program;
use starling_guest::internal::{Child, has_started, kill};
use starling_harness::internal::note_disturbance;
use starling_world::net::{TcpListener, TcpStream};
use starling_world::process::{self, ProcessId};
use starling_world::{machine, system, task, time};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::oneshot;

use super::service::{POLL, probe};
use crate::file::File;
use crate::file::text::shown;

const USAGE: &str = "usage: starling-service stop|kill|start|restart|wait NAME…\n       starling-service exec NAME COMMAND…";
/// The longest request, and the longest output of a command.
const BYTES_MAX: usize = 16 << 20;
/// As in sysexits.h.
const BAD_USAGE: i32 = 64;
const TRY_AGAIN: i32 = 75;

/// The place of a service, and the index of a replica.
type Replica = (usize, usize);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Wish {
    #[default]
    Run,
    Stop,
    Kill,
}

#[derive(Default)]
struct Orders {
    wish: Wish,
    /// The last process of the machine that has run the program.
    running: Option<ProcessId>,
    commands: VecDeque<(Vec<String>, oneshot::Sender<Reply>)>,
}

#[derive(Default)]
struct Reply {
    code: i32,
    errors: String,
    output: Vec<u8>,
}

impl Reply {
    fn error(code: i32, text: &str) -> Self {
        Self { code, errors: format!("{text}\n"), output: Vec::new() }
    }
}

thread_local! {
    static ORDERS: RefCell<BTreeMap<Replica, Orders>> = RefCell::default();
}

fn orders<T>(replica: Replica, access: impl FnOnce(&mut Orders) -> T) -> T {
    ORDERS.with_borrow_mut(|all| access(all.entry(replica).or_default()))
}

/// Starts all that scripts have left stopped.
pub(super) fn start_all() {
    ORDERS.with_borrow_mut(|all| all.values_mut().for_each(|one| one.wish = Wish::Run));
}

/// Waits until all replicas that scripts control are ready.
pub(super) async fn all_ready() {
    for replica in ORDERS.with_borrow(|all| Vec::from_iter(all.keys().copied())) {
        until_ready(replica).await;
    }
}

/// Serves a script that controls the services at these `places`.
pub(super) async fn listen(
    listener: TcpListener,
    file: &'static File,
    places: &'static [usize],
) -> Infallible {
    while let Ok((stream, _)) = listener.accept().await {
        task::spawn(respond(stream, file, places));
    }
    std::future::pending().await
}

/// `None`: the command has gone.
async fn respond(stream: TcpStream, file: &File, places: &[usize]) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let mut parts = (&mut stream).take(BYTES_MAX as u64).split(0);
    let mut words = Vec::new();
    for _ in 0..String::from_utf8(parts.next_segment().await.ok()??).ok()?.parse().ok()? {
        words.push(String::from_utf8_lossy(&parts.next_segment().await.ok()??).into_owned());
    }
    let reply = tokio::select! {
        biased;
        reply = perform(&words, file, places) => reply.unwrap_or_else(|why| Reply::error(BAD_USAGE, &why)),
        _ = stream.read_u8() => return None,
    };
    let head = format!("{}\n{}\0", reply.code, reply.errors.replace('\0', ""));
    stream.write_all(&[head.into_bytes(), reply.output].concat()).await.ok()
}

async fn perform(words: &[String], file: &File, places: &[usize]) -> Result<Reply, String> {
    let [verb, name, rest @ ..] = words else { return Err(USAGE.to_owned()) };
    let wishes: &[Wish] = match verb.as_str() {
        "stop" => &[Wish::Stop],
        "kill" => &[Wish::Kill],
        "start" => &[Wish::Run],
        "restart" => &[Wish::Stop, Wish::Run],
        "wait" => &[],
        "exec" if !rest.is_empty() => {
            let (reply, replied) = oneshot::channel();
            orders(named(name, file, places)?[0], |own| {
                own.commands.push_back((rest.into(), reply))
            });
            return Ok(replied.await.unwrap_or_else(|_| {
                Reply::error(TRY_AGAIN, "the replica has died during the command")
            }));
        }
        _ => return Err(USAGE.to_owned()),
    };
    let replicas = words[1..]
        .iter()
        .map(|name| named(name, file, places))
        .collect::<Result<Vec<_>, _>>()?
        .concat();
    for wish in wishes {
        replicas.iter().for_each(|one| orders(*one, |own| own.wish = *wish));
        while replicas.iter().any(|one| is_stopping(*one)) {
            note_disturbance();
            time::sleep(POLL).await;
        }
    }
    for replica in replicas.into_iter().filter(|_| verb == "wait") {
        until_ready(replica).await;
    }
    Ok(Reply::default())
}

fn named(name: &str, file: &File, places: &[usize]) -> Result<Vec<Replica>, String> {
    let service = |place: &usize| &file.services[*place];
    let all = places
        .iter()
        .flat_map(|place| (0..service(place).replicas.len()).map(|index| (*place, index)));
    let found = Vec::from_iter(all.filter(|(place, index)| {
        name == service(place).name || name == format!("{}-{}", service(place).name, index + 1)
    }));
    if found.is_empty() {
        let known =
            Vec::from_iter(places.iter().map(|place| service(place).name.as_str())).join(", ");
        return Err(format!(
            "`{}` is no service or replica that this script `controls`: {known}",
            shown(name)
        ));
    }
    Ok(found)
}

fn is_stopping(replica: Replica) -> bool {
    let process = orders(replica, |own| own.running.filter(|_| own.wish != Wish::Run));
    process.is_some_and(|one| {
        machine::is_running(one.machine) && machine::epoch(one.machine) == one.epoch
    })
}

async fn until_ready((place, index): Replica) {
    while probe(place, index).await.is_err() {
        time::sleep(POLL).await;
    }
}

/// Runs on the machine of `replica` before its `program`, until that may start.
pub(super) async fn while_stopped(replica: Replica, program: &Program) {
    while orders(replica, |own| own.wish != Wish::Run) {
        match orders(replica, |own| own.commands.pop_front()) {
            Some((words, reply)) => execute(program.clone(), words, reply).await,
            None => time::sleep(POLL).await,
        }
    }
    orders(replica, |own| own.running = Some(process::current()));
}

/// Runs on the machine of `replica` beside its `program`.
pub(super) async fn while_running(replica: Replica, program: &Program) -> Infallible {
    let mut known = Wish::Run;
    loop {
        time::sleep(POLL).await;
        if !has_started() {
            continue;
        }
        let (wish, command) = orders(replica, |own| (own.wish, own.commands.pop_front()));
        if let Some((words, reply)) = command {
            task::spawn(execute(program.clone(), words, reply));
        }
        if std::mem::replace(&mut known, wish) != wish && wish != Wish::Run {
            system::count("stopped_by_script");
            if wish == Wish::Kill {
                kill()
            } else {
                machine::ask_to_stop(process::current().machine)
            }
        }
    }
}

async fn execute(program: Program, words: Vec<String>, mut reply: oneshot::Sender<Reply>) {
    let run = async {
        // The line break makes the last line whole.
        let shell = Program::new("/bin/sh").args([
            "-c",
            r#"("$@") < /dev/null; code=$?; echo; exit $code"#,
            "sh",
        ]);
        let (mut child, mut output) =
            (Child::beside(&program, &shell.args(words), BYTES_MAX), Vec::new());
        while output.len() < BYTES_MAX {
            match child.next().await {
                Ok(line) => output.extend(line.into_iter().chain(*b"\n")),
                Err(exit) => {
                    output.pop();
                    let errors = child.last_output().into_iter().map(|line| line + "\n").collect();
                    return Reply { code: exit.code.unwrap_or(TRY_AGAIN), errors, output };
                }
            }
        }
        Reply::error(1, "the command prints 16 MiB or more")
    };
    tokio::select! {
        biased;
        () = reply.closed() => {}
        result = run => drop(reply.send(result)),
    }
}
