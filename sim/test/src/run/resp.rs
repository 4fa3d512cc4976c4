//! A client for RESP 2, the protocol of Valkey and Redis.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use starling_world::time;

use super::client::{Miss, Reply, Request};
use super::wire::Wire;
use crate::file::requests::Resp;
use crate::file::text::shown;

const DEPTH_MAX: usize = 8;

/// Sends `request` to `target`. A connection stays in `wires` as long as its requests succeed.
pub(super) async fn send(
    resp: &Resp,
    request: &Request,
    target: &'static str,
    limit: Duration,
    wires: &mut BTreeMap<&'static str, Wire>,
) -> Result<Reply, Miss> {
    let deadline = time::now() + limit;
    let kept = wires.remove(target).and_then(|mut wire| wire.is_idle().then_some(wire));
    let (mut wire, password) = match kept {
        Some(wire) => (wire, None),
        None => (Wire::connect(target, limit).await.map_err(Miss::Unsent)?, resp.password.clone()),
    };
    let exchange = async {
        if let Some(password) = password {
            call(resp, &mut wire, &["AUTH".to_owned(), password]).await?;
        }
        let words: Vec<_> =
            resp.requests[&request.name].iter().map(|word| request.fill(word)).collect();
        call(resp, &mut wire, &words).await
    };
    let late = |_| Miss::Unknown(format!("no response within {limit:?}"));
    let result = time::timeout_at(deadline, exchange).await.map_err(late)??;
    wires.insert(target, wire);
    Ok(Reply { result, ..Reply::default() })
}

async fn call(resp: &Resp, wire: &mut Wire, words: &[String]) -> Result<Value, Miss> {
    let parts: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    wire.send(format!("*{}\r\n{parts}", words.len()).as_bytes()).await?;
    read(resp, wire, 0).await
}

async fn read(resp: &Resp, wire: &mut Wire, depth: usize) -> Result<Value, Miss> {
    let line = String::from_utf8_lossy(&wire.line().await?).into_owned();
    let (kind, text) = line.trim_end().split_at_checked(1).unwrap_or_default();
    Ok(match (kind, text.parse::<i64>()) {
        ("+", _) => text.into(),
        ("-", _)
            if depth == 0
                && resp.no_effect.iter().any(|code| text.split(' ').next() == Some(code)) =>
        {
            return Err(Miss::Failed(shown(text)));
        }
        ("-", _) if text.contains("unknown command") => {
            return Err(Miss::Unknown(format!(
                "{}. See the keys `requests` and `operations`",
                shown(text)
            )));
        }
        ("-", _) => return Err(Miss::Unknown(shown(text))),
        (":", Ok(number)) => number.into(),
        ("$" | "*", Ok(-1)) => Value::Null,
        ("$", Ok(len @ 0..)) => {
            let bytes = wire.bytes(len.unsigned_abs()).await?;
            wire.line().await?;
            String::from_utf8_lossy(&bytes).into()
        }
        ("*", Ok(count @ 0..)) if depth < DEPTH_MAX => {
            let mut all = Vec::new();
            for _ in 0..count {
                all.push(Box::pin(read(resp, wire, depth + 1)).await?);
            }
            all.into()
        }
        _ => {
            return Err(Miss::Unknown(format!(
                "the response is no RESP: {}",
                shown(line.trim_end())
            )));
        }
    })
}
