//! `starling init`: writes the configuration files of a new cluster, or of nodes that join one.
//!
//! A node that joins needs the name and the secret of the cluster. They come from the files of a
//! node that is there already.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use starling_text::shell;

use super::node_file::{self, NewCluster, NewNode};
use super::{Exit, Failure, block_on, config, print, program};
use crate::config::address::{HostPort, is_loopback};
use crate::config::{Config, DEFAULT_DATACENTER};

/// Arguments of `starling init`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Nodes and their machines, such as n1=10.0.0.1 n2=10.0.0.2. With several datacenters
    /// n1=10.0.0.1@east w1=10.1.0.1@west [default: nodes on this machine]
    #[arg(value_name = "NAME=HOST", num_args = 0..=1000)]
    places: Vec<Place>,
    /// Number of nodes on this machine. Three continue when one of them is down
    #[arg(
        long,
        default_value_t = 1,
        conflicts_with = "places",
        value_parser = clap::value_parser!(u16).range(1..=32)
    )]
    nodes: u16,
    /// Name of the cluster
    #[arg(long, value_name = "NAME", default_value = "starling")]
    cluster: String,
    /// Join a running cluster: the rpc address of one of its nodes, such as 10.0.0.1:7001
    #[arg(long, value_name = "ADDRESS", conflicts_with = "cluster")]
    join: Option<HostPort>,
    /// With --join: the file of a node of that cluster. The new node gets the same secret
    /// [default: one in --dir]
    #[arg(long, value_name = "FILE", requires = "join")]
    like: Option<PathBuf>,
    /// Folder for the files
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Port for clients. The port for other nodes is 1000 lower
    #[arg(
        long,
        default_value_t = 8001,
        value_parser = clap::value_parser!(u16).range(1001..=64_000)
    )]
    port: u16,
}

/// A node and its machine, such as `n1=10.0.0.1`, or `n1=10.0.0.1@east` with its datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    node: String,
    host: String,
    datacenter: Option<String>,
}

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Place, Self::Err> {
        let wrong = "allowed: NAME=HOST or NAME=HOST@DATACENTER, such as n1=10.0.0.1 or \
                     n1=db1.internal@east; ports: see --port";
        let (node, place) = text.split_once('=').ok_or(wrong)?;
        let (host, datacenter) = match place.split_once('@') {
            None => (place, None),
            Some((host, datacenter)) => (host, Some(datacenter.to_owned())),
        };
        // An IPv6 address may have brackets or not.
        let at = format!("{host}:1").parse().or_else(|_| format!("[{host}]:1").parse());
        let HostPort { host, .. } = at.map_err(|_| wrong)?;
        Ok(Place { node: node.to_owned(), host, datacenter })
    }
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let nodes = nodes(args)?;
    let cluster = match &args.join {
        Some(address) => joined(args, address, nodes)?,
        None => NewCluster {
            name: args.cluster.clone(),
            secret: Some(node_file::secret_of_new_cluster(&args.dir)?),
            nodes,
            joins: Vec::new(),
        },
    };
    write(args, &cluster)?;
    print(&next_steps(args, &cluster, &program()))?;
    Ok(Exit::Ok)
}

/// Returns `nodes` as nodes that join the cluster of the node at `address`.
fn joined(args: &Args, address: &HostPort, nodes: Vec<NewNode>) -> Result<NewCluster, Failure> {
    let address = address.to_string();
    let known = match &args.like {
        Some(file) => block_on(config::load_file(file))?,
        None => neighbour(&args.dir, &address).ok_or_else(|| {
            Failure::usage(format!(
                "the new node needs the secret of the cluster, and no file in {} is of a node that \
                 knows {address}: name the file of such a node with --like",
                args.dir.display()
            ))
        })?,
    };
    // One address would do, until that node is down when the new one starts again.
    let mut joins = vec![address];
    for other in places_in(&known) {
        if !joins.contains(&other) {
            joins.push(other);
        }
    }
    let datacenter = known.own().datacenter;
    if datacenter != DEFAULT_DATACENTER
        && let Some(node) = nodes.iter().find(|node| node.datacenter.is_none())
    {
        return Err(Failure::usage(format!(
            "{} needs a datacenter, since {} is in {datacenter}: write {}={}@{datacenter}, or the \
             name of another one",
            node.name, known.node, node.name, node.http.host
        )));
    }
    let secret = node_file::secret_of(&known)?;
    Ok(NewCluster { name: known.cluster, secret, nodes, joins })
}

/// Finds the file of a node in `dir` that knows the node at `address`.
fn neighbour(dir: &Path, address: &str) -> Option<Config> {
    let entries = std::fs::read_dir(dir).ok()?;
    let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    files.retain(|file| file.extension().is_some_and(|kind| kind == "yml"));
    files.sort();
    let mut configs = files.iter().filter_map(|file| block_on(config::load_file(file)).ok());
    configs.find(|known| places_in(known).iter().any(|place| place == address))
}

/// Addresses of nodes in the file of one.
fn places_in(config: &Config) -> Vec<String> {
    let listed = config.members.iter().map(|member| &member.rpc);
    let all = std::iter::once(&config.advertise.rpc).chain(&config.seeds).chain(listed);
    all.cloned().collect()
}

/// Returns the nodes. Nodes on one machine get consecutive ports.
fn nodes(args: &Args) -> Result<Vec<NewNode>, Failure> {
    // Nodes that join others on this machine get the next names and ports.
    let has_file = |number: &u16| args.dir.join(format!("n{number}.yml")).exists();
    let others = if args.join.is_some() && args.places.is_empty() {
        (1..=1000).take_while(has_file).count() as u16
    } else {
        0
    };
    let here = |number| Place {
        node: format!("n{number}"),
        host: "127.0.0.1".to_owned(),
        datacenter: None,
    };
    let places = if args.places.is_empty() {
        (others + 1..=others + args.nodes).map(here).collect()
    } else {
        args.places.clone()
    };
    if let Some(first) = places.iter().find(|place| place.datacenter.is_some())
        && let Some(Place { node, host, .. }) =
            places.iter().find(|place| place.datacenter.is_none())
    {
        return Err(Failure::usage(format!(
            "{} has a datacenter and {node} has none: write {node}={host}@DATACENTER",
            first.node
        )));
    }
    let is_here = |place: &&Place| is_loopback(&place.host);
    let joins_here = args.join.as_ref().is_none_or(|address| is_loopback(&address.host));
    if let Some(hidden) = places.iter().find(is_here)
        && !(joins_here && places.iter().all(|place| is_here(&place)))
    {
        return Err(Failure::usage(format!(
            "the other machines cannot reach {} at {}: use the address by which they reach it",
            hidden.node, hidden.host
        )));
    }
    let mut nodes: Vec<NewNode> = Vec::new();
    for Place { node, host, datacenter } in &places {
        let neighbours = nodes.iter().filter(|other| other.http.host == *host).count() as u16;
        let node = NewNode::new(node, host, args.port + others + neighbours);
        nodes.push(NewNode { datacenter: datacenter.clone(), ..node });
    }
    Ok(nodes)
}

/// Writes all files, or none.
fn write(args: &Args, cluster: &NewCluster) -> Result<(), Failure> {
    let mut files = Vec::new();
    for node in &cluster.nodes {
        files.push((node.file(&args.dir), cluster.file_text(node)?));
    }
    if let Some((existing, _)) = files.iter().find(|(path, _)| path.exists()) {
        return Err(Failure::usage(format!(
            "{} exists, and nothing was written: choose another folder with --dir",
            existing.display()
        )));
    }
    let unwritten = |path: &PathBuf, error| {
        Failure::usage(format!("cannot write {}: {error}; try --dir", path.display()))
    };
    std::fs::create_dir_all(&args.dir).map_err(|error| unwritten(&args.dir, error))?;
    node_file::write_secret(&args.dir, cluster)?;
    for (at, (path, text)) in files.iter().enumerate() {
        if let Err(error) = node_file::write_new(path, text) {
            for (written, _) in &files[..at] {
                // If this fails, the next call of init reports the file.
                std::fs::remove_file(written).unwrap_or_default();
            }
            return Err(unwritten(path, error));
        }
    }
    Ok(())
}

/// Describes what was written, and which commands come next.
fn next_steps(args: &Args, cluster: &NewCluster, program: &str) -> String {
    let nodes = &cluster.nodes[..];
    let dir = args.dir.strip_prefix(".").unwrap_or(&args.dir);
    let files: Vec<String> =
        nodes.iter().map(|node| shell::quote(&node.file(dir).to_string_lossy())).collect();
    let secret = match cluster.secret {
        Some(_) => shell::quote(&dir.join(node_file::SECRET).to_string_lossy()),
        None => String::new(),
    };
    let is_new = args.join.is_none();
    let written = files.iter().chain(is_new.then_some(&secret)).map(String::as_str);
    let mut out = format!("wrote {}\n", written.collect::<Vec<_>>().join(", "));
    let far = nodes.iter().filter(|node| !is_loopback(&node.http.host));
    let copies: String = far
        .zip(&files)
        .map(|(node, file)| {
            let files = format!("{file} {secret}");
            format!("  scp -p {} {}:\n", files.trim_end(), bracketed(&node.http.host))
        })
        .collect();
    if !copies.is_empty() {
        out.push_str(&format!(
            "\nCopy each file to its machine, with the secret of the cluster:\n\n{copies}"
        ));
    }
    out.push_str(match (nodes, copies.is_empty()) {
        ([_], _) => "\nStart the node:\n\n",
        (_, true) => "\nStart the nodes, each in a terminal of its own:\n\n",
        (_, false) => "\nStart each node on its machine:\n\n",
    });
    for (node, file) in nodes.iter().zip(&files) {
        out.push_str(&match copies.is_empty() {
            true => format!("  {program} serve --config {file}\n"),
            // On another machine, program and file have other paths.
            false => format!("  starling serve --config {}.yml\n", node.name),
        });
    }
    if nodes.len() > 1 && is_new {
        out.push_str("\nThey serve once all of them have found each other.\n");
    }
    if !secret.is_empty() {
        out.push_str(&format!(
            "\nClients need access tokens: see {program} token --help. The commands below make \
             their own:\n\n  export STARLING_SECRET_FILE={secret}\n"
        ));
    }
    if !is_new {
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        let asked = nodes.first().map(|node| node.http.to_string()).unwrap_or_default();
        out.push_str(&format!(
            "\nA new node answers requests and holds no data. Give it a share:\n\n  \
             {program} cluster commit --join {} --node {asked}\n",
            names.join(",")
        ));
        if let Some(datacenter) = nodes.iter().find_map(|node| node.datacenter.as_ref()) {
            let inside = nodes.iter().filter(|node| node.datacenter.as_ref() == Some(datacenter));
            out.push_str(&format!(
                "\nIf {datacenter} has no data yet, add --copies {datacenter}={} to that.\n",
                inside.count().min(node_file::COPIES_MAX)
            ));
        }
        return out;
    }
    if let (Some(first), Some(last)) = (nodes.first(), nodes.last()) {
        out.push_str("\nThen write a value, read it, and look at the cluster:\n\n");
        out.push_str(&format!(
            "  {program} put fruit apple '{{\"colour\":\"red\"}}' --node {}\n  \
             {program} get fruit apple --node {}\n",
            first.http, last.http
        ));
        out.push_str(&format!("  {program} status --node {}\n", first.http));
    }
    out
}

/// Formats a host for URLs and scp: an IPv6 address gets brackets.
fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn args(line: &str) -> Args {
        Line::try_parse_from(line.split(' ')).unwrap().args
    }

    fn printed(line: &str) -> String {
        let args = args(line);
        let secret = Some(String::new());
        let nodes = nodes(&args).unwrap();
        let cluster = NewCluster { name: String::new(), secret, nodes, joins: Vec::new() };
        next_steps(&args, &cluster, "starling")
    }

    #[test]
    fn it_says_what_to_type_next() {
        insta::assert_snapshot!(printed("init"), @r#"
        wrote n1.yml, secret

        Start the node:

          starling serve --config n1.yml

        Clients need access tokens: see starling token --help. The commands below make their own:

          export STARLING_SECRET_FILE=secret

        Then write a value, read it, and look at the cluster:

          starling put fruit apple '{"colour":"red"}' --node 127.0.0.1:8001
          starling get fruit apple --node 127.0.0.1:8001
          starling status --node 127.0.0.1:8001
        "#);
        insta::assert_snapshot!(printed("init n1=10.0.0.1 n2=db2 n3=fd00::3 --dir shop"), @r#"
        wrote shop/n1.yml, shop/n2.yml, shop/n3.yml, shop/secret

        Copy each file to its machine, with the secret of the cluster:

          scp -p shop/n1.yml shop/secret 10.0.0.1:
          scp -p shop/n2.yml shop/secret db2:
          scp -p shop/n3.yml shop/secret [fd00::3]:

        Start each node on its machine:

          starling serve --config n1.yml
          starling serve --config n2.yml
          starling serve --config n3.yml

        They serve once all of them have found each other.

        Clients need access tokens: see starling token --help. The commands below make their own:

          export STARLING_SECRET_FILE=shop/secret

        Then write a value, read it, and look at the cluster:

          starling put fruit apple '{"colour":"red"}' --node 10.0.0.1:8001
          starling get fruit apple --node [fd00::3]:8001
          starling status --node 10.0.0.1:8001
        "#);
    }

    #[test]
    fn joining_node_gets_the_secret_from_a_file_of_the_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let line = |rest: &str| args(&format!("init --dir {} {rest}", dir.path().display()));
        run(&line("--nodes 3 --cluster shop")).unwrap();
        let load = |name: &str| block_on(config::load_file(&dir.path().join(name))).unwrap();
        run(&line("--join 127.0.0.1:7002")).unwrap();
        let (old, new) = (load("n1.yml"), load("n4.yml"));
        assert!(new.joins_cluster());
        assert_eq!((&new.cluster, &new.secret_file), (&old.cluster, &old.secret_file));
        assert_eq!((&*new.http, &*new.rpc), ("127.0.0.1:8004", "127.0.0.1:7004"));
        assert_eq!(new.seeds, ["127.0.0.1:7002", "127.0.0.1:7001", "127.0.0.1:7003"]);

        let refused = |rest: &str| run(&line(rest)).unwrap_err().message;
        let unknown = refused("--join 127.0.0.1:9999");
        assert!(unknown.contains("name the file of such a node with --like"), "{unknown}");
        let hidden = refused("--join 10.0.0.1:7001");
        assert!(hidden.contains("cannot reach n5 at 127.0.0.1"), "{hidden}");
        insta::assert_snapshot!(printed("init --join 10.0.0.1:7001 n4=10.0.0.4 n5=db5"), @"
        wrote n4.yml, n5.yml

        Copy each file to its machine, with the secret of the cluster:

          scp -p n4.yml secret 10.0.0.4:
          scp -p n5.yml secret db5:

        Start each node on its machine:

          starling serve --config n4.yml
          starling serve --config n5.yml

        Clients need access tokens: see starling token --help. The commands below make their own:

          export STARLING_SECRET_FILE=secret

        A new node answers requests and holds no data. Give it a share:

          starling cluster commit --join n4,n5 --node 10.0.0.4:8001
        ");
    }

    #[test]
    fn nodes_of_several_datacenters_say_where_they_are() {
        let dir = tempfile::tempdir().unwrap();
        let line = |rest: &str| args(&format!("init --dir {} {rest}", dir.path().display()));
        run(&line("e1=10.0.0.1@east w1=10.1.0.1@west")).unwrap();
        let load = |name: &str| block_on(config::load_file(&dir.path().join(name))).unwrap();
        assert_eq!(load("w1.yml").own().datacenter, "west");
        run(&line("--join 10.0.0.1:7001 w2=10.1.0.2@west")).unwrap();
        assert_eq!(load("w2.yml").own().datacenter, "west");

        let refused = |rest: &str| run(&line(rest)).unwrap_err().message;
        let mixed = refused("n1=10.0.0.3 n2=10.0.0.4@east");
        assert!(mixed.contains("write n1=10.0.0.3@DATACENTER"), "{mixed}");
        let nowhere = refused("--join 10.0.0.1:7001 w3=10.1.0.3");
        assert!(nowhere.contains("write w3=10.1.0.3@east, or"), "{nowhere}");
        let unnamed = refused("--join 10.0.0.1:7001 w3=10.1.0.3@");
        assert!(unnamed.contains("datacenter: "), "{unnamed}");
        let joining = printed("init --join 10.0.0.1:7001 w1=10.1.0.1@west w2=10.1.0.2@west");
        let last = joining.lines().last().unwrap();
        assert_eq!(last, "If west has no data yet, add --copies west=2 to that.");
    }

    #[test]
    fn nodes_on_one_machine_get_different_ports() {
        let places = |line: &str| -> Vec<String> {
            nodes(&args(line)).unwrap().iter().map(|n| format!("{} {}", n.http, n.rpc)).collect()
        };
        assert_eq!(
            places("init --nodes 2 --port 9000"),
            ["127.0.0.1:9000 127.0.0.1:8000", "127.0.0.1:9001 127.0.0.1:8001"]
        );
        assert_eq!(places("init a=h b=i c=h"), ["h:8001 h:7001", "i:8001 i:7001", "h:8002 h:7002"]);
    }

    #[test]
    fn existing_file_is_kept_and_no_other_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let line = format!("init --nodes 3 --dir {}", dir.path().join("new").display());
        let args = args(&line);
        std::fs::create_dir(&args.dir).unwrap();
        std::fs::write(args.dir.join("n2.yml"), "mine").unwrap();
        let refused = run(&args).unwrap_err();
        assert!(refused.message.contains("n2.yml exists"), "{}", refused.message);
        assert_eq!(std::fs::read_to_string(args.dir.join("n2.yml")).unwrap(), "mine");
        assert_eq!(std::fs::read_dir(&args.dir).unwrap().count(), 1);
    }

    #[test]
    fn invalid_cluster_is_refused_before_writing() {
        let dir = tempfile::tempdir().unwrap();
        for (places, why) in [
            ("a=127.0.0.1 b=10.0.0.2", "cannot reach a at 127.0.0.1"),
            ("a=10.0.0.1 a=10.0.0.2", "is listed twice"),
            ("a/b=10.0.0.1", "allowed: 1 to 64 letters"),
            ("a=0.0.0.0", "an address that others can connect to"),
        ] {
            let refused =
                run(&args(&format!("init {places} --dir {}", dir.path().display()))).unwrap_err();
            assert!(refused.message.contains(why), "{places}: {}", refused.message);
        }
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        for place in ["a", "a=", "a=10.0.0.1:80", "a=h i"] {
            assert!(place.parse::<Place>().is_err(), "{place}");
        }
    }
}
