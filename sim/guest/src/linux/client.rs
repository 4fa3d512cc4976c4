//! Clients as guests. The harness sends each operation as a line of JSON over descriptor 3, and the
//! guest sends its outcome back. An empty line drops the operation that is under way.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::process::{ExitCode, Termination as _};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use starling_harness::Outcome;
use starling_world::process::{self, ProcessId};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::{Mutex, mpsc};

use crate::linux::calls;
use crate::linux::fs::file::Open;
use crate::linux::net::channel::Channel;
use crate::linux::net::socket::Socket;
use crate::linux::task::function::{self, Function};
use crate::linux::task::machine::Machine;
use crate::linux::task::process::Process;
use crate::program::Code;
use crate::{Data, Program};

#[derive(Serialize, Deserialize)]
enum Reply<R> {
    Ok(R),
    Failed,
    Unknown,
}

/// The harness's end of the channel to one guest.
struct Client {
    requests: mpsc::UnboundedSender<Vec<u8>>,
    /// With the number of operations so far.
    replies: Mutex<(mpsc::UnboundedReceiver<Vec<u8>>, u64)>,
}

thread_local! {
    /// The clients of the run on this thread.
    static CLIENTS: RefCell<BTreeMap<ProcessId, Arc<Client>>> = RefCell::default();
}

/// Has the guest of the current machine perform `op`. The first operation starts that guest.
pub(crate) fn perform<Op: Data, R: Data, F: Future<Output = Outcome<R>>>(
    call: fn(Op) -> F,
    op: Op,
) -> impl Future<Output = Outcome<R>> + Send + use<Op, R, F> {
    let function = Function::of_client(call);
    async move {
        let client = CLIENTS.with_borrow_mut(|clients| {
            Arc::clone(clients.entry(process::current()).or_insert_with(|| start(function)))
        });
        let (replies, number) = &mut *client.replies.lock().await;
        *number += 1;
        client.requests.send(line(&(*number, op))).ok();
        let mut running = Running(Some(&client));
        while let Some(reply) = replies.recv().await {
            let (of, reply): (u64, Reply<R>) = serde_json::from_slice(&reply)
                .unwrap_or_else(|error| panic!("a response cannot be read again: {error}"));
            if of == *number {
                running.0.take();
                return match reply {
                    Reply::Ok(response) => Outcome::Ok(response),
                    Reply::Failed => Outcome::Failed,
                    Reply::Unknown => Outcome::Unknown,
                };
            }
        }
        Outcome::Unknown
    }
}

/// Drops the operation in the guest when the harness drops it.
struct Running<'a>(Option<&'a Client>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.inspect(|client| drop(client.requests.send(b"\n".to_vec())));
    }
}

fn start(function: Function) -> Arc<Client> {
    let ((requests, incoming), (outgoing, replies)) =
        (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let (program, channel) = (
        Program::of(Code::Function(function)).without_preemption(),
        Open::new(Socket::new(Channel::new(incoming, outgoing)), libc::O_RDWR | libc::O_NONBLOCK),
    );
    Process::start(&Machine::new(false, calls::RUN, &program.extras), program, Some(channel));
    Arc::new(Client { requests, replies: Mutex::new((replies, 0)) })
}

fn line(value: &impl Serialize) -> Vec<u8> {
    let json = serde_json::to_vec(value).expect("operations and responses must be JSON");
    // Raw JSON may have line breaks, but only between its tokens.
    json.into_iter().map(|byte| if byte == b'\n' { b' ' } else { byte }).chain(*b"\n").collect()
}

/// The `main` of the guest.
pub(crate) fn main<Op: Data, R: Data, F: Future<Output = Outcome<R>>>(
    call: fn(Op) -> F,
) -> io::Result<()> {
    let serve = async {
        let mut channel = tokio::net::UnixStream::from_std(function::channel())?;
        let (requests, mut replies) = channel.split();
        let mut requests = BufReader::new(requests).lines();
        while let Some(request) = requests.next_line().await? {
            if request.is_empty() {
                continue;
            }
            let (number, op): (u64, Op) = serde_json::from_str(&request)?;
            let reply = tokio::select! {
                biased;
                _ = requests.next_line() => continue,
                outcome = call(op) => match outcome {
                    Outcome::Ok(response) => Reply::Ok(response),
                    Outcome::Failed => Reply::Failed,
                    Outcome::Unknown => Reply::Unknown,
                },
            };
            replies.write_all(&line(&(number, reply))).await?;
        }
        Ok(())
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(serve)
}

#[expect(unsafe_code, reason = "it calls a function by its address")]
impl Function {
    fn of_client<Op: Data, R: Data, F: Future<Output = Outcome<R>>>(call: fn(Op) -> F) -> Self {
        unsafe fn run<Op: Data, R: Data, F: Future<Output = Outcome<R>>>(call: usize) -> ExitCode {
            // SAFETY: it is the guest's copy of the pointer below.
            main(unsafe { std::mem::transmute::<usize, fn(Op) -> F>(call) }).report()
        }
        Self { run: run::<Op, R, F>, argument: call as usize }
    }
}
