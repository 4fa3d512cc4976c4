//! Bodies that show and set the conflict policies of buckets.

use std::collections::BTreeMap;

use crate::data;

/// The policy that a bucket is to get.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBucket {
    /// How it treats concurrent writes.
    #[schemars(extend("enum" = ["siblings", "lww", "linearizable"]))]
    pub conflicts: String,
}

bodies! {
    /// The policy of a bucket.
    pub struct Policy {
        /// How it treats concurrent writes: siblings, lww or linearizable.
        pub conflicts: String,
    }

    /// A bucket and its policy.
    pub struct NamedPolicy {
        /// Its name.
        #[schemars(schema_with = "crate::schema::bucket_schema")]
        pub name: String,
        /// How it treats concurrent writes: siblings, lww or linearizable.
        pub conflicts: String,
    }

    /// The buckets that have an explicit policy.
    pub struct Policies {
        /// Those that the client may read, by name.
        pub buckets: BTreeMap<String, Policy>,
    }

    /// A bucket, its policy, and what the client may read of it.
    pub struct ListedBucket {
        /// Its name and size.
        #[serde(flatten)]
        pub bucket: data::Bucket,
        /// How it treats concurrent writes: siblings, lww or linearizable.
        pub conflicts: String,
    }

    /// A page of buckets.
    pub struct ListedBuckets {
        /// The buckets that have a key or an explicit policy, by name.
        pub buckets: Vec<ListedBucket>,
        /// `start` for the next page; null on the last one.
        pub next: Option<String>,
    }
}
