//! Random commands on streams. Nothing here lets the clock or the size of Redis's nodes decide what a stream holds.

use super::replies::Frame;

#[rustfmt::skip]
pub const TEMPLATES: &[(usize, &str)] = &[
    (26, "XADD $stream #serial~-~#0..1 <$member $value>"),
    (4, "XADD $stream [NOMKSTREAM] [$trimming] (#serial|#recent~-*|$id) <$member $value>"),
    (1, "XLEN $stream"),
    (3, "XRANGE $stream (-|$id_bound) (+|$id_bound) [COUNT $count]"),
    (3, "XREVRANGE $stream (+|$id_bound) (-|$id_bound) [COUNT $count]"),
    (3, "XREAD [COUNT $count] STREAMS ($stream $after_id|$stream $stream $after_id $after_id)"),
    (5, "XDEL $stream <$id>"),
    (1, "XTRIM $stream $trimming"),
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
    ("after_id", "(0|$id|\\$)"),
    ("trimming", "(MAXLEN [=] #0..40|MINID [=] $id|MAXLEN 5 LIMIT #0..1|LIMIT #0..1|MAXLEN -1|MAXLEN 1 MINID 1)"),
    ("group", "(g|g|h)"),
    ("consumer", "(alice|bob|\"\")"),
    ("idle", "(0|0|-1|100000000)"),
];

/// Whether two replies differ only in times, and in the size of Redis's radix tree.
pub fn may_differ(words: &[Vec<u8>], theirs: &Frame, ours: &Frame) -> bool {
    let has_times = matches!(&words[0].to_ascii_uppercase()[..], b"XINFO" | b"XPENDING");
    has_times && masked(theirs) == masked(ours)
}

fn masked(frame: &Frame) -> Frame {
    const FIELDS: [&[u8]; 4] = [
        b"idle",
        b"seen-time",
        b"radix-tree-keys",
        b"radix-tree-nodes",
    ];
    let mut items: Vec<Frame> = frame.items.iter().map(masked).collect();
    for at in 1..items.len() {
        // A pending entry ends in two numbers: a time and a count.
        let is_delivery_time = at + 2 == items.len() && items[at + 1].kind == b':';
        if items[at].kind == b':' && (is_delivery_time || FIELDS.contains(&&items[at - 1].text[..]))
        {
            items[at].text.clear();
        }
    }
    Frame {
        items,
        kind: frame.kind,
        text: frame.text.clone(),
    }
}
