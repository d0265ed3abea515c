//! What a full node accepts, and how it recovers.

use super::*;
use crate::ring::driver::response::Failure;

/// Fills a node with `form`, and runs `removal` once, or for each write if it has a `#`.
fn assert_frees_space(form: &str, len: usize, removal: &str) {
    // The second one has the memory of a browser, and reopens the node.
    for seed in [0, 7] {
        let mut site = Site::new(seed);
        let count = site.fill(form, len);
        assert!(count * len as u64 > CAPACITY / 4, "only {count} writes");
        if seed % 3 == 1 {
            site.reopen();
        }
        for number in 0..if removal.contains('#') { count } else { 1 } {
            site.accept(&line(removal, number, 0));
        }
        site.pass(2_000);
        site.await_writable();
        let again = site.fill("SET again# $", len);
        assert!(
            again * 2 > count,
            "{count} writes, then {again}: {:?}",
            site.storage.objects()
        );
    }
}

#[test]
fn del_frees_space() {
    assert_frees_space("SET k# $", 2_000, "DEL k#");
}

#[test]
fn flushall_frees_space() {
    assert_frees_space("SET k# $", 6_000, "FLUSHALL");
}

#[test]
fn flushdb_frees_long_strings() {
    assert_frees_space("SET k# $", 300_000, "FLUSHDB");
}

#[test]
fn expiry_frees_space() {
    assert_frees_space("SET k# $", 20_000, "PEXPIRE k# 500");
}

#[test]
fn unlink_frees_the_nodes_of_a_collection() {
    assert_frees_space("HSET h # $", 3_000, "UNLINK h");
}

#[test]
fn ltrim_frees_space() {
    assert_frees_space("RPUSH l $", 3_000, "LTRIM l 0 3");
}

#[test]
fn pops_in_transactions_free_space() {
    assert_frees_space("RPUSH l $; INCR n", 6_000, "LPOP l; DEL #");
}

#[test]
fn hdel_in_scripts_frees_space() {
    assert_frees_space("EVAL HSET h # $", 6_000, "EVAL HLEN h; HDEL h #");
}

#[test]
fn full_node_rejects_only_writes_that_add_data() {
    let site = Site::new(0);
    site.accept(&line("MSET k0 $ k1 $", 0, 6_000));
    // The reserve cannot be refilled, whatever is deleted.
    let pieces = When::kind(OpKind::Create).of(Object::Archive("reserve/2".into()));
    site.storage
        .set_plan(Plan::new().always(pieces, Fault::Full));
    site.fill("SET filler# $", 6_000);
    for text in [
        "SET a 1",
        "RENAME k0 a",
        "DEL k0; INCR a",
        "DEL k0; KEYS a; INCR a",
        "EVAL DEL k0; SADD a 1",
        "EVAL SLOW; FLUSHALL; SADD a 1",
    ] {
        assert_eq!(site.ask(text), STORAGE_FULL, "{text}");
    }
    assert_eq!(
        site.run(&[
            "SET a 1",
            "DEL k1",
            "SET k1 1",
            "EXISTS a k1",
            "EVAL INCR a",
            "EVAL STRLEN k0",
            "EVAL DEL k0"
        ]),
        [
            STORAGE_FULL,
            Reply::Int(1),
            STORAGE_FULL,
            Reply::Int(0),
            STORAGE_FULL,
            Reply::Int(6_000),
            Reply::Int(1)
        ]
    );
}

#[test]
fn deleting_a_third_of_the_large_values_frees_their_space() {
    let site = Site::new(0);
    site.storage.set_capacity(Some(8 << 20));
    let count = site.fill("SET k# $", 20_000);
    for number in (0..count).step_by(3) {
        site.accept(&line("DEL k#", number, 0));
    }
    site.pass(2_000);
    site.await_writable();
    let again = site.fill("SET again# $", 20_000);
    assert!(again * 4 > count, "{count} writes, then {again}");
}

#[test]
fn write_larger_than_the_storage_is_rejected() {
    let parts = |form| {
        (0..40)
            .map(|number| line(form, number, 100_000))
            .collect::<Vec<_>>()
    };
    let writes = [
        line("SET k0 $", 0, 4 << 20),
        format!("MSET {}", parts("k# $").join(" ")),
        format!("RPUSH k0 {}", parts("$").join(" ")),
        format!("EVAL {}", parts("SET k# $").join("; ")),
    ];
    for seed in 0..4 {
        let mut site = Site::new(seed * 4 + 3);
        site.accept("SET first 1");
        // The range is not under exclusive ownership yet.
        site.reopen();
        assert_eq!(site.ask(&writes[seed as usize % 4]), STORAGE_FULL);
        site.pass(2_000);
        site.await_writable();
        site.accept("SET second 2");
        site.reopen();
        assert_eq!(
            site.run(&["EXISTS k0", "DBSIZE"]),
            [Reply::Int(0), Reply::Int(2)]
        );
    }
}

#[test]
fn delete_is_retried_when_the_log_has_no_space() {
    let site = Site::new(0);
    site.accept("RPUSH l a b c");
    for (text, popped) in [("LPOP l", "a"), ("EVAL LPOP l", "b")] {
        site.await_writable();
        site.storage.set_plan(
            Plan::new()
                .once(log_writes(), Fault::Full)
                .once(log_writes().after(2), Fault::Full),
        );
        assert_eq!(site.ask(text), bulk(popped));
    }
    assert_eq!(site.ask("LLEN l"), Reply::Int(1));
}

#[test]
fn delete_gets_the_space_of_the_reserve_before_it_is_refilled() {
    let site = Site::new(0);
    site.accept("SET a 1");
    site.pass(100);
    site.storage.set_capacity(Some(site.used_bytes() + 20_000));
    assert_eq!(site.ask(&line("DEL a $ $ $ $", 0, 10_000)), Reply::Int(1));
}

#[test]
fn removals_that_free_nothing_leave_space_to_reopen_and_delete() {
    for (removal, last) in [("HDEL h $", "DEL h"), ("DEL $", "FLUSHALL")] {
        let mut site = Site::new(0);
        site.storage.set_capacity(Some(2 << 20));
        let plan = || Plan::new().always(new_tables(), Fault::Full);
        site.storage.set_plan(plan());
        site.fill("HSET h # $", 20_000);
        for len in [8_000, 400, 8] {
            while site.run(&[&line(removal, 0, len)]) != [STORAGE_FULL] {}
        }
        assert_eq!(site.run(&["EVAL HDEL h 0"]), [STORAGE_FULL]);
        site.close();
        site.open_with(plan()).unwrap();
        site.accept(last);
        site.storage.set_plan(Plan::new());
        site.await_writable();
    }
}

#[test]
fn outcome_is_unknown_while_the_log_cannot_be_cut() {
    let mut site = Site::new(0);
    site.accept("SET a 1");
    site.storage
        .set_plan(Plan::new().always(log_writes().or_kind(OpKind::Resume), Fault::Full));
    assert_eq!(site.run(&["SET b 1"]), [Failure::Unknown.into()]);
    assert_eq!(site.ask("SET c 1"), STORAGE_FULL);
    assert_eq!(site.ask("GET a"), bulk("1"));
    assert_eq!(site.run(&["DEL a"]), [STORAGE_FULL]);
    site.reopen();
    assert_eq!(site.ask("DEL a c"), Reply::Int(1));
}

#[test]
fn new_library_is_rejected_while_full() {
    use crate::ring::meta::{LibraryChange, Proposal};

    let site = Site::new(0);
    let load = || {
        let library = LibraryChange {
            name: "library".into(),
            before: None,
            after: Some(value(0, 10_000).into()),
        };
        (site.runtime).block_on(site.node().propose(Proposal::Libraries(vec![library])))
    };
    site.fill("SET key:# $", 10_000);
    // Writes resume whenever the reserve fits again.
    assert_eq!(site.ask(&line("SET large $", 0, 200_000)), STORAGE_FULL);
    assert_eq!(load().unwrap_err().kind(), ErrorKind::Full);
    site.accept("FLUSHALL");
    site.await_writable();
    load().unwrap();
}
