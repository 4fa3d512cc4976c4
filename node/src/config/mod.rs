//! The configuration of one node: its YAML file, with overrides from the environment.
//!
//! [`settings`] declares every setting, with its default and what is allowed. The whole file is
//! checked at once, and every error is reported with its path, what was found and what is allowed.
//! An unknown field is an error, and so is an environment variable that starts with `STARLING_` and
//! names no setting.
//!
//! One file can serve a whole cluster: `node` can come from `STARLING_NODE`, and the listen
//! addresses default to the node's own entry in `members`.
//!
//! [`Config::from_yaml`] reads no file and no environment variable: the caller passes both.
//! Programs that make configurations in code start from [`Config::new`] and may call
//! [`Config::check`].

pub mod address;
mod env;
pub mod errors;
mod example;
mod read;
mod removed;
mod rules;
mod schema;
pub mod settings;
#[cfg(test)]
mod tests;
mod typos;
mod units;

use std::collections::BTreeMap;

pub(crate) use env::CLUSTER_ID;
#[cfg(not(madsim))]
pub(crate) use env::{ACCESS_TOKEN, AUTHORITY, NODE_URL};
pub use errors::{ConfigError, ConfigErrors};
pub use settings::{
    Access, Advertise, AntiEntropy, Bucket, Config, Conflicts, Detector, Encryption, Gossip, Hints,
    Limits, Log, LogFormat, LogLevel, Member, Replication, Ring, Security, Storage, Sync, Timeouts,
};

use address::{HostPort, is_loopback};

use crate::domain::object::pruning::Pruning;
use crate::domain::policy::Policies;

/// Highest value of `limits.pair_bytes`.
pub(crate) const PAIR_BYTES_MAX: usize = 1024 * 1024;

/// Highest value of `limits.object_bytes`: two values of the largest size, and their context.
pub const OBJECT_BYTES_MAX: usize = 2 * PAIR_BYTES_MAX + (256 << 10);

pub use crate::domain::ring::REPLICAS_MAX;

/// Datacenter of the nodes that do not name theirs.
pub(crate) const DEFAULT_DATACENTER: &str = "default";

/// Highest number of buckets in a file.
pub const BUCKETS_MAX: usize = 1024;

/// Highest number of members in a file.
pub const MEMBERS_MAX: usize = 1024;

impl Config {
    /// Returns the configuration of `node` with all defaults. It listens at the addresses of its
    /// entry in `members`. Without an entry it listens on loopback, at any free port.
    pub fn new(cluster: &str, node: &str, members: Vec<Member>) -> Config {
        let mut config = read::defaults();
        if let Some(own) = members.iter().find(|member| member.name == node) {
            config.http = own.http.clone();
            config.rpc = own.rpc.clone();
        }
        config.advertise = Advertise { rpc: config.rpc.clone(), http: config.http.clone() };
        cluster.clone_into(&mut config.cluster);
        node.clone_into(&mut config.node);
        config.members = members;
        config
    }

    /// Reads a configuration from YAML text. `env` holds the process's environment. Its variables
    /// that start with `STARLING_` override single settings, with `__` for the dots of the path:
    /// `STARLING_STORAGE__SYNC=interval`, `STARLING_MEMBERS__0__ZONE=east`.
    ///
    /// # Errors
    /// Every error in the text and the variables, together.
    pub fn from_yaml(text: &str, env: &BTreeMap<String, String>) -> Result<Config, ConfigErrors> {
        read::from_yaml(text, env)
    }

    /// Returns a whole configuration file with every setting, its default and its help. It is valid
    /// as it is: the first of three nodes on one machine.
    pub fn example() -> String {
        example::example()
    }

    /// Checks the rules between settings: the node has a place, no two members share a name or an
    /// address, enough members can hold the replicas. [`Config::from_yaml`] checks them too.
    ///
    /// # Errors
    /// Every error, together.
    pub fn check(&self) -> Result<(), ConfigErrors> {
        let mut errors = ConfigErrors::default();
        rules::check(self, &mut errors);
        errors.or(())
    }

    /// Returns this node's entry in `members`.
    pub(crate) fn own_member(&self) -> Option<&Member> {
        self.members.iter().find(|member| member.name == self.node)
    }

    /// Returns this node as other nodes see it.
    pub fn own(&self) -> Member {
        let (zone, datacenter, vnodes) = match self.own_member() {
            Some(own) => (own.zone.clone(), own.datacenter.clone(), own.vnodes),
            None => (self.zone.clone(), self.datacenter.clone(), self.vnodes),
        };
        let Advertise { rpc, http } = self.advertise.clone();
        Member { name: self.node.clone(), rpc, http, zone, datacenter, vnodes }
    }

    /// Returns the conflict policy of every bucket, and the pruning rules of causal contexts.
    pub fn policies(&self) -> Policies {
        let buckets_with = |conflicts: Conflicts| {
            let buckets = self.buckets.iter().filter(move |(_, one)| one.conflicts == conflicts);
            buckets.map(|(name, _)| name.clone())
        };
        let pruning =
            Pruning { actors_max: self.limits.vector_actors, age_s: self.limits.vector_age_s };
        Policies::new(buckets_with(Conflicts::Lww))
            .with_pruning(pruning)
            .with_linearizable(buckets_with(Conflicts::Linearizable).collect())
    }

    /// True if clients need an access token.
    pub(crate) fn needs_access_tokens(&self) -> bool {
        !self.security.transition && self.will_need_access_tokens()
    }

    /// True if clients need an access token, apart from a [transition](Security::transition).
    pub(crate) fn will_need_access_tokens(&self) -> bool {
        match self.security.access {
            Access::Auto => self.has_secret(),
            Access::Required => true,
            Access::None => false,
        }
    }

    /// True if connections of clients are encrypted.
    pub(crate) fn encrypts_clients(&self) -> bool {
        match self.security.tls {
            Encryption::Auto => self.has_secret() && !is_on_loopback(&self.http),
            Encryption::Required => true,
            Encryption::None => false,
        }
    }

    /// True if it names a secret file.
    pub(crate) fn has_secret(&self) -> bool {
        !self.secret_file.as_os_str().is_empty()
    }

    /// An address at which the node listens, and which other machines can reach.
    pub(crate) fn exposed_address(&self) -> Option<&str> {
        [&*self.http, &*self.rpc].into_iter().find(|address| !is_on_loopback(address))
    }

    /// Names and addresses at which clients reach this node, without ports.
    pub fn hosts(&self) -> Vec<String> {
        let host = |address: &String| address.parse().ok().map(|at: HostPort| at.host);
        let mut hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
        hosts.extend([&self.http, &self.advertise.http].into_iter().filter_map(host));
        hosts.extend(self.security.names.iter().cloned());
        hosts.sort_unstable();
        hosts.dedup();
        hosts
    }

    /// True if this node joins a cluster that exists. It finds that cluster through its seeds.
    pub fn joins_cluster(&self) -> bool {
        self.members.is_empty() && !self.founders.contains(&self.node)
    }

    /// Names of the storage nodes that begin the cluster, sorted. Empty if the file lists none.
    pub(crate) fn founder_names(&self) -> Vec<String> {
        let listed = self.members.iter().filter(|member| member.vnodes > 0);
        let mut names: Vec<String> = listed.map(|member| member.name.clone()).collect();
        names.extend(self.founders.iter().cloned());
        names.sort();
        names
    }

    /// Returns the names of the nodes that form the first ring. Empty if the node joins a cluster.
    pub(crate) fn ring_names(&self) -> Vec<&str> {
        if self.joins_cluster() {
            return Vec::new();
        }
        if self.members.is_empty() {
            return self.founders.iter().map(String::as_str).collect();
        }
        self.members.iter().map(|member| member.name.as_str()).collect()
    }
}

fn is_on_loopback(address: &str) -> bool {
    address.parse().is_ok_and(|at: HostPort| is_loopback(&at.host))
}

impl Member {
    /// Creates a member in the default zone, with the default number of vnodes. The addresses are
    /// `host:port`.
    pub fn new(name: &str, rpc: impl Into<String>, http: impl Into<String>) -> Member {
        let Config { zone, datacenter, vnodes, .. } = read::defaults();
        let (rpc, http) = (rpc.into(), http.into());
        Member { name: name.to_owned(), rpc, http, zone, datacenter, vnodes }
    }
}
