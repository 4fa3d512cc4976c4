//! `starling config`: prints an example, or checks a file before a restart.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::serve::configured_cluster_id;
use super::status::counted;
use super::{Exit, Failure, block_on, print};
use crate::config::Config;
use crate::runtime::fs::{File, OpenMode};
use crate::service::base::secrets;

/// Size after which a file cannot be a configuration.
const FILE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Arguments of `starling config`.
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
#[group(required = true, multiple = false)]
pub(super) struct Args {
    /// Print a file with every setting, its default and its allowed values
    #[arg(long)]
    example: bool,
    /// Print every error in FILE and in the STARLING_ environment variables
    #[arg(long, value_name = "FILE")]
    check: Option<PathBuf>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let text = match &args.check {
        None => Config::example(),
        Some(path) => {
            let (config, id) = match (block_on(load(path, &[])), configured_cluster_id()) {
                (Err(file), Err(id)) => {
                    return Err(Failure::usage(format!("{}\n{}", file.message, id.message)));
                }
                (config, id) => (config?, id?),
            };
            block_on(async {
                let refuse = |error| Failure::usage(format!("{}: {error}", path.display()));
                secrets::read_for(&config).await.map_err(refuse)
            })?;
            let id = id.map(|id| format!(" (id {id})")).unwrap_or_default();
            let cluster = format!("{}{id}", config.cluster);
            let place = match config.joins_cluster() {
                true => "which it joins".to_owned(),
                false => counted(config.ring_names().len() as u64, "member"),
            };
            let own = &config.node;
            let warning = block_on(async { Ok(certificate_warning(&config).await) })?;
            let warning = warning.map(|text| format!("warning: {text}\n")).unwrap_or_default();
            format!(
                "{} is valid: node {own} of cluster {cluster}, {place}\n{warning}",
                path.display()
            )
        }
    };
    print(&text)?;
    Ok(Exit::Ok)
}

/// What is wrong with the certificate of `config`. That is no error of the file: the certificate
/// may be issued or renewed before the node starts.
async fn certificate_warning(config: &Config) -> Option<String> {
    let (path, key) = (&config.security.certificate, &config.security.key);
    if path.as_os_str().is_empty() {
        return None;
    }
    match secrets::read_certificate(path.clone(), key.clone()).await {
        Ok(read) => {
            Some(format!("the certificate {} {}", path.display(), secrets::warning_of(&read)?))
        }
        Err(error) => Some(error.to_string()),
    }
}

/// Reads the configuration file at `path`. Variables of the environment override its settings, and
/// `over` overrides both.
///
/// Relative paths in the file are relative to the file, so that a node can be started from any
/// folder. A relative path in `STARLING_DATA` or `STARLING_SECRET_FILE` is relative to the working
/// directory, as in a shell.
///
/// # Errors
/// The file cannot be read, or has errors.
pub(super) async fn load(path: &Path, over: &[(&str, &str)]) -> Result<Config, Failure> {
    let text = read(path).await?;
    let own = |name: &std::ffi::OsString| name.to_string_lossy().starts_with("STARLING_");
    let lossy = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let env: BTreeMap<String, String> = std::env::vars_os()
        .filter(|(name, _)| own(name))
        .map(|(name, value)| (lossy(name), lossy(value)))
        .chain(over.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())))
        .collect();
    parse(path, &text, &env)
}

/// Reads the configuration file at `path`, without the variables of the environment.
///
/// # Errors
/// The file cannot be read, or has errors.
pub(super) async fn load_file(path: &Path) -> Result<Config, Failure> {
    parse(path, &read(path).await?, &BTreeMap::new())
}

/// Reads a configuration from the `text` of the file at `path`.
fn parse(path: &Path, text: &str, env: &BTreeMap<String, String>) -> Result<Config, Failure> {
    let mut config = Config::from_yaml(text, env)
        .map_err(|errors| Failure::usage(format!("{}: {errors}", path.display())))?;
    let folder = path.parent().unwrap_or(Path::new(""));
    let paths = [
        ("data", &mut config.data),
        ("secret_file", &mut config.secret_file),
        ("security.certificate", &mut config.security.certificate),
        ("security.key", &mut config.security.key),
    ];
    for (setting, typed) in paths.into_iter().filter(|(_, typed)| !typed.as_os_str().is_empty()) {
        let variable = format!("STARLING_{}", setting.replace('.', "__").to_uppercase());
        let (folder, place) = match env.get(&variable).is_none_or(String::is_empty) {
            true => (folder, format!("{}: {setting}", path.display())),
            false => (Path::new(""), variable),
        };
        *typed = super::paths::resolve(folder, typed)
            .map_err(|problem| Failure::usage(format!("{place}: {problem}")))?;
    }
    Ok(config)
}

/// Reads the text file at `path`.
pub(super) async fn read(path: &Path) -> Result<String, Failure> {
    let shown = path.display();
    let unread =
        |error| Failure::usage(format!("cannot read {shown}: {error}; starling init writes one"));
    let file = File::open(path, OpenMode::Read).await.map_err(unread)?;
    let bytes = file.read_at(0, FILE_BYTES_MAX + 1).await.map_err(unread)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(Failure::usage(format!("{shown} is longer than {FILE_BYTES_MAX} bytes")));
    }
    starling_text::decode(&bytes)
        .map_err(|error| Failure::usage(format!("cannot read {shown}: {error}")))
}
