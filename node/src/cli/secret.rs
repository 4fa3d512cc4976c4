//! `starling secret`: prints a new secret for a cluster, or the certificate with which others
//! verify its nodes.

use std::io;
use std::path::PathBuf;

use super::private_output::make_stdout_private;
use super::{Exit, Failure, block_on, credentials, node_file, print};
use crate::tls::authority_pem;

/// Arguments of `starling secret`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Print the CA certificate of this secret file. It is not secret. Programs
    /// verify nodes with it: curl --cacert
    #[arg(long, value_name = "FILE")]
    authority: Option<PathBuf>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    if let Some(path) = &args.authority {
        let secrets = block_on(credentials::read(path))?;
        let all: io::Result<String> = secrets.accepted().map(authority_pem).collect();
        let all = all.map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
        print(&all)?;
        return Ok(Exit::Ok);
    }
    make_stdout_private().map_err(|error| {
        Failure::usage(format!("cannot hide the file from other users: {error}; choose another"))
    })?;
    print(&node_file::new_secret())?;
    Ok(Exit::Ok)
}
