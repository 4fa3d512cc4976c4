//! Messages of `starling dev`.

use std::path::Path;

use starling_text::shell;

use super::super::program;
use super::process::NodeProcess;

/// Describes a started cluster, and which commands to try.
pub(super) fn started(dir: &Path, nodes: &[NodeProcess]) -> String {
    let mut out =
        format!("Starling: {} on this machine, data in {}\n\n", count(nodes.len()), dir.display());
    for node in nodes {
        out.push_str(&format!(
            "  {:<4} {}   pid {:<8} log {}\n",
            node.name,
            node.url,
            node.pid,
            node.log.display()
        ));
    }
    let urls: Vec<String> = nodes.iter().map(|node| node.url.to_string()).collect();
    out.push_str(&examples(&urls, &program()));
    out.push_str(&growth(dir, nodes, &program()));
    out.push_str("\nCtrl-C stops the cluster; its data survives.\n");
    out
}

fn count(nodes: usize) -> String {
    if nodes == 1 { "one node".to_owned() } else { format!("a cluster of {nodes} nodes") }
}

/// Returns the commands that change the cluster while it runs.
fn growth(dir: &Path, nodes: &[NodeProcess], program: &str) -> String {
    let dir = match dir == Path::new(super::DIR) {
        true => String::new(),
        false => format!(" --dir {}", shell::quote(&dir.to_string_lossy())),
    };
    let name = nodes.get(1).map_or("n2", |node| &node.name);
    format!(
        "\nGrow and shrink the cluster while it serves, and see the data move:\n\n  \
         {program} dev add{dir}\n  {program} dev remove {name}{dir}\n"
    )
}

/// Returns examples of commands.
fn examples(urls: &[String], program: &str) -> String {
    let url = |index: usize| urls[index % urls.len()].as_str();
    let (a, b, c) = (url(0), url(1), url(2));
    format!(
        "
Type this in another terminal.

Write a value, and read it from another node:

  curl -X PUT {a}/v1/kv/fruit/apple -d '{{\"colour\":\"red\"}}'
  curl -i {b}/v1/kv/fruit/apple

Two concurrent writes: both values are kept, and a reader gets both (300):

  curl -X PUT {a}/v1/kv/fruit/pear -d '\"green\"'
  curl -X PUT {b}/v1/kv/fruit/pear -d '\"yellow\"'
  curl -i {c}/v1/kv/fruit/pear

Resolve it: write with the context of what you have read:

  CONTEXT=$(curl -sI {c}/v1/kv/fruit/pear | tr -d '\\r' | grep -i causal-context)
  curl -X PUT {a}/v1/kv/fruit/pear -H \"$CONTEXT\" -d '\"ripe\"'
  curl {b}/v1/kv/fruit/pear

The same without curl, and the status of the cluster:

  {program} get fruit pear --node {b}
  {program} status --node {a}
"
    )
}

/// Reports that a node has ended by itself.
pub(super) fn ended(node: &NodeProcess, status: &str) -> String {
    let NodeProcess { name, pid, log, config, .. } = node;
    format!(
        "\n{name} (pid {pid}) has ended: {status}; the end of {}:\n{}\n\
         the others continue; to start it again: {} serve --config {}",
        log.display(),
        node.log_tail(),
        program(),
        shell::quote(&config.to_string_lossy())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_use_all_nodes() {
        let urls = ["http://h:1", "http://h:2", "http://h:3"].map(str::to_owned);
        insta::assert_snapshot!(examples(&urls, "starling").trim(), @r#"
        Type this in another terminal.

        Write a value, and read it from another node:

          curl -X PUT http://h:1/v1/kv/fruit/apple -d '{"colour":"red"}'
          curl -i http://h:2/v1/kv/fruit/apple

        Two concurrent writes: both values are kept, and a reader gets both (300):

          curl -X PUT http://h:1/v1/kv/fruit/pear -d '"green"'
          curl -X PUT http://h:2/v1/kv/fruit/pear -d '"yellow"'
          curl -i http://h:3/v1/kv/fruit/pear

        Resolve it: write with the context of what you have read:

          CONTEXT=$(curl -sI http://h:3/v1/kv/fruit/pear | tr -d '\r' | grep -i causal-context)
          curl -X PUT http://h:1/v1/kv/fruit/pear -H "$CONTEXT" -d '"ripe"'
          curl http://h:2/v1/kv/fruit/pear

        The same without curl, and the status of the cluster:

          starling get fruit pear --node http://h:2
          starling status --node http://h:1
        "#);
        let alone = examples(&urls[..1], "starling");
        assert!(alone.contains("curl http://h:1/v1/kv/fruit/pear"), "{alone}");
    }
}
