//! The writes that a full node accepts, and recovery through deletes.

use super::*;
use crate::ring::driver::response::Failure;
use crate::ring::meta::LibraryChange;

/// Fills a node using `template`, runs `removal` (once per write if it contains `#`), and checks that space was freed.
fn assert_frees_space(template: &str, len: usize, removal: &str) {
    // Seed 7 selects a browser's memory budget, and reopens the node.
    for seed in [0, 7] {
        let mut fixture = Fixture::new(seed);
        let count = fixture.fill(template, len);
        let bytes = count * len as u64;
        assert!(bytes > CAPACITY_BYTES / 4, "only {count} writes");
        if seed % 3 == 1 {
            fixture.reopen();
        }
        for number in 0..if removal.contains('#') { count } else { 1 } {
            fixture.run_ok(&expand(removal, number, 0));
        }
        fixture.sleep_ms(2_000);
        fixture.await_writable();
        let refill_count = fixture.fill("SET again# $", len);
        assert!(
            refill_count * 2 > count,
            "{count} writes, then {refill_count}: {:?}",
            fixture.storage.objects()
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
fn unlink_frees_the_chunks_of_a_collection() {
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
    let fixture = Fixture::new(0);
    fixture.run_ok(&expand("MSET k0 $ k1 $", 0, 6_000));
    // The reserve cannot be refilled, whatever is deleted.
    let reserve_writes = When::kind(OpKind::Create).of(Object::Archive("reserve/2".into()));
    let plan = Plan::new().always(reserve_writes, Fault::Full);
    fixture.storage.set_plan(plan);
    fixture.fill("SET filler# $", 6_000);
    for text in [
        "SET a 1",
        "RENAME k0 a",
        "DEL k0; INCR a",
        "DEL k0; KEYS a; INCR a",
        "EVAL DEL k0; SADD a 1",
        "EVAL SLOW; FLUSHALL; SADD a 1",
    ] {
        assert_eq!(fixture.query(text), STORAGE_FULL, "{text}");
    }
    let pipeline = [
        ("SET a 1", STORAGE_FULL),
        ("DEL k1", Reply::Int(1)),
        ("SET k1 1", STORAGE_FULL),
        ("EXISTS a k1", Reply::Int(0)),
        ("EVAL INCR a", STORAGE_FULL),
        ("EVAL STRLEN k0", Reply::Int(6_000)),
        ("EVAL DEL k0", Reply::Int(1)),
    ];
    let (lines, expected): (Vec<_>, Vec<_>) = pipeline.into_iter().unzip();
    assert_eq!(fixture.run(&lines), expected);
}

#[test]
fn deleting_a_third_of_the_large_values_frees_their_space() {
    let fixture = Fixture::new(0);
    fixture.storage.set_capacity(Some(8 << 20));
    let count = fixture.fill("SET k# $", 20_000);
    for number in (0..count).step_by(3) {
        fixture.run_ok(&expand("DEL k#", number, 0));
    }
    fixture.sleep_ms(2_000);
    fixture.await_writable();
    let refilled = fixture.fill("SET again# $", 20_000);
    assert!(refilled * 4 > count, "{count} writes, then {refilled}");
}

#[test]
fn write_larger_than_the_storage_is_rejected() {
    let parts = |template| Vec::from_iter((0..40).map(|number| expand(template, number, 100_000)));
    let writes = [
        expand("SET k0 $", 0, 4 << 20),
        format!("MSET {}", parts("k# $").join(" ")),
        format!("RPUSH k0 {}", parts("$").join(" ")),
        format!("EVAL {}", parts("SET k# $").join("; ")),
    ];
    for seed in 0..4 {
        let mut fixture = Fixture::new(seed * 4 + 3);
        fixture.run_ok("SET first 1");
        // After reopening, the driver does not own the range yet.
        fixture.reopen();
        assert_eq!(fixture.query(&writes[seed as usize % 4]), STORAGE_FULL);
        fixture.sleep_ms(2_000);
        fixture.await_writable();
        fixture.run_ok("SET second 2");
        fixture.reopen();
        let replies = fixture.run(&["EXISTS k0", "DBSIZE"]);
        assert_eq!(replies, [Reply::Int(0), Reply::Int(2)]);
    }
}

#[test]
fn delete_is_retried_when_the_log_has_no_space() {
    let fixture = Fixture::new(0);
    fixture.run_ok("RPUSH l a b c");
    for (text, popped) in [("LPOP l", "a"), ("EVAL LPOP l", "b")] {
        fixture.await_writable();
        let plan = Plan::new()
            .once(wal_writes(), Fault::Full)
            .once(wal_writes().after(2), Fault::Full);
        fixture.storage.set_plan(plan);
        assert_eq!(fixture.query(text), bulk(popped));
    }
    assert_eq!(fixture.query("LLEN l"), Reply::Int(1));
}

#[test]
fn delete_uses_released_reserve_space_before_the_reserve_is_refilled() {
    let fixture = Fixture::new(0);
    fixture.run_ok("SET a 1");
    fixture.sleep_ms(100);
    fixture.leave_free(20_000);
    let delete = expand("DEL a $ $ $ $", 0, 10_000);
    assert_eq!(fixture.query(&delete), Reply::Int(1));
}

#[test]
fn removals_that_free_nothing_leave_space_to_reopen_and_delete() {
    for (removal, final_removal) in [("HDEL h $", "DEL h"), ("DEL $", "FLUSHALL")] {
        let mut fixture = Fixture::new(0);
        fixture.storage.set_capacity(Some(2 << 20));
        fixture.storage.set_plan(failing_flushes());
        fixture.fill("HSET h # $", 20_000);
        for len in [8_000, 400, 8] {
            while fixture.run(&[&expand(removal, 0, len)]) != [STORAGE_FULL] {}
        }
        assert_eq!(fixture.run(&["EVAL HDEL h 0"]), [STORAGE_FULL]);
        fixture.close();
        fixture.open_with(failing_flushes()).unwrap();
        fixture.run_ok(final_removal);
        fixture.storage.set_plan(Plan::new());
        fixture.await_writable();
    }
}

#[test]
fn outcome_is_unknown_while_the_wal_cannot_be_truncated() {
    let mut fixture = Fixture::new(0);
    fixture.run_ok("SET a 1");
    let plan = Plan::new().always(wal_writes().or_kind(OpKind::Resume), Fault::Full);
    fixture.storage.set_plan(plan);
    assert_eq!(fixture.run(&["SET b 1"]), [Failure::Unknown.into()]);
    assert_eq!(fixture.query("SET c 1"), STORAGE_FULL);
    assert_eq!(fixture.query("GET a"), bulk("1"));
    assert_eq!(fixture.run(&["DEL a"]), [STORAGE_FULL]);
    fixture.reopen();
    assert_eq!(fixture.query("DEL a c"), Reply::Int(1));
}

#[test]
fn new_library_is_rejected_while_full() {
    let fixture = Fixture::new(0);
    let load = || {
        let library = LibraryChange {
            name: "library".into(),
            before: None,
            after: Some(value(0, 10_000).into()),
        };
        (fixture.runtime).block_on(fixture.node().propose(Proposal::Libraries(vec![library])))
    };
    fixture.fill("SET key:# $", 10_000);
    // Writes resume whenever the reserve fits again.
    let large = expand("SET large $", 0, 200_000);
    assert_eq!(fixture.query(&large), STORAGE_FULL);
    assert_eq!(load().unwrap_err().kind(), ErrorKind::Full);
    fixture.run_ok("FLUSHALL");
    fixture.await_writable();
    load().unwrap();
}
