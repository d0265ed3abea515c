//! Bulk loading of RDB snapshots directly into the SSTables of a new node.

use trilith_store::{Object, Storage};

use crate::restore::{self, NewNode};
use crate::ring::driver::tests::*;

#[test]
fn loading_a_snapshot_twice_is_idempotent_and_replicates_to_a_new_member() {
    let (source, text) = (Cluster::single_node(MAJORITY, 1), "v".repeat(200));
    for part in 0..10 {
        let numbers = || part * 500..(part + 1) * 500;
        let pairs = expand(numbers(), &format!("a-long-common-prefix-# {text}"));
        source.query(0, &format!("MSET {pairs}"));
        let elements = expand(numbers(), &format!("#{text}"));
        source.query(0, &format!("RPUSH list {elements}"));
    }
    let writes = [
        "SETRANGE string 200000 x",
        &format!("ZADD z {}", expand(0..900, "# m#")),
        "EXPIRE list 500",
        "SET soon v EX 30",
    ];
    source.run(0, &writes);
    source.execute(0, command("HSET h f v").in_database(3));
    let save = source.node(0).store().archiver().save();
    source.block_on(save).unwrap().unwrap();

    let mut target = Cluster::single_standalone_node();
    target.block_on(async {
        let mut sink = NewNode::new(target.node(0).clone());
        let dump = Object::Archive("dump.rdb".into());
        for _ in 0..2 {
            let reader = source.machines[0].storage.open(dump.clone()).await.unwrap();
            let options = restore::Options::default();
            let load = restore::load_rdb(reader, dump.clone(), options, &mut sink, |_| {});
            load.await.unwrap();
        }
        sink.finish().await.unwrap();
    });
    assert!(
        target.node(0).store().ranges().logged_bytes() < 700_000,
        "only the end of the list is logged"
    );
    target.restart(0);
    target.join();
    target.await_convergence(2);
    for read in [
        "DBSIZE",
        "GET string",
        "GET a-long-common-prefix-77",
        "LRANGE list 0 -1",
        "PEXPIRETIME list",
        "ZRANK z m800",
    ] {
        assert!(target.query(1, read) == source.query(0, read), "{read}");
    }
    target.sleep_ms(30_000);
    let size = |database| format_reply(&target.execute(1, command("DBSIZE").in_database(database)));
    assert_eq!([0, 3].map(size), [":5003", ":1"]);
    assert_eq!(target.count_chunked_values(1), 3);
}
