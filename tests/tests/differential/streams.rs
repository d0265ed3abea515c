//! Random commands on streams. Nothing here lets the clock or the size of Redis's nodes decide what a stream holds.

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, Reply, ServerOptions};

use super::replies::Frame;

#[rustfmt::skip]
pub const TEMPLATES: &[(usize, &str)] = &[
    (26, "XADD $stream #serial~-~#0..1 <$member $value>"),
    (4, "XADD $stream [NOMKSTREAM] [$removal] (#serial|#recent~-*|$id) <$member $value>"),
    (1, "XLEN $stream"),
    (3, "XRANGE $stream (-|$id_bound) (+|$id_bound) [COUNT $count]"),
    (3, "XREVRANGE $stream (+|$id_bound) (-|$id_bound) [COUNT $count]"),
    (3, "XREAD [COUNT $count] STREAMS ($stream $after_id|$stream $stream $after_id $after_id)"),
    (5, "XDEL $stream <$id>"),
    (2, "XTRIM $stream $removal"),
    (3, "XDELEX $stream ([$references] $ids|$ids [$references]|$references $ids $references)"),
    (4, "XACKDEL $stream $group ([$references] $ids|$ids [$references])"),
    (3, "XREADGROUP GROUP $group $consumer CLAIM $idle [NOACK] STREAMS ($stream \\>|$stream $stream (\\>|0) (\\>|0))"),
    (1, "XREADGROUP GROUP $group $consumer CLAIM 9999999999999 COUNT $count STREAMS $stream \\>"),
    (1, "XSETID $stream (#serial|$id) [ENTRIESADDED #0..90] [MAXDELETEDID $id]"),
    (6, "XGROUP CREATE $stream $group $after_id [MKSTREAM] [ENTRIESREAD (-1|-2|#0..20)]"),
    (2, "XGROUP SETID $stream $group ($after_id|-|+) [ENTRIESREAD (-1|#0..20)]"),
    (2, "XGROUP (DESTROY $stream $group|(CREATECONSUMER|DELCONSUMER) $stream $group $consumer)"),
    (9, "XREADGROUP GROUP $group $consumer [COUNT #1..3] STREAMS $stream \\>"),
    (4, "XREADGROUP GROUP $group $consumer [COUNT $count] [NOACK] STREAMS $stream (\\>|$after_id)"),
    (2, "XREADGROUP GROUP $group $consumer STREAMS $stream $stream (\\>|0) (\\>|$after_id)"),
    (5, "XACK $stream $group <$id>"),
    (5, "XPENDING $stream $group [[IDLE $idle] (-|$id_bound) (+|$id_bound) $count [$consumer]]"),
    (6, "XCLAIM $stream $group $consumer $idle <$id> [TIME 5] [RETRYCOUNT (-1|#0..5)] [FORCE] [JUSTID] [LASTID $id]"),
    (4, "XAUTOCLAIM $stream $group $consumer $idle (-|$id_bound) [COUNT $count] [JUSTID]"),
    (4, "XINFO STREAM $stream [FULL [COUNT $count]]"),
    (4, "XINFO (GROUPS $stream|CONSUMERS $stream $group)"),
];

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    ("id", "(#recent|#recent|#recent|#recent~-~#0..1|#recent~-~#0..1|#recent~-~#0..1|#recent~-~#0..1|$odd_id)"),
    ("odd_id", "(0|0-1|+1-+1|007-00|1-|-1|1--1|1--01|1-1-1|1-*|18446744073709551616|1-18446744073709551615)"),
    ("id_bound", "($id|$id|\\(~$id|-|+|\\(-|\\(18446744073709551615-18446744073709551615|\\(0-0)"),
    ("after_id", "(0|0|$id|$id|\\$|\\$|+)"),
    ("ids", "IDS (1 $id|2 $id $id|4 $id @id $id @id|#0..3 <$id>)"),
    ("references", "(KEEPREF|DELREF|ACKED)"),
    // With ACKED and another MAXLEN, Redis stops at the end of one of its nodes.
    ("removal", "($trimming [KEEPREF|DELREF]|$references (MAXLEN 0|MINID $id))"),
    ("trimming", "(MAXLEN [=] #0..40|MINID [=] $id|MAXLEN 5 LIMIT #0..1|LIMIT #0..1|MAXLEN -1|MAXLEN 1 MINID 1)"),
    ("group", "(g|g|h)"),
    ("consumer", "(alice|bob|\"\")"),
    ("idle", "(0|0|-1|100000000)"),
];

/// Fields of XINFO whose values depend on the clock or on Redis's radix tree.
const VARYING_FIELDS: &str = "idle inactive seen-time active-time radix-tree-keys radix-tree-nodes";
/// Fields of XINFO that came after Redis 8.4.
const NEWER_FIELDS: &str =
    "idmp-duration idmp-maxsize pids-tracked iids-tracked iids-added iids-duplicates nacked-count";

/// Whether two replies differ only in times, in the order that follows from them, and in the fields above.
pub fn may_differ(words: &[Vec<u8>], theirs: &Frame, ours: &Frame) -> bool {
    match &words[0].to_ascii_uppercase()[..] {
        b"XINFO" | b"XPENDING" => masked(theirs) == masked(ours),
        b"XREADGROUP" => sort_claimed(masked(theirs)) == sort_claimed(masked(ours)),
        _ => false,
    }
}

fn sort_claimed(mut frame: Frame) -> Frame {
    let is_claimed = |entry: &Frame| entry.items.get(3).is_some_and(|count| count.kind == b':');
    frame.items = frame.items.into_iter().map(sort_claimed).collect();
    if frame.items.iter().all(is_claimed) {
        frame.items.sort();
    }
    frame
}

fn is_among(field: &Frame, names: &str) -> bool {
    names.split(' ').any(|name| name.as_bytes() == field.text)
}

fn masked(frame: &Frame) -> Frame {
    let mut items: Vec<Frame> = frame.items.iter().map(masked).collect();
    while let Some(at) = items.iter().position(|item| is_among(item, NEWER_FIELDS)) {
        items.drain(at..at + 2);
    }
    for at in 1..items.len() {
        // A pending entry ends in two numbers: a time and a count.
        let is_delivery_time = at + 2 == items.len() && items[at + 1].kind == b':';
        let varies = is_delivery_time || is_among(&items[at - 1], VARYING_FIELDS);
        // A time of -1 means never.
        if items[at].kind == b':' && varies && items[at].text != b"-1" {
            items[at].text.clear();
        }
    }
    Frame {
        // The text of a list is its length.
        text: if items.is_empty() {
            frame.text.clone()
        } else {
            Vec::new()
        },
        kind: frame.kind,
        items,
    }
}

/// Runs `test` with connections to an oracle and to this server.
fn with_servers(oracle: Oracle, test: impl FnOnce([Client; 2])) {
    if !oracle.is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let theirs = oracle
        .start(directory.path(), &["--appendonly", "no"])
        .unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let ours = options.start(&directory.path().join("store")).unwrap();
    test([theirs.connect().unwrap(), ours.connect().unwrap()]);
}

#[test]
fn entries_of_one_size_are_trimmed_in_the_blocks_of_redis() {
    with_servers(Oracle::Redis, |mut clients| {
        for len in [1, 30, 31, 64, 200, 1000, 2030, 2040, 5000] {
            let (value, mut lines) = ("v".repeat(len), vec!["DEL s".to_owned()]);
            for id in 1..400 {
                lines.extend([
                    format!("XADD s MAXLEN ~ 250 {id} f {value}"),
                    "XLEN s".into(),
                ]);
            }
            let trims = [
                "MINID ~ 222",
                "MAXLEN ~ 0 LIMIT 50 DELREF",
                "MAXLEN ~ 77 ACKED",
                "MAXLEN ~ 9",
            ];
            lines.extend(trims.map(|trim| format!("XTRIM s {trim}")));
            let commands: Vec<Vec<_>> =
                lines.iter().map(|line| line.split(' ').collect()).collect();
            let [theirs, ours] = clients
                .each_mut()
                .map(|client| client.pipeline(&commands).unwrap());
            for (line, (theirs, ours)) in lines.iter().zip(theirs.iter().zip(&ours)) {
                assert_eq!(ours, theirs, "{line:.40} with values of {len} bytes");
            }
        }
    });
}

#[test]
fn values_at_which_a_back_length_widens_are_restored() {
    for oracle in [Oracle::Redis, Oracle::Valkey] {
        with_servers(oracle, |[mut theirs, mut ours]| {
            for len in [16_377, 16_378, 16_379, 2_097_146] {
                theirs
                    .call(&["XADD", "s", "*", "f", &"v".repeat(len)])
                    .unwrap();
            }
            let Reply::Bulk(dump) = theirs.call(&["DUMP", "s"]).unwrap() else {
                panic!("no dump from {oracle:?}");
            };
            let restore: [&[u8]; 4] = [b"RESTORE", b"s", b"0", &dump];
            assert_eq!(ours.call(&restore).unwrap(), Reply::ok());
            let range = ["XRANGE", "s", "-", "+"];
            assert!(ours.call(&range).unwrap() == theirs.call(&range).unwrap());
        });
    }
}
