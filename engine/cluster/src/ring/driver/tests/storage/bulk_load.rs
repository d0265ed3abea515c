//! Bulk loading of RDB snapshots directly into the SSTables of a new node.

use trilith_redis::command::testing::format_reply;
use trilith_store::{Object, Storage};

use crate::restore::{self, NewNode};
use crate::ring::driver::tests::execution::builds::expand;
use crate::ring::driver::tests::*;

#[test]
fn loading_a_snapshot_twice_is_idempotent_and_replicates_to_a_new_member() {
    let (source, text) = (Cluster::single_node(BALANCED, 1), "v".repeat(200));
    for part in 0..10 {
        let numbers = || part * 500..(part + 1) * 500;
        source.query(
            0,
            &format!(
                "MSET {}",
                expand(numbers(), &format!("a-long-common-prefix-# {text}"))
            ),
        );
        source.query(
            0,
            &format!("RPUSH list {}", expand(numbers(), &format!("#{text}"))),
        );
    }
    source.run(
        0,
        &[
            "SETRANGE string 200000 x",
            &format!("ZADD z {}", expand(0..900, "# m#")),
            "EXPIRE list 500",
            "SET soon v EX 30",
        ],
    );
    source.execute(0, command("HSET h f v").in_database(3));
    source
        .runtime
        .block_on(source.node(0).store().archiver().save())
        .unwrap()
        .unwrap();

    let mut target = Cluster::single_node_in(Mode::Standalone, BALANCED, 1);
    target.runtime.block_on(async {
        let (mut sink, dump) = (
            NewNode::new(target.node(0).clone()),
            Object::Archive("dump.rdb".into()),
        );
        for _ in 0..2 {
            let reader = source.machines[0].storage.open(dump.clone()).await.unwrap();
            restore::load_rdb(
                reader,
                dump.clone(),
                restore::Options::default(),
                &mut sink,
                |_| {},
            )
            .await
            .unwrap();
        }
        sink.finish().await.unwrap();
    });
    assert!(
        target.node(0).store().ranges().logged_bytes() < 700_000,
        "only the end of the list is logged"
    );
    target.restart(0);
    target.add(StartMode::Join {
        contacts: vec![target.node(0).id()],
    });
    target.wait_until("the placement has converged", |cluster| {
        cluster.has_converged(2)
    });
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
    assert_eq!(
        [0, 3].map(|database| format_reply(
            &target.execute(1, command("DBSIZE").in_database(database))
        )),
        [":5003", ":1"]
    );
    assert_eq!(target.count_chunked_values(1), 3);
}
