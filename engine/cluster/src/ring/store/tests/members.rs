//! Reading a manifest without opening its store, and opening a directory that has only an archive.

use super::*;
use crate::ring::store::ManifestNodes;
use trilith_redis::archive::aof::names;
use trilith_store::sorted::SortedSet;
use trilith_store::storage::{Storage, Writer};

#[test]
fn a_manifest_lists_the_nodes_that_have_replicas() {
    let process = Process::start(&FaultyStorage::new());
    let node = process.store.node_id();
    let nodes = || ManifestNodes::decode(&process.storage.meta().unwrap()).unwrap();
    let members = SortedSet::new();
    assert_eq!(nodes(), ManifestNodes { node, members });
    process.create_replicas(&[3], &single_voter()).unwrap();
    assert_eq!(nodes().members, [NODE].into());
    let others = Configuration::initial(&[NODE, NodeId(8), NodeId(9)], Quorum::SINGLE);
    process.create_replicas(&[4], &others).unwrap();
    assert_eq!(nodes().members, [NODE, NodeId(8), NodeId(9)].into());

    let meta = process.storage.meta().unwrap();
    for at in 0..meta.len() {
        let mut corrupt = meta.to_vec();
        corrupt[at] ^= 1;
        assert!(ManifestNodes::decode(&corrupt).is_err(), "byte {at}");
    }
}

#[test]
fn no_store_is_created_in_a_directory_with_only_an_archive() {
    for object in [names::manifest(), Object::Archive("dump.rdb".into())] {
        let storage = FaultyStorage::new();
        let runtime = TestRuntime::new(1);
        runtime.block_on(async {
            storage.load().await.unwrap();
            let mut writer = storage.create(object.clone()).await.unwrap();
            let end = writer.append(b"something").unwrap();
            writer.settle(end, Durability::Synced).await.unwrap();
        });
        storage.unlock();
        let opened = Process::start_with(&storage, options(Sync::EverySecond));
        let error = opened.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Missing, "{error}");
        assert!(error.to_string().contains("archive"), "{error}");
        assert_eq!(storage.meta(), None);
    }
}
