//! Trees match the data of the engine, during writes and after each restart.

use std::sync::Arc;

use rand::RngExt as _;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use crate::domain::anti_entropy::partition_tree::Progress;
use crate::domain::key::Key;
use crate::domain::object::Content;
use crate::domain::ring::handover::Holding;
use crate::domain::ring::{Member, NodeIndex, ReplicaId, Ring};
use crate::runtime::task;
use crate::service::replica::partitions::Partitions;
use crate::service::replica::{Intent, Replica, WriteRules};
use crate::service::ring::first_holdings;
use crate::storage::{Engine, Options};

fn run(story: impl Future<Output = ()>) {
    task::block_on(1, story).unwrap();
}

fn ring() -> Ring {
    let member =
        Member { name: "n1".into(), zone: String::new(), datacenter: String::new(), vnodes: 8 };
    Ring::build(&[member], 4, 1).unwrap()
}

async fn open(dir: &std::path::Path) -> (Engine, Replica) {
    let options = Options { memtable_bytes: 20_000, table_bytes: 20_000, ..Options::default() };
    let engine = Engine::open(dir, "test", options).await.unwrap();
    let partitions =
        Partitions::new(&ring(), &first_holdings(&ring(), Some(NodeIndex(0)), None), &engine);
    let replica = Replica::start_with(engine.clone(), WriteRules::default(), Arc::new(partitions))
        .await
        .unwrap();
    (engine, replica)
}

async fn write(replica: &Replica, number: u32) {
    let key = Key::new("b", &format!("k{number}")).unwrap();
    let seen = match replica.read(&key).await.unwrap().into_unchecked() {
        Some(object) => object.context().clone(),
        None => crate::domain::causality::CausalContext::new(),
    };
    let content = Content::Value(vec![b'v'; 50].into());
    let intent = Intent { seen, newest_ms: 0, content, expires_at_ms: None };
    let minted = replica.write(&key, &intent).await.unwrap();
    minted.ticket.durable().await.unwrap();
}

async fn assert_right(engine: &Engine, replica: &Replica) {
    for partition in 0..4 {
        let right = replica.partitions().is_right(engine, partition).await.unwrap();
        assert_eq!(right, Some(true), "partition {partition}");
    }
}

#[test]
fn trees_match_the_data_during_writes_and_after_restarts() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let mut dice = ChaCha8Rng::seed_from_u64(7);
        for start in 0..3 {
            let (engine, replica) = open(dir.path()).await;
            if start > 0 {
                let partitions = replica.partitions();
                for partition in partitions.take_wanting() {
                    assert_eq!(partitions.is_right(&engine, partition).await.unwrap(), None);
                    partitions.begin_build(partition);
                    loop {
                        let page = partitions
                            .build_page(&engine, partition, 1000, |_, _| {})
                            .await
                            .unwrap();
                        if page.0 == Progress::Ready {
                            break;
                        }
                        write(&replica, dice.random_range(0..700)).await;
                    }
                }
                assert_right(&engine, &replica).await;
            }
            for _ in 0..300 {
                write(&replica, dice.random_range(0..700)).await;
            }
            assert_right(&engine, &replica).await;
            assert_eq!(replica.partitions().all_held().count(), 4);
            engine.close().await.unwrap();
        }
    });
}

#[test]
fn partition_that_comes_after_a_restart_gets_a_tree() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let (engine, replica) = open(dir.path()).await;
        write(&replica, 1).await;
        engine.close().await.unwrap();

        let engine = Engine::open(dir.path(), "test", Options::default()).await.unwrap();
        let partitions = Partitions::new(&ring(), &[Holding::FREE; 4], &engine);
        assert_eq!(partitions.take_wanting(), [0; 0]);
        assert_eq!(partitions.maybe_left(), [0, 1, 2, 3], "a lost file may have brought data back");
        partitions.note_empty(1);
        for partition in [1, 2] {
            partitions.change_holding(partition, |holding, _| holding.learn(Some(ReplicaId(0))));
        }
        assert!(partitions.change_holding(1, |_, tree| tree.is_some()));
        assert_eq!(partitions.take_wanting(), [2], "a scan has to build it");
        engine.close().await.unwrap();
    });
}

#[test]
fn only_a_replica_of_the_ring_ends_a_hint() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let (engine, replica) = open(dir.path()).await;
        let (partitions, token) = (replica.partitions(), crate::domain::key::Token(0));
        assert_eq!(partitions.check_lasting(token), Ok(()));
        partitions.change_holding(0, |holding, _| holding.replica = ReplicaId(1));
        assert_eq!(partitions.check_lasting(token), Err(partitions.not_holder()));
        engine.close().await.unwrap();
    });
}

#[test]
fn new_folder_is_unverified_until_it_is_marked() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { unverified_at_birth: true, ..Options::default() };
        let engine = Engine::open(dir.path(), "test", options).await.unwrap();
        let partitions =
            Partitions::new(&ring(), &first_holdings(&ring(), Some(NodeIndex(0)), None), &engine);
        let replica =
            Replica::start_with(engine.clone(), WriteRules::default(), Arc::new(partitions))
                .await
                .unwrap();
        assert_eq!(super::scheduler::unverified(&replica).len(), 4);
        engine.close().await.unwrap();
        // It stays unverified after a restart. Only a mark that knows of all damage ends that.
        let engine = Engine::open(dir.path(), "test", options).await.unwrap();
        let all = crate::storage::TokenRange::ALL;
        assert_eq!(engine.unverified_ranges(), [all]);
        assert!(!engine.mark_verified(all, engine.damages() + 1).await.unwrap());
        assert!(engine.mark_verified(all, engine.damages()).await.unwrap());
        assert!(engine.unverified_ranges().is_empty());
        engine.unverify_all().await.unwrap();
        engine.close().await.unwrap();
        let engine = Engine::open(dir.path(), "test", options).await.unwrap();
        assert_eq!(engine.unverified_ranges(), [all]);
        engine.close().await.unwrap();
    });
}

#[test]
fn equal_leaf_confirms_a_read_without_the_disk_unless_the_copy_does_not_count() {
    use crate::domain::refusal::Refusal;
    use crate::rpc::message::{Fetch, Fetched, RequestHead};
    use crate::service::replica::requests::AnsweredHere as _;
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let (engine, replica) = open(dir.path()).await;
        let (replica, key) = (Arc::new(replica), Key::new("b", "k0").unwrap());
        for number in 0..400 {
            write(&replica, number).await;
        }
        let fetch = async |asked, known| {
            let head = RequestHead { request_id: 1, deadline: crate::runtime::time::now() };
            let fetch = Fetch { replica: ReplicaId(asked), key: key.clone(), known };
            fetch.answer(replica.clone(), head).await
        };
        let blocks = || engine.stats().cache_hits + engine.stats().cache_misses;
        let digest = engine.get(&key).await.unwrap().map(|object| object.digest());
        let (leaf, before) = (replica.leaf_hash(key.token()), blocks());
        assert_eq!((fetch(0, leaf).await, blocks()), (Ok(Fetched::Same), before));
        // The digest of the object serves too, but it must be read.
        assert_eq!(fetch(0, digest).await, Ok(Fetched::Same));
        assert!(blocks() > before);
        assert!(matches!(fetch(1, leaf).await, Err(Refusal::NotHolder { .. })));

        write(&replica, 0).await;
        assert!(matches!(fetch(0, leaf).await, Ok(Fetched::Object(_))));
        let leaf = replica.leaf_hash(key.token());
        engine.unverify_all().await.unwrap();
        assert!(matches!(fetch(0, leaf).await, Err(Refusal::Unverified { .. })));
    });
}
