//! Stream tests for behaviour that a comparison with Redis cannot cover: time, approximate trimming, events and the
//! journal.

use crate::archive::rdb::stream::rewrite_logged;
use crate::collection::Limits;
use crate::command::Quota;
use crate::command::testing::{Store, split_args, tiny_limits};
use trilith_store::random::Random;

const TINY: Limits = tiny_limits(64);

/// Creates the stream `s` with the entries 1-0 to `len`-0, and the group `g` positioned before them.
fn stream_of(len: u64) -> Store {
    let mut store = Store::at(1000).with_limits(TINY);
    store.run("XGROUP CREATE s g 0 MKSTREAM");
    for ms in 1..=len {
        store.run(&format!("XADD s {ms} f v"));
    }
    store
}

#[test]
fn automatic_ids_follow_the_clock_and_never_go_back() {
    Store::at(1000).assert_replies(&[
        "XADD s * f v => $1000-0",
        "XADD s * f v => $1000-1",
        "XADD s 1000-* f v => $1000-2",
        "XADD s 2000-* f v => $2000-0",
        "XADD s * f v => $2000-1",
        "XSETID s 2000-18446744073709551615 => +OK",
        "XADD s 2000-* f v => \
         -ERR The ID specified in XADD is equal or smaller than the target stream top item",
        "XADD s * f v => $2001-0",
        "XADD t 0-* f v => $0-1",
        "XSETID t 18446744073709551615-18446744073709551615 => +OK",
        "XADD t * f v => \
         -ERR The stream has exhausted the last possible ID, unable to add more items",
    ]);
}

#[test]
fn approximate_trimming_removes_whole_blocks_and_an_empty_stream_keeps_its_key() {
    stream_of(550).assert_replies(&[
        "XTRIM s MAXLEN ~ 451 => :0",
        "XTRIM s MAXLEN = 520 => :30",
        "XTRIM s MAXLEN ~ 400 => :70",
        "XTRIM s MINID ~ 250 => :100",
        "XTRIM s MAXLEN ~ 0 LIMIT 99 => :0",
        "XTRIM s MAXLEN ~ 0 LIMIT 150 => :100",
        "XRANGE s - + COUNT 1 => [[$301-0 [$f $v]]]",
        "XTRIM s MAXLEN ~ 0 LIMIT 0 => :250",
        "TYPE s => +stream",
    ]);
}

#[test]
fn only_idle_entries_are_claimed() {
    let mut store = stream_of(3);
    store.run("XREADGROUP GROUP g a COUNT 2 STREAMS s >");
    store.now_ms += 30;
    store.run("XREADGROUP GROUP g a STREAMS s >");
    store.now_ms += 20;
    store.assert_replies(&[
        "XINFO CONSUMERS s g => [{$name=$a $pending=:3 $idle=:20 $inactive=:20}]",
        "XPENDING s g IDLE 50 (1 + 9 => [[$2-0 $a :50 :1]]",
        "XCLAIM s g b 51 1 2 3 => []",
        "XCLAIM s g b 50 1 1 3 IDLE 7 => [[$1-0 [$f $v]]]",
        "XAUTOCLAIM s g c 20 - COUNT 1 JUSTID => [$3-0 [$2-0] []]",
        "XPENDING s g IDLE 8 - + 1 => [[$3-0 $a :20 :1]]",
        "XPENDING s g - 2 9 => [[$1-0 $b :7 :2] [$2-0 $c :0 :1]]",
    ]);
}

#[test]
fn a_deleted_entry_stays_pending_until_it_is_claimed() {
    let mut store = stream_of(2);
    store.run("XREADGROUP GROUP g a STREAMS s >; XDEL s 1");
    store.assert_replies(&[
        "XREADGROUP GROUP g a STREAMS s 0 => {$s=[[$1-0 $-1] [$2-0 [$f $v]]]}",
        "XAUTOCLAIM s g b 99 - => [$0-0 [] [$1-0]]",
        "XCLAIM s g b 0 1 TIME 5 RETRYCOUNT 1 FORCE JUSTID => []",
        "XPENDING s g => [:1 $2-0 $2-0 [[$a $1]]]",
    ]);
}

#[test]
fn lag_is_unknown_while_a_deleted_entry_lies_ahead() {
    let mut store = stream_of(4);
    for (line, end) in [
        ("XLEN s", "$entries-read=$-1 $lag=:4}]"),
        ("XREADGROUP GROUP g a COUNT 1 STREAMS s >", "=:1 $lag=:3}]"),
        ("XDEL s 3", "=:1 $lag=$-1}]"),
        ("XREADGROUP GROUP g a STREAMS s >", "=:4 $lag=:0}]"),
    ] {
        store.run(line);
        let groups = store.run("XINFO GROUPS s");
        assert!(groups.ends_with(end), "{line}: {groups}");
    }
}

#[test]
fn a_read_that_fails_writes_nothing() {
    let mut store = stream_of(1);
    let before = store.run("XINFO STREAM s FULL");
    store.run("XREADGROUP GROUP g a STREAMS s missing > >");
    assert_eq!(store.events() + &store.journal(), "");
    assert_eq!(store.run("XINFO STREAM s FULL"), before);
}

#[test]
fn every_attempt_resets_idle_and_only_a_new_pending_entry_resets_inactive() {
    let mut store = stream_of(2);
    for (line, inactive) in [
        ("XREADGROUP GROUP g a NOACK COUNT 1 STREAMS s >", -1),
        ("XREADGROUP GROUP g a STREAMS s >", 0),
        ("XREADGROUP GROUP g a STREAMS s >", 10),
        ("XREADGROUP GROUP g a STREAMS s 0", 20),
        ("XAUTOCLAIM s g a 99 -", 30),
        ("XCLAIM s g a 0 2", 0),
    ] {
        store.now_ms += 10;
        store.run(&format!("{line}; COPY s copy REPLACE"));
        let consumers = store.run("XINFO CONSUMERS copy g");
        let end = format!("$idle=:0 $inactive=:{inactive}}}]");
        assert!(consumers.ends_with(&end), "{line}: {consumers}");
    }
}

#[test]
fn a_read_claims_the_longest_idle_entries_before_new_ones() {
    let mut store = stream_of(5);
    store.run("XREADGROUP GROUP g a COUNT 4 STREAMS s >; XCLAIM s g a 0 2 3 IDLE 50; XCLAIM s g a 0 1 IDLE 20; XDEL s 2");
    store.assert_replies(&[
        "XREADGROUP GROUP g b CLAIM 20 COUNT 1 STREAMS s > => {$s=[[$3-0 [$f $v] :50 :2]]}",
        "XPENDING s g CLAIMABLE 21 => :0",
        "XPENDING s g CLAIMABLE 20 => :1",
        "XREADGROUP GROUP g b CLAIM 20 STREAMS s > => \
         {$s=[[$1-0 [$f $v] :20 :2] [$5-0 [$f $v] :0 :0]]}",
        "XPENDING s g => [:5 $1-0 $5-0 [[$a $2] [$b $3]]]",
    ]);
}

#[test]
fn claims_and_trims_do_not_read_all_of_a_long_pending_list() {
    let mut store = Store::at(1000);
    for ms in 1..=5000 {
        store.run(&format!("XADD s {ms} f v"));
    }
    store.run("XGROUP CREATE s g 0; XREADGROUP GROUP g a STREAMS s >; XCLAIM s g a 0 4990 IDLE 9; XACK s g 1 2500 2501");
    let claim = "XREADGROUP GROUP g b CLAIM 9 STREAMS s >";
    for _ in 0..2 {
        assert_eq!(store.run(claim), "$-1");
        assert_eq!(store.run("XPENDING s g CLAIMABLE 9"), ":1");
    }
    assert_eq!(store.run(claim), "{$s=[[$4990-0 [$f $v] :9 :2]]}");
    store.quota = Quota::Memory(300_000);
    assert_eq!(store.run(claim), "$-1");
    assert_eq!(store.run("XTRIM s MAXLEN 0 ACKED"), ":3");
    assert_eq!(store.run("XRANGE s 2500 2501"), "[]");
    assert!(store.run("XPENDING s g IDLE 9 - + 1").starts_with('-'));
}

#[test]
fn event_names_match_redis() {
    stream_of(4).assert_events(&[
        "XADD s MAXLEN 9 5 f v => t xadd s",
        "XADD s MAXLEN 5 6 f v => t xadd s, t xtrim s",
        "XTRIM s MINID 3 => t xtrim s",
        "XTRIM s MINID 3 =>",
        "XDEL s 3 => t xdel s",
        "XSETID s 9 => t xsetid s",
        "XGROUP CREATE s h $ => t xgroup-create s",
        "XGROUP SETID s h 0 => t xgroup-setid s",
        "XREADGROUP GROUP h a STREAMS s > => t xgroup-createconsumer s",
        "XCLAIM s h b 0 4 => t xgroup-createconsumer s",
        "XGROUP CREATECONSUMER s h b =>",
        "XGROUP DELCONSUMER s h b => t xgroup-delconsumer s",
        "XGROUP DESTROY s h => t xgroup-destroy s",
    ]);
}

fn random_write(random: &mut Random, round: u64) -> String {
    let [group, consumer, count] = [2, 3, 20].map(|bound| random.below(bound));
    let [id, other] = [(); 2].map(|()| round.saturating_sub(random.below(30)));
    let references = ["KEEPREF", "DELREF", "ACKED"][random.index(3)];
    match random.below(38) {
        0 => format!("XGROUP CREATE s {group} {id} MKSTREAM"),
        1 => format!("XGROUP SETID s {group} {id}"),
        2 => format!("XGROUP DELCONSUMER s {group} {consumer}"),
        3 if count < 3 => format!("XGROUP DESTROY s {group}"),
        4 => format!("XTRIM s MINID {id}"),
        5 => format!("XSETID s {id}"),
        6 => format!("XAUTOCLAIM s {group} {consumer} {count} {id} COUNT 3"),
        7 => format!("XREADGROUP GROUP {group} {consumer} STREAMS s {id}"),
        8 => format!("XREADGROUP GROUP {group} {consumer} NOACK STREAMS s >"),
        9..12 => format!("XREADGROUP GROUP {group} {consumer} COUNT {count} STREAMS s >"),
        12..14 => {
            format!("XCLAIM s {group} {consumer} 0 {id} {other} IDLE {count} FORCE LASTID {id}")
        }
        14..16 => format!("XACK s {group} {id} {other}"),
        16..18 => format!("XDEL s {id} {other}"),
        18 => format!("XDELEX s {references} IDS 2 {id} {other}"),
        19 => format!("XACKDEL s {group} {references} IDS 2 {id} {other}"),
        20..22 => format!("XTRIM s MAXLEN {count} {references}"),
        22 => format!("XREADGROUP GROUP {group} {consumer} CLAIM {count} COUNT 3 STREAMS s >"),
        _ => format!("XADD s {round}-* f {count}"),
    }
}

#[test]
fn the_journal_rebuilds_a_stream_and_its_copies() {
    let mut random = Random::new(1);
    let (mut store, mut replica) = (Store::at(1000).with_limits(TINY), Store::at(1000));
    let full = |store: &mut Store, key| {
        // No command restores the times of a consumer.
        let full = store.run(&format!("XINFO STREAM {key} FULL COUNT 0"));
        full.replace("$active-time=:-1", "$active-time=:1000")
    };
    for round in 0..1500 {
        let (line, key) = match round % 25 {
            0 => ("COPY s copy REPLACE".to_owned(), "copy"),
            _ => (random_write(&mut random, round), "s"),
        };
        store.run(&line);
        for command in store.journal().split_terminator("; ") {
            assert!(!replica.run(command).starts_with('-'), "{command}");
        }
        assert_eq!(full(&mut replica, key), full(&mut store, "s"), "{line}");
    }
}

#[test]
fn the_journal_copies_an_empty_stream_whose_last_id_was_lowered() {
    let (mut store, mut replica) = (stream_of(1), Store::at(1000));
    store.run("XDEL s 1; XGROUP DESTROY s g");
    load(&mut store, "XSETID s 0");
    store.run("COPY s copy");
    replica.run(&store.journal());
    let copy = replica.run("XINFO STREAM copy");
    assert_eq!(copy, store.run("XINFO STREAM s"));
}

#[test]
fn the_journal_of_a_trim_after_a_pending_entry_records_no_deletion() {
    let [mut store, mut replica] = [(); 2].map(|()| {
        let mut store = stream_of(4);
        store.run("XREADGROUP GROUP g a STREAMS s >; XACK s g 1 3");
        store
    });
    assert_eq!(store.run("XTRIM s MAXLEN 0 ACKED"), ":2");
    load(&mut replica, &store.journal());
    assert_eq!(replica.run("XINFO STREAM s"), store.run("XINFO STREAM s"));
}

/// Runs commands as an import does.
fn load(store: &mut Store, log: &str) {
    for line in log.split("; ") {
        let mut args = split_args(line);
        rewrite_logged(&mut args);
        let reply = store.run(&String::from_utf8(args.join(&b' ')).unwrap());
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

#[test]
fn a_log_of_idempotent_producers_loads_without_their_duplicates() {
    let mut store = Store::at(1000);
    let log = "XADD s IDMP p a 1-0 f v; XADD s IDMP p a * f v; XCFGSET s IDMP-DURATION 50; XIDMPRECORD s p a 1-0; \
               XADD s DELREF MINID = 1-0 LIMIT 5 IDMPAUTO p 2-0 IDMP *; XADD s MAXLEN 0 IDMPAUTO p * IDMP *; \
               XADD s MAXLEN ~ 0 LIMIT 5 IDMP p a * f v";
    load(&mut store, log);
    store.assert_replies(&["XRANGE s - + => [[$1-0 [$f $v]] [$2-0 [$IDMP $*]]]"]);
}

#[test]
fn an_empty_poll_renews_the_consumer_but_does_not_change_the_key() {
    let mut store = Store::at(1_000_000);
    store.run("XGROUP CREATE s g 0 MKSTREAM; XREADGROUP GROUP g c STREAMS s >");
    let before = store.keyspace.keys();
    store.now_ms += 500;
    store.run("XREADGROUP GROUP g c STREAMS s >");
    assert_eq!(store.events(), "");
    assert_eq!(store.keyspace.keys(), before);
    assert!(store.run("XINFO CONSUMERS s g").contains("$idle=:0"));
}
