//! Expands `~` and variables in the paths of settings and arguments.
//!
//! No shell sees a configuration file, a systemd unit or `--data=~/x`. A path that exists as it is
//! typed stays as it is: a node may have its data in a directory named `~`.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser as _, ValueParser};
use clap::{Command, Parser};

use super::credentials::variable;
use super::note;
use crate::domain::key::Printable;

/// Parses the arguments of this process, and resolves each one that is a path.
pub(super) fn parse_arguments<P: Parser>() -> Result<P, clap::Error> {
    let mut command = resolving(P::command());
    let matches = super::node_url::default::parse(&mut command)?;
    P::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
}

fn resolving(command: Command) -> Command {
    let parser = PathBufValueParser::new().try_map(|path| resolve(Path::new(""), &path));
    command.mut_subcommands(resolving).mut_args(|argument| {
        match argument.get_value_parser().type_id() == ValueParser::path_buf().type_id() {
            true => argument.value_parser(parser.clone()),
            false => argument,
        }
    })
}

/// Returns the path that the user means by `typed`. A relative one starts at `folder`.
///
/// # Errors
/// Why it cannot be expanded.
pub(super) fn resolve(folder: &Path, typed: &Path) -> Result<PathBuf, String> {
    let literal = folder.join(typed);
    let Some(expanded) = expand(typed, &variable).transpose() else { return Ok(literal) };
    // What cannot be looked at may hold data too.
    let is_absent = std::fs::symlink_metadata(&literal)
        .is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory));
    if is_absent {
        return Ok(folder.join(expanded?));
    }
    let Ok(expanded) = expanded else { return Ok(literal) };
    if std::fs::read_dir(&literal).is_ok_and(|mut entries| entries.next().is_none()) {
        return Ok(folder.join(expanded));
    }
    let shown = |path: &Path| Printable(&path.to_string_lossy()).to_string();
    note(&format!(
        "warning: {} exists under that very name, so it is used in place of {}",
        shown(&std::path::absolute(&literal).unwrap_or_else(|_| literal.clone())),
        shown(&folder.join(expanded))
    ));
    Ok(literal)
}

/// Resolves the path of a file to read. If it cannot be expanded, the read names it as typed.
pub(super) fn of_variable(typed: OsString) -> PathBuf {
    resolve(Path::new(""), typed.as_ref()).unwrap_or_else(|_| typed.into())
}

/// Replaces a leading `~`, each `${NAME}` and each `$NAME` in capitals. `None`: there are none.
fn expand(
    typed: &Path,
    variable: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Option<PathBuf>, String> {
    let Some(mut rest) = typed.to_str() else { return Ok(None) };
    let value = |name: &str| {
        variable(name).ok_or_else(|| format!("{name} is not set: set it, or write the whole path"))
    };
    let mut path = OsString::new();
    if let Some(after) = rest.strip_prefix('~') {
        if after.is_empty() || after.starts_with('/') {
            path.push(value("HOME")?);
            rest = after;
        } else if after.contains('/') {
            return Err("~USER is not expanded: write the whole path".to_owned());
        }
    }
    while let Some((before, after)) = rest.split_once('$') {
        path.push(before);
        rest = match split_name(after)? {
            Some((name, after)) => {
                path.push(value(name)?);
                after
            }
            None => {
                path.push("$");
                after
            }
        };
    }
    path.push(rest);
    Ok((path != OsStr::new(typed)).then(|| path.into()))
}

/// Splits the text after a `$` into a variable's name and the rest. `None`: it names no variable.
fn split_name(text: &str) -> Result<Option<(&str, &str)>, String> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    if let Some(inner) = text.strip_prefix('{') {
        let parts = inner.split_once('}');
        let parts = parts.filter(|(name, _)| !name.is_empty() && name.chars().all(is_in_name));
        return parts.map(Some).ok_or_else(|| "only a name may stand in ${…}".to_owned());
    }
    let (name, rest) = text.split_at(text.find(|letter| !is_in_name(letter)).unwrap_or(text.len()));
    let is_capitals = name.starts_with(|letter: char| letter.is_ascii_uppercase())
        && !name.contains(|letter: char| letter.is_ascii_lowercase());
    Ok(is_capitals.then_some((name, rest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(typed: &str) -> Result<Option<PathBuf>, String> {
        let variables = [("HOME", "/home/ada"), ("NODE", "n$HOME"), ("disk", "d")];
        let variable = |name: &str| Some(variables.iter().find(|(own, _)| *own == name)?.1.into());
        expand(Path::new(typed), &variable)
    }

    #[test]
    fn home_and_variables_are_expanded_once() {
        for (typed, meant) in [
            ("~", "/home/ada"),
            ("~/x/~", "/home/ada/x/~"),
            ("$HOME/x", "/home/ada/x"),
            ("${HOME}/${disk}1/c$", "/home/ada/d1/c$"),
            ("data-$NODE.d", "data-n$HOME.d"),
        ] {
            assert_eq!(expanded(typed), Ok(Some(meant.into())), "{typed}");
        }
    }

    #[test]
    fn other_names_stay() {
        for typed in ["", "x", "./~/x", "x~", "~$book.csv", "/mnt/c$/x", "$5", "a$b", "$Recycle"] {
            assert_eq!(expanded(typed), Ok(None), "{typed}");
        }
    }

    #[test]
    fn what_cannot_be_expanded_is_refused() {
        for (typed, cause) in [
            ("$DATA/x", "DATA is not set"),
            ("~bob/x", "~USER is not expanded"),
            ("${DATA:-/x}", "only a name"),
            ("${HOME", "only a name"),
        ] {
            assert!(expanded(typed).unwrap_err().starts_with(cause), "{typed}");
        }
    }
}
