//! `starling token`: makes an access token.
//!
//! Access tokens are made from the secret of the cluster alone, without asking a node.

use std::path::PathBuf;
use std::time::Duration;

use rand::Rng as _;

use super::credentials::{read, secret_file};
use super::{Exit, Failure, block_on, config, note, print};
use crate::domain::access::rights::{KeyPattern, Rights};
use crate::domain::access::secret::Secrets;
use crate::domain::access::token::{AccessToken, AccessTokenId, NAME_BYTES_MAX};
use crate::http::date::rfc3339;
use crate::runtime::{rng, time};
use crate::service::base::secrets;

/// How long the token of one command is valid. Clocks may differ by less.
pub(super) const COMMAND_EXPIRES: Duration = Duration::from_secs(3600);

/// Arguments of `starling token`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the client that gets it, for messages
    #[arg(long, value_name = "NAME", value_parser = name)]
    name: String,
    /// Keys that it may read: a bucket (cart), a prefix (cart/a*), or all (*)
    #[arg(long, value_name = "KEYS")]
    read: Vec<KeyPattern>,
    /// Keys that it may write and delete, as in --read
    #[arg(long, value_name = "KEYS")]
    write: Vec<KeyPattern>,
    /// It may see metrics and the status of the cluster
    #[arg(long)]
    metrics: bool,
    /// It may change the cluster, make snapshots and start repairs
    #[arg(long)]
    admin: bool,
    /// Time for which it is valid, such as 12h or 90d
    #[arg(long, value_name = "TIME", default_value = "90d", value_parser = days)]
    expires: Duration,
    /// Secret file of the cluster [default: the one in STARLING_SECRET_FILE]
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    secret: Option<PathBuf>,
    /// Configuration file of a node, which names the secret file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    super::private_output::prefer_private_stdout();
    let rights = Rights {
        read: args.read.clone(),
        write: args.write.clone(),
        metrics: args.metrics,
        admin: args.admin,
    };
    if rights == Rights::default() {
        let problem = "it would allow nothing: add --read, --write, --metrics or --admin";
        return Err(Failure::usage(problem));
    }
    let secrets = block_on(secrets_of(args))?;
    let token = token(&args.name, rights, now_s() + args.expires.as_secs());
    let text = sign(&token, &secrets)?;
    print(&format!("{text}\n"))?;
    note(&format!(
        "valid until {}; to revoke it earlier, add this line to the secret file of each node:\n  \
         revoke {}",
        rfc3339(token.expires_at_s * 1000),
        token.id
    ));
    Ok(Exit::Ok)
}

/// Returns the access token with which a command may do everything from `now_s` on, in Unix
/// seconds. It expires after [`COMMAND_EXPIRES`].
///
/// # Errors
/// None, unless its name is too long.
pub(super) fn of_command(secrets: &Secrets, now_s: u64) -> Result<String, Failure> {
    sign(&token("starling", Rights::all(), now_s + COMMAND_EXPIRES.as_secs()), secrets)
}

/// The time in Unix seconds.
pub(super) fn now_s() -> u64 {
    time::wall_clock_ms() / 1000
}

async fn secrets_of(args: &Args) -> Result<Secrets, Failure> {
    if let Some(file) = &args.config {
        let config = config::load(file, &[]).await?;
        let found = secrets::read_for(&config).await;
        let found = found.map_err(|error| Failure::usage(error.to_string()))?;
        return found.ok_or_else(|| {
            Failure::usage(format!(
                "{} has no secret_file: its node needs no token",
                file.display()
            ))
        });
    }
    let path = args.secret.clone().or_else(secret_file);
    let missing = "name the secret file of the cluster with --secret, or in STARLING_SECRET_FILE";
    read(&path.ok_or_else(|| Failure::usage(missing))?).await
}

fn token(name: &str, rights: Rights, expires_at_s: u64) -> AccessToken {
    AccessToken {
        id: AccessTokenId(rng::fork("access token").next_u64()),
        name: name.to_owned(),
        rights,
        expires_at_s,
    }
}

fn sign(token: &AccessToken, secrets: &Secrets) -> Result<String, Failure> {
    token.sign(&secrets.signing).map_err(|error| Failure::usage(error.to_string()))
}

fn name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let is_name = (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_plain);
    let wrong = || format!("allowed: 1 to {NAME_BYTES_MAX} letters, digits, \"-\", \"_\" or \".\"");
    is_name.then(|| text.to_owned()).ok_or_else(wrong)
}

/// Reads a time of at least a minute and at most ten years.
fn days(text: &str) -> Result<Duration, &'static str> {
    let is_allowed = |time: &Duration| (60..=3650 * 86_400).contains(&time.as_secs());
    crate::http::date::duration(text)
        .filter(is_allowed)
        .ok_or("allowed: 1m to 3650d, such as 12h or 90d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_has_a_unit_and_limits() {
        assert_eq!(days("90d"), Ok(Duration::from_secs(90 * 86_400)));
        assert_eq!(days("12h"), Ok(Duration::from_secs(12 * 3600)));
        for wrong in ["", "90", "d", "0d", "-1d", "1.5d", "3651d", "99999999999999999999d", "1y"] {
            assert!(days(wrong).is_err(), "{wrong}");
        }
    }
}
