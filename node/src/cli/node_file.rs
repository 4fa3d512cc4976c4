//! Configuration files of new nodes, for `starling init` and `starling dev`.
//!
//! A file has only the settings that a node needs; all others keep their defaults. Existing files
//! are never overwritten.
//!
//! The secret of the cluster is in a file of its own, beside them. Only its owner can read it.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::Failure;
use crate::config::address::{HostPort, is_loopback};
use crate::config::{Config, REPLICAS_MAX};
use crate::domain::access::secret::{Secret, Secrets};
use crate::runtime::rng;

/// Difference between the port for clients and the port for other nodes.
pub(super) const RPC_BELOW_HTTP: u16 = 1000;

/// Copies of a key in a new datacenter of three or more nodes.
pub(super) const COPIES_MAX: usize = 3;

/// Name of the secret file, beside the configuration files.
pub(super) const SECRET: &str = "secret";

/// Column at which comments begin.
const COMMENT_COLUMN: usize = 28;

/// A new cluster, or new nodes of one that runs.
#[derive(Clone)]
pub(super) struct NewCluster {
    /// Name.
    pub(super) name: String,
    /// Text of the secret file that all its nodes have. `None`: they have none.
    pub(super) secret: Option<String>,
    /// All new nodes.
    pub(super) nodes: Vec<NewNode>,
    /// Addresses of nodes that run, through which the new ones join. Empty: the cluster is new.
    pub(super) joins: Vec<String>,
}

/// A node to write a file for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NewNode {
    /// Name.
    pub(super) name: String,
    /// Address for clients.
    pub(super) http: HostPort,
    /// Address for other nodes.
    pub(super) rpc: HostPort,
    /// Datacenter; `None`: the cluster has only one.
    pub(super) datacenter: Option<String>,
}

impl NewNode {
    /// Creates a node on `host` with this port for clients.
    pub(super) fn new(name: &str, host: &str, port: u16) -> NewNode {
        let at = |port| HostPort { host: host.to_owned(), port };
        NewNode {
            name: name.to_owned(),
            http: at(port),
            rpc: at(port.saturating_sub(RPC_BELOW_HTTP)),
            datacenter: None,
        }
    }

    /// Path of its file in `dir`.
    pub(super) fn file(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{}.yml", self.name))
    }
}

impl NewCluster {
    /// Returns the copies of each key that a datacenter has. One with fewer nodes has fewer.
    ///
    /// # Errors
    /// There are too many copies in all datacenters together.
    fn copies(&self) -> Result<usize, Failure> {
        let mut nodes: BTreeMap<&Option<String>, usize> = BTreeMap::new();
        for node in &self.nodes {
            *nodes.entry(&node.datacenter).or_default() += 1;
        }
        let copies = || nodes.values().map(|inside| (*inside).min(COPIES_MAX));
        let all: usize = copies().sum();
        if all > usize::from(REPLICAS_MAX) {
            return Err(Failure::usage(format!(
                "{} datacenters would have {all} copies of each key, and {REPLICAS_MAX} are \
                 allowed: begin with fewer datacenters",
                nodes.len()
            )));
        }
        Ok(copies().max().unwrap_or(1))
    }

    /// Returns the text of the configuration file of `node`.
    ///
    /// # Errors
    /// A name or an address is not allowed.
    pub(super) fn file_text(&self, node: &NewNode) -> Result<String, Failure> {
        let name = scalar(&node.name);
        let http = scalar(&node.http.to_string());
        let rpc = scalar(&node.rpc.to_string());

        let mut text =
            String::from("# Every other setting and its default: starling config --example\n");
        let mut add = |setting: String, about: &str| {
            text.push_str(&format!("{setting:<COMMENT_COLUMN$} # {about}\n"));
        };
        add(format!("cluster: {}", scalar(&self.name)), "nodes of other clusters are refused");
        let about = "never change it: the others know its data by this name";
        add(format!("node: {name}"), about);
        add(format!("data: {name}"), "the folder of its data, beside this file");
        if let Some(datacenter) = &node.datacenter {
            let about = "its place; each datacenter has copies of its own";
            add(format!("datacenter: {}", scalar(datacenter)), about);
        }
        let for_nodes = "for the other nodes, over TCP and UDP";
        if node.http.socket_addr().is_some() || is_loopback(&node.http.host) {
            add(format!("http: {http}"), "for clients");
            add(format!("rpc: {rpc}"), for_nodes);
        } else {
            // On many systems the name of the machine resolves to a loopback address there. Other
            // nodes could not reach this one if it listened at that address.
            add(format!("http: 0.0.0.0:{}", node.http.port), "for clients");
            add(format!("rpc: 0.0.0.0:{}", node.rpc.port), for_nodes);
            add(format!("advertise: {{ http: {http}, rpc: {rpc} }}"), "where others reach it");
        }
        if self.joins.is_empty() {
            let names: Vec<String> = self.nodes.iter().map(|node| scalar(&node.name)).collect();
            let about = "the nodes that begin the cluster; the same in every file";
            add(format!("founders: [{}]", names.join(", ")), about);
            let places = self.nodes.iter().map(|node| scalar(&node.rpc.to_string()));
            let places: Vec<String> = places.collect();
            add(format!("seeds: [{}]", places.join(", ")), "where they find each other");
            let about = match node.datacenter {
                None => "copies of each value; the same in every file",
                Some(_) => "copies of each value and datacenter; the same in every file",
            };
            add(format!("replication: {{ n: {} }}", self.copies()?), about);
        } else {
            let places: Vec<String> = self.joins.iter().map(|place| scalar(place)).collect();
            add(format!("seeds: [{}]", places.join(", ")), "nodes of the cluster that it joins");
        }
        if self.secret.is_some() {
            let about = "a file beside this one; the same on every machine";
            add(format!("secret_file: {SECRET}"), about);
        }

        match Config::from_yaml(&text, &BTreeMap::new()) {
            Ok(_) => Ok(text),
            Err(errors) => Err(Failure::usage(errors.to_string())),
        }
    }
}

/// Returns the text of a secret file with a new secret.
pub(super) fn new_secret() -> String {
    let secret = Secret::random(&mut rng::fork("cluster secret"));
    format!(
        "# The secret of a cluster. With it one may do everything there: show it to no one.\n{}\n",
        secret.to_text()
    )
}

/// Returns the text of the secret file in `dir`, or of a new one.
///
/// # Errors
/// There is a file, and it cannot be read.
pub(super) fn secret_of_new_cluster(dir: &Path) -> Result<String, Failure> {
    let path = dir.join(SECRET);
    if path.exists() { read_secret(&path) } else { Ok(new_secret()) }
}

/// Returns the text of the secret file that `config` names. `None`: it names none.
///
/// # Errors
/// The file cannot be read.
pub(super) fn secret_of(config: &Config) -> Result<Option<String>, Failure> {
    let path = &config.secret_file;
    if path.as_os_str().is_empty() { Ok(None) } else { read_secret(path).map(Some) }
}

fn read_secret(path: &Path) -> Result<String, Failure> {
    let unread = |error: String| Failure::usage(format!("cannot read {}: {error}", path.display()));
    let bytes = std::fs::read(path).map_err(|error| unread(error.to_string()))?;
    Secrets::from_file(&bytes).map_err(|error| unread(error.to_string()))?;
    // Only a comment can be malformed now.
    starling_text::decode_lossy(&bytes).map_err(|error| unread(error.to_string()))
}

/// Writes the secret file of `cluster` to `dir`, unless it is there already.
///
/// # Errors
/// The file cannot be written, or another secret is there.
pub(super) fn write_secret(dir: &Path, cluster: &NewCluster) -> Result<(), Failure> {
    let Some(secret) = &cluster.secret else { return Ok(()) };
    let path = dir.join(SECRET);
    let shown = path.display();
    if !path.exists() {
        return write_new(&path, secret)
            .map_err(|error| Failure::usage(format!("cannot write {shown}: {error}; try --dir")));
    }
    if read_secret(&path)?.parse::<Secrets>() == secret.parse() {
        return Ok(());
    }
    let problem = format!("{shown} is of another cluster: choose another folder with --dir");
    Err(Failure::usage(problem))
}

/// Writes a new file.
///
/// # Errors
/// The file exists, or cannot be written. A partly written file is removed.
pub(super) fn write_new(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes()).inspect_err(|_| {
        // If the file cannot be removed either, the next call reports that it exists.
        std::fs::remove_file(path).unwrap_or_default();
    })
}

/// Formats `text` for YAML. It gets quotes if YAML would read it as a number, a list or a boolean.
fn scalar(text: &str) -> String {
    let read = serde_saphyr::from_str::<serde_json::Value>(text);
    let quoted = serde_json::Value::from(text);
    if read.is_ok_and(|read| read == quoted) { text.to_owned() } else { quoted.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(nodes: Vec<NewNode>) -> NewCluster {
        let secret = Some("hush".to_owned());
        NewCluster { name: "shop".to_owned(), secret, nodes, joins: Vec::new() }
    }

    #[test]
    fn file_has_few_settings_with_comments() {
        let one = cluster(vec![NewNode::new("n1", "127.0.0.1", 8001)]);
        insta::assert_snapshot!(one.file_text(&one.nodes[0]).unwrap(), @"
        # Every other setting and its default: starling config --example
        cluster: shop                # nodes of other clusters are refused
        node: n1                     # never change it: the others know its data by this name
        data: n1                     # the folder of its data, beside this file
        http: 127.0.0.1:8001         # for clients
        rpc: 127.0.0.1:7001          # for the other nodes, over TCP and UDP
        founders: [n1]               # the nodes that begin the cluster; the same in every file
        seeds: [127.0.0.1:7001]      # where they find each other
        replication: { n: 1 }        # copies of each value; the same in every file
        secret_file: secret          # a file beside this one; the same on every machine
        ");
        let named = cluster(vec![
            NewNode::new("n1", "db1.internal", 8001),
            NewNode::new("n2", "db2.internal", 8001),
        ]);
        insta::assert_snapshot!(named.file_text(&named.nodes[1]).unwrap(), @"
        # Every other setting and its default: starling config --example
        cluster: shop                # nodes of other clusters are refused
        node: n2                     # never change it: the others know its data by this name
        data: n2                     # the folder of its data, beside this file
        http: 0.0.0.0:8001           # for clients
        rpc: 0.0.0.0:7001            # for the other nodes, over TCP and UDP
        advertise: { http: db2.internal:8001, rpc: db2.internal:7001 } # where others reach it
        founders: [n1, n2]           # the nodes that begin the cluster; the same in every file
        seeds: [db1.internal:7001, db2.internal:7001] # where they find each other
        replication: { n: 2 }        # copies of each value; the same in every file
        secret_file: secret          # a file beside this one; the same on every machine
        ");
    }

    #[test]
    fn each_datacenter_has_up_to_three_copies() {
        let node = |name: &str, datacenter: &str| NewNode {
            datacenter: Some(datacenter.to_owned()),
            ..NewNode::new(name, "10.0.0.1", 8001)
        };
        let wide = cluster(vec![node("e1", "east"), node("e2", "east"), node("w1", "west")]);
        let text = wide.file_text(&wide.nodes[2]).unwrap();
        let shown = ["datacenter", "replication"];
        let shown = text.lines().filter(|line| shown.iter().any(|name| line.starts_with(name)));
        insta::assert_snapshot!(shown.collect::<Vec<_>>().join("\n"), @"
        datacenter: west             # its place; each datacenter has copies of its own
        replication: { n: 2 }        # copies of each value and datacenter; the same in every file
        ");

        let names: Vec<String> = (0..18).map(|at| format!("n{at}")).collect();
        let far = names.iter().enumerate().map(|(at, name)| node(name, &format!("d{}", at / 3)));
        let refused = cluster(far.collect()).copies().unwrap_err().message;
        assert!(refused.contains("18 copies of each key, and 15 are allowed"), "{refused}");
    }

    #[test]
    fn file_of_a_joining_node_has_seeds_and_no_founders() {
        let joining = NewCluster {
            joins: vec!["10.0.0.1:7001".to_owned()],
            ..cluster(vec![NewNode::new("n4", "10.0.0.4", 8001)])
        };
        insta::assert_snapshot!(joining.file_text(&joining.nodes[0]).unwrap(), @"
        # Every other setting and its default: starling config --example
        cluster: shop                # nodes of other clusters are refused
        node: n4                     # never change it: the others know its data by this name
        data: n4                     # the folder of its data, beside this file
        http: 10.0.0.4:8001          # for clients
        rpc: 10.0.0.4:7001           # for the other nodes, over TCP and UDP
        seeds: [10.0.0.1:7001]       # nodes of the cluster that it joins
        secret_file: secret          # a file beside this one; the same on every machine
        ");
    }

    #[test]
    fn text_that_yaml_would_misread_is_quoted() {
        for name in ["1", "1e3", "no", "null", "0x1", "n1", "~", "2026-12-17", "1_000"] {
            let mut cluster = cluster(vec![NewNode::new(name, "::1", 8001)]);
            cluster.name = name.to_owned();
            let text = cluster.file_text(&cluster.nodes[0]);
            if name == "~" {
                assert!(text.unwrap_err().message.contains("allowed: 1 to 64 letters"));
                continue;
            }
            let config = Config::from_yaml(&text.unwrap(), &BTreeMap::new()).unwrap();
            assert_eq!((&*config.node, &*config.cluster), (name, name));
            assert_eq!((&*config.http, &*config.rpc), ("[::1]:8001", "[::1]:7001"));
        }
    }

    #[test]
    fn file_is_private_and_never_overwritten() {
        use std::os::unix::fs::PermissionsExt;

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n1.yml");
        write_new(&path, "first").unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(write_new(&path, "second").is_err());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "first");
    }

    #[test]
    fn each_cluster_gets_a_secret_of_its_own_and_keeps_it() {
        let dir = tempfile::tempdir().unwrap();
        let secret = secret_of_new_cluster(dir.path()).unwrap();
        assert!(Secrets::from_file(secret.as_bytes()).is_ok());
        let cluster = NewCluster { secret: Some(secret.clone()), ..cluster(Vec::new()) };
        write_secret(dir.path(), &cluster).unwrap();
        write_secret(dir.path(), &cluster).unwrap();
        assert_eq!(secret_of_new_cluster(dir.path()), Ok(secret));

        let other = NewCluster { secret: Some(new_secret()), ..cluster };
        let refused = write_secret(dir.path(), &other).unwrap_err().message;
        assert!(refused.contains("is of another cluster"), "{refused}");
    }
}
