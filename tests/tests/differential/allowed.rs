//! The ways in which a reply may differ from Redis's.

use std::collections::BTreeSet;

use crate::differential::replies::Frame;
use crate::differential::streams;

/// Whether two replies may differ as they do. `theirs` is Redis's, and `before` its reply to the command before.
pub fn may_differ(words: &[Vec<u8>], before: &Frame, theirs: &Frame, ours: &Frame) -> bool {
    let name = words[0].as_slice();
    if theirs.is_error() || ours.is_error() {
        let is_allowed = match name {
            // Wrong arguments are rejected before the command is routed or logged. Redis looks at the key first.
            b"GETEX" | b"RESTORE" => {
                ours.is_error() && !is_about_key(ours) && (is_about_key(theirs) || is_null(theirs))
            }
            b"LCS" => words.len() > 3 && ours.is_error() && is_about_key(theirs),
            _ => false,
        };
        return is_allowed || streams::may_differ(words, theirs, ours);
    }
    match name {
        // A time to live began when the command came, which each server saw on its own clock.
        b"TTL" | b"PTTL" | b"EXPIRETIME" | b"PEXPIRETIME" => is_near_time(theirs, ours),
        b"HTTL" | b"HPTTL" | b"HEXPIRETIME" | b"HPEXPIRETIME" => {
            theirs.text == ours.text
                && (theirs.items.iter().zip(&ours.items))
                    .all(|(theirs, ours)| theirs == ours || is_near_time(theirs, ours))
        }
        // The order of these follows from each server's hash function.
        b"KEYS" | b"HKEYS" | b"HVALS" | b"SMEMBERS" | b"SINTER" | b"SUNION" | b"SDIFF" => {
            is_permutation(theirs, ours, 1, Frame::eq)
        }
        b"HGETALL" => is_permutation(theirs, ours, 2, Frame::eq),
        b"SCAN" | b"SSCAN" => is_same_page(theirs, ours, 1, Frame::eq),
        b"HSCAN" if words.iter().any(|word| word == b"NOVALUES") => {
            is_same_page(theirs, ours, 1, Frame::eq)
        }
        b"HSCAN" => is_same_page(theirs, ours, 2, Frame::eq),
        // Redis's ZSCAN writes scores with 17 digits if the set is large, unlike its other commands.
        b"ZSCAN" => is_same_page(theirs, ours, 2, |theirs, ours| is_near(theirs, ours, 0.0)),
        // Each server draws its own random numbers.
        b"RANDOMKEY" => theirs.kind == ours.kind,
        b"SPOP" | b"SRANDMEMBER" | b"HRANDFIELD" | b"ZRANDMEMBER" => {
            is_alike(theirs, ours, |_, _| true) && is_picked_from(before, words, ours)
        }
        // The footer names an older version of the format, so that Redis 7.0 accepts the payload.
        b"DUMP" if is_plain_string(theirs) && is_plain_string(ours) => {
            without_footer(theirs) == without_footer(ours)
        }
        // Collections and compressed strings have several encodings. RESTORE is given those of both servers.
        b"DUMP" => theirs.kind == ours.kind,
        // The last bits of Redis's trigonometry depend on its C library.
        b"ZRANGE" if words[1] == b"distances" => {
            is_alike(theirs, ours, |theirs, ours| is_near(theirs, ours, 1e-12))
        }
        [b'Z', ..] | [b'B', b'Z', ..] => is_alike(theirs, ours, |theirs, ours| {
            unsigned(theirs) == unsigned(ours)
        }),
        _ => streams::may_differ(words, theirs, ours),
    }
}

/// Whether a command's keyspace events may differ: Redis has none if BITFIELD grows a string and then fails.
pub fn events_may_differ(words: &[Vec<u8>]) -> bool {
    words[0] == b"BITFIELD" && words.iter().any(|word| word == b"FAIL")
}

/// Whether a command in a transaction sees the keys as they were before the transaction, unlike in Redis. These scan the
/// store, which does not have the buffered writes yet.
pub fn ignores_transaction(words: &[Vec<u8>]) -> bool {
    matches!(&words[0][..], b"SCAN" | b"RANDOMKEY")
}

fn is_near_time(theirs: &Frame, ours: &Frame) -> bool {
    let both = theirs.number().zip(ours.number());
    both.is_some_and(|(theirs, ours)| theirs > 0 && (theirs - ours).abs() < 30_000)
}

fn is_about_key(error: &Frame) -> bool {
    ["WRONGTYPE", "BUSYKEY", "ERR The specified keys"]
        .iter()
        .any(|start| error.text.starts_with(start.as_bytes()))
}

fn is_null(frame: &Frame) -> bool {
    matches!(frame.kind, 0 | b'_')
}

/// A payload without its version and checksum.
fn without_footer(payload: &Frame) -> &[u8] {
    &payload.text[..payload.text.len() - 10]
}

type Comparison = fn(&Frame, &Frame) -> bool;

/// Whether Redis keeps the sign of a score of -0 depends on the encoding and the command. This server stores 0.
fn unsigned(frame: &Frame) -> &[u8] {
    if frame.text == b"-0" {
        b"0"
    } else {
        &frame.text
    }
}

fn is_near(theirs: &Frame, ours: &Frame, tolerance: f64) -> bool {
    let both = theirs.parse::<f64>().zip(ours.parse::<f64>());
    theirs == ours
        || both.is_some_and(|(theirs, ours)| (theirs - ours).abs() <= theirs.abs() * tolerance)
}

fn is_scalar(frame: &Frame) -> bool {
    matches!(frame.kind, b'$' | b',')
}

/// Whether two replies are equal but for their strings and doubles, which `compare` judges.
fn is_alike(theirs: &Frame, ours: &Frame, compare: Comparison) -> bool {
    let mut items = theirs.items.iter().zip(&ours.items);
    theirs.kind == ours.kind
        && (theirs.text == ours.text || is_scalar(ours) && compare(theirs, ours))
        && items.all(|(theirs, ours)| is_alike(theirs, ours, compare))
}

/// Whether two lists have the same groups of `width` elements, in any order.
fn is_permutation(theirs: &Frame, ours: &Frame, width: usize, compare: Comparison) -> bool {
    let [their_items, our_items] = [theirs, ours].map(|list| {
        let mut groups: Vec<_> = list.items.chunks(width).collect();
        groups.sort_unstable();
        groups.into_iter().flatten()
    });
    (theirs.kind, &theirs.text) == (ours.kind, &ours.text)
        && their_items
            .zip(our_items)
            .all(|(theirs, ours)| is_alike(theirs, ours, compare))
}

fn is_same_page(theirs: &Frame, ours: &Frame, width: usize, compare: Comparison) -> bool {
    let ([their_cursor, theirs], [our_cursor, ours]) = (&theirs.items[..], &ours.items[..]) else {
        return false;
    };
    their_cursor == our_cursor && is_permutation(theirs, ours, width, compare)
}

fn scalars(frame: &Frame) -> Vec<&Frame> {
    match is_scalar(frame) {
        true => vec![frame],
        false => frame.items.iter().flat_map(scalars).collect(),
    }
}

/// Whether random picks are in the listing of their collection, and distinct unless the count is negative.
fn is_picked_from(listing: &Frame, words: &[Vec<u8>], picks: &Frame) -> bool {
    let listed_width = if words[0].starts_with(b"S") { 1 } else { 2 };
    let width = if words.len() == 4 { 2 } else { 1 };
    let (listing, picks) = (scalars(listing), scalars(picks));
    let distinct: BTreeSet<_> = picks.chunks(width).collect();
    let may_repeat = words.get(2).is_some_and(|count| count.starts_with(b"-"));
    let is_listed = |pick: &&[&Frame]| {
        let mut elements = listing.chunks(listed_width);
        elements.any(|element| {
            element[0] == pick[0] && unsigned(element[width - 1]) == unsigned(pick[width - 1])
        })
    };
    (may_repeat || distinct.len() * width == picks.len()) && distinct.iter().all(is_listed)
}

fn is_plain_string(payload: &Frame) -> bool {
    const COMPRESSED: u8 = 0xc3;
    matches!(payload.text[..], [0, encoding, ..] if encoding != COMPRESSED)
}
