//! The variable `STARLING_URL`, which stands for `--node`. `STARLING_NODE` is the name of a node.

use clap::builder::ValueParser;
use clap::{Arg, Command};

use super::super::credentials::variable;
use super::NodeUrl;
use crate::config::NODE_URL;

/// Makes the variable the default of each argument that names nodes.
pub(in crate::cli) fn from_environment(command: Command) -> Command {
    let text = variable(NODE_URL).unwrap_or_default();
    let text = text.to_string_lossy();
    let urls: Vec<&str> = text.split(',').map(str::trim).filter(|url| !url.is_empty()).collect();
    if urls.is_empty() { command } else { with_default(command, urls.join(",").leak()) }
}

fn with_default(command: Command, urls: &'static str) -> Command {
    let parser = ValueParser::new(move |text: &str| {
        text.parse::<NodeUrl>().map_err(|error| match urls.split(',').any(|url| url == text) {
            true => format!("{error}. It is from {NODE_URL}"),
            false => error,
        })
    });
    let change = |argument: Arg| {
        if argument.get_value_parser().type_id() != parser.type_id() {
            return argument;
        }
        let takes_several = argument.get_value_delimiter().is_some();
        let first = urls.split(',').next().unwrap_or(urls);
        argument
            .default_value(if takes_several { urls } else { first })
            .value_parser(parser.clone())
    };
    command.mut_subcommands(|inner| with_default(inner, urls)).mut_args(change)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn nodes(urls: &'static str, line: &str) -> Result<Vec<String>, clap::Error> {
        let command = with_default(crate::cli::Cli::command(), urls);
        let mut matches = &command.try_get_matches_from(line.split(' '))?;
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        Ok(matches.get_many::<NodeUrl>("node").unwrap().map(|url| url.at.to_string()).collect())
    }

    #[test]
    fn the_variable_counts_unless_the_flag_is_given() {
        assert_eq!(nodes("a:1,b:2", "starling cluster may-stop n1").unwrap(), ["a:1"]);
        assert_eq!(nodes("a:1,b:2", "starling lock b k -- true").unwrap(), ["a:1", "b:2"]);
        assert_eq!(nodes("wrong", "starling status --node c:3").unwrap(), ["c:3"]);
        assert!(nodes("wrong", "starling status").unwrap_err().to_string().contains(NODE_URL));
    }
}
