//! The permitted differences from Redis's replies.

use std::collections::BTreeSet;

use crate::differential::replies::Frame;
use crate::differential::streams;

/// Whether the difference between two replies is permitted. `expected` is Redis's reply, and `previous` its reply to the
/// previous command.
pub fn may_differ(args: &[Vec<u8>], previous: &Frame, expected: &Frame, actual: &Frame) -> bool {
    let name = args[0].as_slice();
    if expected.is_error() || actual.is_error() {
        let is_allowed = match name {
            // Invalid arguments are rejected before the command is routed or logged. Redis checks the key first.
            b"GETEX" | b"RESTORE" => {
                let is_about_key = is_key_error(expected) || is_null(expected);
                actual.is_error() && !is_key_error(actual) && is_about_key
            }
            b"LCS" => args.len() > 3 && actual.is_error() && is_key_error(expected),
            _ => false,
        };
        return is_allowed || streams::may_differ(args, expected, actual);
    }
    match name {
        // Each server starts a TTL by its own clock, when it receives the command.
        b"TTL" | b"PTTL" | b"EXPIRETIME" | b"PEXPIRETIME" => is_near_time(expected, actual),
        b"HTTL" | b"HPTTL" | b"HEXPIRETIME" | b"HPEXPIRETIME" => {
            expected.text == actual.text
                && (expected.items.iter().zip(&actual.items))
                    .all(|(expected, actual)| expected == actual || is_near_time(expected, actual))
        }
        // The order of the elements depends on each server's hash function.
        b"KEYS" | b"HKEYS" | b"HVALS" | b"SMEMBERS" | b"SINTER" | b"SUNION" | b"SDIFF" => {
            is_permutation(expected, actual, 1, Frame::eq)
        }
        b"HGETALL" => is_permutation(expected, actual, 2, Frame::eq),
        b"SCAN" | b"SSCAN" => is_same_page(expected, actual, 1, Frame::eq),
        b"HSCAN" if args.iter().any(|arg| arg == b"NOVALUES") => {
            is_same_page(expected, actual, 1, Frame::eq)
        }
        b"HSCAN" => is_same_page(expected, actual, 2, Frame::eq),
        // Redis's ZSCAN writes scores with 17 digits if the set is large, unlike its other commands.
        b"ZSCAN" => is_same_page(expected, actual, 2, |one, other| is_near(one, other, 0.0)),
        // Each server draws its own random numbers.
        b"RANDOMKEY" => expected.kind == actual.kind,
        b"SPOP" | b"SRANDMEMBER" | b"HRANDFIELD" | b"ZRANDMEMBER" => {
            is_equivalent(expected, actual, |_, _| true) && is_picked_from(previous, args, actual)
        }
        // The footer names an older version of the format, so that Redis 7.0 accepts the payload.
        b"DUMP" if is_plain_string(expected) && is_plain_string(actual) => {
            without_footer(expected) == without_footer(actual)
        }
        // Collections and compressed strings have several encodings. RESTORE is tested with the payloads of both servers.
        b"DUMP" => expected.kind == actual.kind,
        // The last bits of Redis's trigonometry depend on its C library.
        b"ZRANGE" if args[1] == b"distances" => {
            is_equivalent(expected, actual, |one, other| is_near(one, other, 1e-12))
        }
        [b'Z', ..] | [b'B', b'Z', ..] => is_equivalent(expected, actual, |expected, actual| {
            normalise_zero(expected) == normalise_zero(actual)
        }),
        _ => streams::may_differ(args, expected, actual),
    }
}

/// Whether a command's keyspace events may differ: Redis has none if BITFIELD grows a string and then fails.
pub fn events_may_differ(args: &[Vec<u8>]) -> bool {
    args[0] == b"BITFIELD" && args.iter().any(|arg| arg == b"FAIL")
}

/// Whether a command in a transaction sees the keys as they were before the transaction, unlike in Redis. Such commands
/// scan the store, which does not contain the buffered writes yet.
pub fn ignores_transaction(args: &[Vec<u8>]) -> bool {
    matches!(&args[0][..], b"SCAN" | b"RANDOMKEY")
}

fn is_near_time(expected: &Frame, actual: &Frame) -> bool {
    let both = expected.number().zip(actual.number());
    both.is_some_and(|(expected, actual)| expected > 0 && (expected - actual).abs() < 30_000)
}

fn is_key_error(error: &Frame) -> bool {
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

/// Returns the frame's text with -0 replaced by 0. This server stores 0; in Redis the sign depends on the encoding and the
/// command.
fn normalise_zero(frame: &Frame) -> &[u8] {
    match &frame.text[..] {
        b"-0" => b"0",
        text => text,
    }
}

fn is_near(expected: &Frame, actual: &Frame, tolerance: f64) -> bool {
    let both = expected.parse::<f64>().zip(actual.parse::<f64>());
    let is_within = |(one, other): (f64, f64)| (one - other).abs() <= one.abs() * tolerance;
    expected == actual || both.is_some_and(is_within)
}

fn is_scalar(frame: &Frame) -> bool {
    matches!(frame.kind, b'$' | b',')
}

/// Whether two replies have the same structure, and their strings and doubles are equal or accepted by `compare`.
fn is_equivalent(expected: &Frame, actual: &Frame, compare: Comparison) -> bool {
    let mut items = expected.items.iter().zip(&actual.items);
    expected.kind == actual.kind
        && (expected.text == actual.text || is_scalar(actual) && compare(expected, actual))
        && items.all(|(expected, actual)| is_equivalent(expected, actual, compare))
}

/// Whether two lists have the same groups of `width` elements, in any order.
fn is_permutation(expected: &Frame, actual: &Frame, width: usize, compare: Comparison) -> bool {
    let [expected_items, actual_items] = [expected, actual].map(|list| {
        let mut groups: Vec<_> = list.items.chunks(width).collect();
        groups.sort_unstable();
        groups.into_iter().flatten()
    });
    (expected.kind, &expected.text) == (actual.kind, &actual.text)
        && expected_items
            .zip(actual_items)
            .all(|(expected, actual)| is_equivalent(expected, actual, compare))
}

fn is_same_page(expected: &Frame, actual: &Frame, width: usize, compare: Comparison) -> bool {
    let ([expected_cursor, expected], [actual_cursor, actual]) =
        (&expected.items[..], &actual.items[..])
    else {
        return false;
    };
    expected_cursor == actual_cursor && is_permutation(expected, actual, width, compare)
}

fn scalars(frame: &Frame) -> Vec<&Frame> {
    match is_scalar(frame) {
        true => vec![frame],
        false => frame.items.iter().flat_map(scalars).collect(),
    }
}

/// Whether randomly selected elements are in the listing of their collection, and distinct unless the count is negative.
fn is_picked_from(listing: &Frame, args: &[Vec<u8>], picks: &Frame) -> bool {
    let listed_width = if args[0].starts_with(b"S") { 1 } else { 2 };
    let width = if args.len() == 4 { 2 } else { 1 };
    let (listing, picks) = (scalars(listing), scalars(picks));
    let distinct: BTreeSet<_> = picks.chunks(width).collect();
    let may_repeat = args.get(2).is_some_and(|count| count.starts_with(b"-"));
    let is_listed = |pick: &&[&Frame]| {
        let mut elements = listing.chunks(listed_width);
        elements.any(|element| {
            element[0] == pick[0]
                && normalise_zero(element[width - 1]) == normalise_zero(pick[width - 1])
        })
    };
    (may_repeat || distinct.len() * width == picks.len()) && distinct.iter().all(is_listed)
}

fn is_plain_string(payload: &Frame) -> bool {
    const COMPRESSED: u8 = 0xc3;
    matches!(payload.text[..], [0, encoding, ..] if encoding != COMPRESSED)
}
