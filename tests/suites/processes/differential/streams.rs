//! Templates for streams. A stream's contents never depend on the clock or on the size of Redis's stream nodes.

use trilith_tests::Reply;
use trilith_tests::redis::Oracle;

use super::replies::Frame;
use crate::differential::with_servers;
use crate::support::{ClientExt, split_args};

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
    // With ACKED and a MAXLEN other than 0, Redis stops at the end of one of its stream nodes.
    ("removal", "($trimming [KEEPREF|DELREF]|$references (MAXLEN 0|MINID $id))"),
    ("trimming", "(MAXLEN [=] #0..40|MINID [=] $id|MAXLEN 5 LIMIT #0..1|LIMIT #0..1|MAXLEN -1|MAXLEN 1 MINID 1)"),
    ("group", "(g|g|h)"),
    ("consumer", "(alice|bob|\"\")"),
    ("idle", "(0|0|-1|100000000)"),
];

/// Fields of XINFO whose values depend on the clock or on Redis's radix tree.
const VARYING_FIELDS: &str = "idle inactive seen-time active-time radix-tree-keys radix-tree-nodes";
/// Fields of XINFO that were added after Redis 8.4.
const NEWER_FIELDS: &str =
    "idmp-duration idmp-maxsize pids-tracked iids-tracked iids-added iids-duplicates nacked-count";

/// Whether two replies differ only in times, in the order that depends on times, and in `VARYING_FIELDS` and
/// `NEWER_FIELDS`.
pub fn may_differ(args: &[Vec<u8>], expected: &Frame, actual: &Frame) -> bool {
    match &args[0].to_ascii_uppercase()[..] {
        b"XINFO" | b"XPENDING" => mask_varying_fields(expected) == mask_varying_fields(actual),
        b"XREADGROUP" => {
            sort_claimed(mask_varying_fields(expected)) == sort_claimed(mask_varying_fields(actual))
        }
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

fn is_one_of(field: &Frame, names: &str) -> bool {
    names.split(' ').any(|name| name.as_bytes() == field.text)
}

fn mask_varying_fields(frame: &Frame) -> Frame {
    let mut items: Vec<Frame> = frame.items.iter().map(mask_varying_fields).collect();
    while let Some(at) = items.iter().position(|item| is_one_of(item, NEWER_FIELDS)) {
        items.drain(at..at + 2);
    }
    for at in 1..items.len() {
        // A pending entry ends in two numbers: a time and a count.
        let is_delivery_time = at + 2 == items.len() && items[at + 1].kind == b':';
        let varies = is_delivery_time || is_one_of(&items[at - 1], VARYING_FIELDS);
        // A time of -1 means never.
        if items[at].kind == b':' && varies && items[at].text != b"-1" {
            items[at].text.clear();
        }
    }
    Frame {
        // An array's text is its length, which removing fields may have changed.
        text: if items.is_empty() {
            frame.text.clone()
        } else {
            Vec::new()
        },
        kind: frame.kind,
        items,
    }
}

#[test]
fn approximate_trimming_of_equal_sized_entries_matches_redis() {
    with_servers(Oracle::Redis, |mut clients| {
        for len in [1, 30, 31, 64, 200, 1000, 2030, 2040, 5000] {
            let (value, mut lines) = ("v".repeat(len), vec!["DEL s".to_owned()]);
            for id in 1..400 {
                lines.push(format!("XADD s MAXLEN ~ 250 {id} f {value}"));
                lines.push("XLEN s".into());
            }
            let trims = [
                "MINID ~ 222",
                "MAXLEN ~ 0 LIMIT 50 DELREF",
                "MAXLEN ~ 77 ACKED",
                "MAXLEN ~ 9",
            ];
            lines.extend(trims.map(|trim| format!("XTRIM s {trim}")));
            let commands = Vec::from_iter(lines.iter().map(|line| split_args(line)));
            let [expected, actual] = clients
                .each_mut()
                .map(|client| client.pipeline(&commands).unwrap());
            for (line, (expected, actual)) in lines.iter().zip(expected.iter().zip(&actual)) {
                assert_eq!(actual, expected, "{line:.40} with values of {len} bytes");
            }
        }
    });
}

#[test]
fn values_at_listpack_backlen_boundaries_are_restored() {
    for oracle in [Oracle::Redis, Oracle::Valkey] {
        with_servers(oracle, |[mut source, mut target]| {
            for len in [16_377, 16_378, 16_379, 2_097_146] {
                source.execute(&format!("XADD s * f {}", "v".repeat(len)));
            }
            let Reply::Bulk(dump) = source.call(&["DUMP", "s"]).unwrap() else {
                panic!("no dump from {oracle:?}");
            };
            let restore: [&[u8]; 4] = [b"RESTORE", b"s", b"0", &dump];
            assert_eq!(target.call(&restore).unwrap(), Reply::ok());
            let range = ["XRANGE", "s", "-", "+"];
            assert!(target.call(&range).unwrap() == source.call(&range).unwrap());
        });
    }
}
