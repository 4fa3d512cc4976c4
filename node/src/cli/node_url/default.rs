//! The variable `STARLING_URL`, which stands for `--node`. `STARLING_NODE` is the name of a node.

use std::time::Duration;

use clap::builder::ValueParser;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use super::super::credentials::variable;
use super::super::{block_on, note};
use super::{NodeUrl, ask};
use crate::client::Request;
use crate::config::NODE_URL;

/// The commands that take one node, and that any node can serve. The others are about their node.
const FOR_ANY_NODE: [&str; 12] = [
    "bucket",
    "buckets",
    "cluster",
    "conflicts",
    "debug",
    "delete",
    "export",
    "get",
    "import",
    "list",
    "prolong",
    "put",
];

/// Time for a node to say that it is ready, before the next one is asked.
const READY_WITHIN: Duration = Duration::from_secs(2);

/// Parses the arguments of this process. The variable is the default of each one that names nodes.
pub(in crate::cli) fn parse(command: &mut Command) -> Result<ArgMatches, clap::Error> {
    let text = variable(NODE_URL).unwrap_or_default();
    let text = text.to_string_lossy();
    let urls: Vec<&str> = text.split(',').map(str::trim).filter(|url| !url.is_empty()).collect();
    if urls.is_empty() {
        return command.try_get_matches_from_mut(std::env::args_os());
    }
    let parse_with = |urls: String| with_default(command.clone(), urls.leak()).try_get_matches();
    let matches = parse_with(urls.join(","))?;
    if urls.len() > 1
        && takes_any_node(&matches)
        && let Some(ready) = urls.iter().find(|url| is_ready(url))
    {
        return parse_with((*ready).to_owned());
    }
    Ok(matches)
}

fn takes_any_node(matches: &ArgMatches) -> bool {
    let Some((name, mut matches)) = matches.subcommand() else { return false };
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let source =
        |id: &str| matches.ids().find(|one| *one == id).and_then(|_| matches.value_source(id));
    // With `cluster leave --self`, another node would leave.
    FOR_ANY_NODE.contains(&name)
        && source("node") == Some(ValueSource::DefaultValue)
        && source("own") != Some(ValueSource::CommandLine)
}

fn is_ready(url: &str) -> bool {
    let Ok(node) = url.parse::<NodeUrl>() else {
        note(&format!("{NODE_URL}: {url:?} is no address of a node"));
        return false;
    };
    let response = block_on(ask(&node, Request::get("/health/ready"), READY_WITHIN));
    response.is_ok_and(|response| response.status == 200)
}

fn with_default(command: Command, urls: &'static str) -> Command {
    let parser = ValueParser::new(move |text: &str| {
        text.parse::<NodeUrl>().map_err(|error| match urls.split(',').any(|url| url == text) {
            true => format!("{error}. It is from {NODE_URL}"),
            false => error,
        })
    });
    let change = |argument: Arg| {
        if argument.get_value_parser().type_id() != parser.type_id()
            || argument.get_default_values().is_empty()
        {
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
    fn a_command_about_one_node_goes_to_no_other() {
        for (line, expected) in [
            ("starling get b k", true),
            ("starling cluster leave n2", true),
            ("starling cluster leave --self", false),
            ("starling get b k --node a:1", false),
            ("starling compact", false),
            ("starling health", false),
        ] {
            let command = with_default(crate::cli::Cli::command(), "a:1,b:2");
            let matches = command.try_get_matches_from(line.split(' ')).unwrap();
            assert_eq!(takes_any_node(&matches), expected, "{line}");
        }
    }

    #[test]
    fn the_variable_counts_unless_the_flag_is_given() {
        assert_eq!(nodes("a:1,b:2", "starling cluster may-stop n1").unwrap(), ["a:1"]);
        assert_eq!(nodes("a:1,b:2", "starling lock b k -- true").unwrap(), ["a:1", "b:2"]);
        assert_eq!(nodes("wrong", "starling status --node c:3").unwrap(), ["c:3"]);
        assert!(nodes("wrong", "starling status").unwrap_err().to_string().contains(NODE_URL));
    }
}
