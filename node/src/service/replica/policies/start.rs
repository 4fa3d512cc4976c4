//! Finds the bucket policies with which a node starts. No config keeps it from starting.
//!
//! | the data directory has | the policies are |
//! |---|---|
//! | a ring with a catalog | that catalog |
//! | no ring and no data | the config's |
//! | the file `policies` | those of the file |
//! | none of these | the config's, but a bucket that has keys does not turn linearizable or back |
//!
//! What the config has beyond that is a *wish*, which the
//! [worker](crate::service::ring::policy_worker) asks for.

use std::sync::Arc;

use crate::config::Config;
use crate::domain::catalog::{BucketPolicy, Catalog};
use crate::domain::policy::Policies;
use crate::domain::ring::Ring;
use crate::domain::ring::RingRecord;
use crate::rpc::identity::LocalInfo;
use crate::rpc::terms::PolicyTerms;
use crate::service::replica::Replica;
use crate::storage::{Engine, OpenError};

/// The policies of a node that starts.
pub(crate) struct Start {
    /// Its base, and the pruning rules.
    base: Policies,
    wishes: Catalog,
    /// False if the base has yet to be written to the data directory.
    is_saved: bool,
    terms: Arc<PolicyTerms>,
}

impl Start {
    /// Reads the data directory, which may have a `ring`.
    pub(crate) async fn find(
        config: &Config,
        engine: &Engine,
        ring: Option<&RingRecord>,
    ) -> Result<Self, OpenError> {
        let configured = config.policies();
        let (wishes, pruning) = (Catalog::of_config(&configured), configured.pruning());
        let terms = Arc::new(PolicyTerms::new(Policies::default().with_pruning(pruning).digest()));
        let registers = engine.load_registers().await?;
        let has_data = engine.stats().keys > 0 || !engine.hint_owners().is_empty();
        let saved = if let Some(ring) = ring
            && ring.catalog.is_recorded()
        {
            Some(ring.catalog.clone())
        } else if ring.is_some() || has_data {
            engine.load_base_policies().await?
        } else {
            None
        };
        let is_saved = saved.is_some();
        let base = match saved {
            Some(saved) => saved,
            None if !has_data => wishes.clone(),
            None => {
                let linearizable = match registers {
                    Some(names) => names,
                    None => engine.find_register_buckets(configured.linearizable()).await?,
                };
                let lww = wishes.created().filter(|(_, policy)| *policy == BucketPolicy::Lww);
                let lww = lww.map(|(name, policy)| (name.to_owned(), policy));
                let registers =
                    linearizable.into_iter().map(|name| (name, BucketPolicy::Linearizable));
                Catalog::base(lww.chain(registers))
            }
        };
        Ok(Self { base: base.base_policies(pruning), wishes, is_saved, terms })
    }

    /// The base, and the pruning rules.
    pub(crate) fn base(&self) -> Policies {
        self.base.clone()
    }

    /// True if the data directory has the base.
    pub(crate) fn is_saved(&self) -> bool {
        self.is_saved
    }

    /// Has `local` tell these policies in handshakes.
    pub(crate) fn introduce(&self, local: LocalInfo) -> LocalInfo {
        local.with_policies(self.base.digest()).with_terms(self.terms.clone())
    }

    /// Puts the policies in force at `replica`, which began with the [base](Self::base).
    pub(crate) async fn apply(&self, replica: &Replica, ring: &Ring) {
        let policies = replica.policies();
        policies.write().terms = self.terms.clone();
        replica.prepare_policies(ring).await;
        replica.adopt_policies(ring);
        let catalog = policies.catalog();
        let open = self.wishes.created().filter(|(name, wish)| catalog.policy(name) != *wish);
        policies.write().wishes = open.map(|(name, wish)| (name.to_owned(), wish)).collect();
    }
}
