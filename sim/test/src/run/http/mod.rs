//! Operations over HTTP: the login of a client, and the requests of an operation in their order.

mod call;
mod cookies;
mod exchange;
mod redirect;
mod select;
mod tls;
mod unmatched;

use std::collections::BTreeMap;

use starling_world::time;

use self::call::{Answer, Call};
use self::cookies::Jar;
pub(super) use self::exchange::Outgoing;
pub(super) use self::unmatched::find_mistake;
use super::client::{Miss, Reply, Request};
use crate::file::http::Http;
use crate::file::workload::{Target, Workload};

/// What a client keeps between its operations.
#[derive(Default)]
pub(super) struct Session {
    is_logged_in: bool,
    captured: BTreeMap<String, String>,
    jar: Jar,
}

pub(super) async fn send(
    (workload, http): (&'static Workload, &'static Http),
    request: &Request,
    target: &'static Target,
    session: &mut Session,
) -> Result<Reply, Miss> {
    let deadline = time::now() + workload.timeout;
    let mut call = Call { workload, http, request, target, deadline, session };
    if !call.session.is_logged_in {
        log_in(&mut call).await?;
    }
    let templates = &http.requests[&request.name];
    let (last, earlier) = templates.split_last().expect("an operation has a request");
    let numbered = |place: usize, miss: Miss| match templates.len() {
        1 => miss,
        count => miss.within(&format!("request {} of {count}", place + 1)),
    };
    // Once a request may have changed something, no failure says that nothing has changed.
    let mut may_have_effect = false;
    for (place, template) in earlier.iter().enumerate() {
        let miss = match call.perform(template).await {
            Ok(Answer::Success(_)) => {
                may_have_effect |= !template.is_safe();
                continue;
            }
            Ok(Answer::Settled(reply)) => return Ok(reply),
            Err(miss) if may_have_effect => Miss::Unknown(miss.into_reason()),
            Err(Miss::Unknown(why)) if template.is_safe() => Miss::Failed(why),
            Err(miss) => miss,
        };
        return Err(numbered(place, miss));
    }
    let reply = match call.perform(last).await {
        Ok(Answer::Success(response)) => call.reply(last, &response),
        Ok(Answer::Settled(reply)) => Ok(reply),
        Err(miss) if may_have_effect => Err(Miss::Unknown(miss.into_reason())),
        Err(miss) => Err(miss),
    };
    if reply.is_ok() {
        unmatched::note_success(request);
    }
    reply.map_err(|miss| numbered(earlier.len(), miss))
}

/// If it fails, the operation has not been sent.
async fn log_in(call: &mut Call<'_>) -> Result<(), Miss> {
    if !call.http.login.is_empty() {
        // With a cookie that is still valid, many sites do not show their form.
        *call.session = Session::default();
    }
    for template in &call.http.login {
        match call.perform(template).await {
            Ok(_) => {}
            Err(Miss::Unknown(why)) => return Err(Miss::Failed(why).within("login")),
            Err(miss) => return Err(miss.within("login")),
        }
    }
    call.session.is_logged_in = true;
    Ok(())
}
