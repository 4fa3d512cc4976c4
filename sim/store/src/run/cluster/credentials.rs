//! Access tokens, and the operator who edits the secret file of each node.

use std::io;
use std::path::Path;
use std::time::Duration;

use starling::domain::access::rights::Rights;
use starling::domain::access::secret::Secret;
use starling::domain::access::token::{AccessToken, AccessTokenId};
use starling_world::fs::{self, File, OpenMode};
use starling_world::{task, time, trace};

use super::encryption::{SECRET_FILE, secrets};
use crate::dice::Dice;
use crate::events;
use crate::evidence::operator::Token;
use crate::machine::NodeNo;
use crate::plan::access::{Access, Edit};
use crate::run::WALL_START_MS;

/// The bucket that the tokens with few rights name. No client uses it.
pub(crate) const BUCKET: &str = "probed";
/// The prefix in it that [`Token::Reader`] may read.
pub(crate) const PREFIX: &str = "{in}";

/// How often a machine looks whether an edit is due. One long sleep would drift with its clock.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The secret that a rotation brings.
pub(crate) fn second_secret() -> Secret {
    secret("second secret")
}

/// The text of `token`, as the operator hands it out now.
pub(crate) fn issue(access: Access, token: Token) -> Option<String> {
    let keys = |pattern: &str| vec![pattern.parse().expect("the pattern has no typo")];
    let none = Rights::default();
    let rights = match token {
        Token::Missing => return None,
        Token::Reader => Rights { read: keys(&format!("{BUCKET}/{PREFIX}*")), ..none },
        Token::Writer => Rights { write: keys(BUCKET), ..none },
        Token::Metrics => Rights { metrics: true, ..none },
        Token::Admin => Rights { admin: true, ..none },
        Token::Foreign
        | Token::Full
        | Token::Expiring
        | Token::Revocable
        | Token::OfFirstSecret => Rights::all(),
    };
    let secret = if token == Token::Foreign {
        secret("foreign secret")
    } else if token != Token::OfFirstSecret && is_due(access, NodeNo(1), Edit::SwapSecrets) {
        second_secret()
    } else {
        secrets().signing
    };
    let lifetime_s = if token == Token::Expiring { access.expire_s } else { u32::MAX };
    let expires_at_s = WALL_START_MS / 1_000 + u64::from(lifetime_s);
    let id = AccessTokenId(token as u64);
    AccessToken { id, name: "sim".to_owned(), rights, expires_at_s }.sign(&secret).ok()
}

/// Writes the secret file of `node` on this machine, and edits it on time while the process runs.
pub(crate) async fn maintain_secret_file(access: Access, node: NodeNo) -> io::Result<()> {
    let due = move || Vec::from_iter(Edit::ALL.into_iter().filter(|e| is_due(access, node, *e)));
    let planned = Edit::ALL.iter().filter_map(|edit| access.edited_ns(node, *edit)).count();
    let mut done = due();
    write(&done).await?;
    task::spawn(async move {
        while done.len() < planned {
            time::sleep(LOOK_EVERY).await;
            let edits = due();
            if edits != done && write(&edits).await.is_ok() {
                for edit in edits.iter().filter(|edit| !done.contains(edit)) {
                    trace::add(match *edit == Edit::Revoke {
                        true => events::TokenRevoked { edit: *edit as u64 }.pack(),
                        false => events::SecretRotationStep { edit: *edit as u64 }.pack(),
                    });
                }
                done = edits;
            }
        }
    });
    Ok(())
}

fn is_due(access: Access, node: NodeNo, edit: Edit) -> bool {
    access.edited_ns(node, edit).is_some_and(|at_ns| at_ns <= starling_world::now())
}

fn secret(name: &str) -> Secret {
    Secret::random(&mut Dice::new(0).stream(name, 0, 0).into_rng())
}

/// Replaces the secret file atomically with one that has `edits`.
async fn write(edits: &[Edit]) -> io::Result<()> {
    let mut lines = vec![secrets().signing.to_text()];
    for edit in edits {
        match edit {
            Edit::Revoke => {
                lines.push(format!("revoke {}", AccessTokenId(Token::Revocable as u64)))
            }
            Edit::AddSecret => lines.insert(1, second_secret().to_text()),
            Edit::SwapSecrets => lines.swap(0, 1),
            Edit::RemoveSecret => drop(lines.remove(1)),
        }
    }
    let draft = Path::new("/secret.new");
    // Only a process that died while it wrote has left one.
    fs::remove_file(draft).await.ok();
    let file = File::open(draft, OpenMode::CreateNew).await?;
    file.write_all_at_and_sync(0, lines.join("\n").into()).await?;
    fs::rename(draft, Path::new(SECRET_FILE)).await
}
