//! Snapshots that are written straight to the tables of a new node.

use trilith_redis::command::testing::format_reply;
use trilith_store::{Object, Storage};

use super::builds::each;
use super::*;
use crate::restore::{self, NewNode};

#[test]
fn a_snapshot_that_is_loaded_twice_gives_its_keys_once_and_reaches_a_new_member() {
    let (source, text) = (Cluster::founded(BALANCED, 1), "v".repeat(200));
    for part in 0..10 {
        let numbers = || part * 500..(part + 1) * 500;
        source.ask(
            0,
            &format!(
                "MSET {}",
                each(numbers(), &format!("a-long-common-prefix-# {text}"))
            ),
        );
        source.ask(
            0,
            &format!("RPUSH list {}", each(numbers(), &format!("#{text}"))),
        );
    }
    source.run(
        0,
        &[
            "SETRANGE string 200000 x",
            &format!("ZADD z {}", each(0..900, "# m#")),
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

    let mut target = Cluster::founded_in(Mode::Standalone, BALANCED, 1);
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
    target.add(Start::Join {
        contacts: vec![target.node(0).id()],
    });
    target.await_that("the range is in place", |cluster| cluster.are_in_place(2));
    for read in [
        "DBSIZE",
        "GET string",
        "GET a-long-common-prefix-77",
        "LRANGE list 0 -1",
        "PEXPIRETIME list",
        "ZRANK z m800",
    ] {
        assert!(target.ask(1, read) == source.ask(0, read), "{read}");
    }
    target.pass(30_000);
    assert_eq!(
        [0, 3].map(|database| format_reply(
            &target.execute(1, command("DBSIZE").in_database(database))
        )),
        [":5003", ":1"]
    );
    assert_eq!(target.values_with_nodes(1), 3);
}
