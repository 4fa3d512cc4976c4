//! The user's own client: a process that gets a line of JSON for each operation, and prints one.

use std::time::Duration;

use serde_json::{Map, Value};
use starling_guest::internal::Child;
use starling_harness::report::Finding;
use starling_world::{system, time};

use super::client::{Miss, Reply, Request};
use super::{ended, service};
use crate::file::runner::Runner;
use crate::file::text::shown;

/// Has the client in `running` perform `request`, or a new one. One that is late is killed, so that
/// it cannot mix up two operations.
pub(super) async fn send(
    (runner, may_exit): (&Runner, bool),
    request: &Request,
    target: &str,
    limit: Duration,
    running: &mut Option<Child>,
) -> Result<Reply, Miss> {
    let deadline = time::now() + limit;
    let mut child = match running.take() {
        Some(child) => child,
        None => match time::timeout_at(deadline, service::start(runner, Some(is_reply))).await {
            Ok(Some(child)) => child,
            Ok(None) | Err(_) => {
                return Err(Miss::Unsent("the client's service is down".to_owned()));
            }
        },
    };
    let more = [("op", request.name.as_str()), ("target", target)].into_iter();
    let more = more.filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name, text.into()));
    let fields =
        request.fields.iter().cloned().chain(more).map(|(name, value)| (name.to_owned(), value));
    let asked = Value::Object(fields.collect::<Map<_, _>>());
    if child.has_reply() {
        // Else the service would be blamed for the result of another operation.
        system::fail("the client prints more than one `status` for an operation.".to_owned());
    }
    child.send(format!("{asked}\n").into_bytes());
    let next = time::timeout_at(deadline, child.next()).await;
    let about =
        |what: &str| Finding::new(format!("the client {what}")).with_output(child.last_output());
    let line = match next {
        Ok(Ok(line)) => line,
        Ok(Err(exit)) if may_exit || exit.is_cut_off => {
            return Err(Miss::Unknown(about(&format!("ends with {}", exit.words)).to_string()));
        }
        Ok(Err(exit)) => {
            let text = format!(
                "the client ends with {}. Let it print {{\"status\": \"unknown\"}} after an error, \
                 or give the workload `restart: always`.",
                exit.words
            );
            ended(text, &exit, child.last_output()).fail()
        }
        Err(_) => {
            return Err(Miss::Unknown(
                about(&format!("prints and flushes no JSON with a `status` within {limit:?}"))
                    .to_string(),
            ));
        }
    };
    let mut reply: Value = serde_json::from_slice(&line).expect("`is_reply` has read it");
    let why = shown(reply["error"].as_str().unwrap_or("the client names no `error`"));
    let needs_value = ["read", "cas", "acquire", "dequeue"].contains(&request.name.as_str());
    let wrong =
        |what: &str| about(&format!("{what}: {}", shown(&String::from_utf8_lossy(&line)))).fail();
    let result = match reply["status"].as_str() {
        _ if reply.get("id").is_some_and(|id| *id != asked["id"]) => {
            wrong("responds with another `id`")
        }
        Some("ok") if needs_value && reply.get("value").is_none() => {
            wrong(&format!("gives no `value` for a {}, not even null", request.name))
        }
        Some("ok") => Ok(Reply {
            result: reply["value"].take(),
            receipt: reply["receipt"].take(),
            may_be_cut: false,
        }),
        Some("failed") => Err(Miss::Failed(why)),
        Some("unknown") => Err(Miss::Unknown(why)),
        Some(_) | None => wrong("has a `status` that is not ok, failed or unknown"),
    };
    *running = Some(child);
    result
}

/// Other lines are output, as drivers print it.
fn is_reply(line: &[u8]) -> bool {
    serde_json::from_slice::<Value>(line).is_ok_and(|line| line["status"].is_string())
}
