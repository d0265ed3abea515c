//! The key specifications in COMMAND INFO, in Redis 7's format: `begin_search` and `find_keys`.

use super::{count, map, set_reply};
use crate::command::metadata::key_positions::{KeyPositions, MovableKeys};
use crate::command::{KeyAccess, Reply};

/// Returns one specification for the first key, and more for the other keys if they are movable or have different flags.
pub(super) fn all(
    keys: KeyPositions,
    movable: Option<MovableKeys>,
    accesses: &[KeyAccess],
) -> Vec<Reply> {
    let (Some(first), Some(others)) = (accesses.first(), accesses.last()) else {
        return Vec::new();
    };
    let spec_from = |position: usize, access| {
        // `lastkey` is relative to the first key, unless it is negative and counts from the end.
        let last = match keys.last {
            last if last < 0 => last,
            last => last - position.cast_signed(),
        };
        key_spec(access, index(position), range(last, keys.step, 0))
    };
    let mut specs = match keys.first {
        0 => Vec::new(),
        position if first == others || movable.is_some() => vec![spec_from(position, first)],
        position => vec![
            key_spec(first, index(position), range(0, keys.step, 0)),
            spec_from(position + 1, others),
        ],
    };
    match movable {
        None => {}
        Some(movable @ (MovableKeys::Counted(position) | MovableKeys::CountedPairs(position))) => {
            specs.push(key_spec(others, index(position), keynum(movable.step())))
        }
        Some(MovableKeys::Streams(start)) => {
            specs.push(key_spec(others, keyword("STREAMS", start), range(-1, 1, 2)))
        }
        Some(MovableKeys::GeoStore(start)) => {
            let after = |name| key_spec(others, keyword(name, start), range(0, 1, 0));
            specs.extend(["STORE", "STOREDIST"].map(after));
        }
        Some(MovableKeys::Sort) => {
            let unknown = || method("unknown", []);
            let unknown_spec = |access| key_spec(access, unknown(), unknown());
            specs.extend(accesses.iter().map(unknown_spec));
        }
    }
    specs
}

fn key_spec(access: &KeyAccess, begin_search: Reply, find_keys: Reply) -> Reply {
    map([
        ("flags", set_reply(access.flags.iter().copied())),
        ("begin_search", begin_search),
        ("find_keys", find_keys),
    ])
}

fn method<const N: usize>(name: &'static str, parameters: [(&'static str, Reply); N]) -> Reply {
    map([("type", Reply::fixed(name)), ("spec", map(parameters))])
}

fn index(position: usize) -> Reply {
    method("index", [("index", count(position))])
}

fn keyword(name: &'static str, start: usize) -> Reply {
    let parameters = [("keyword", Reply::fixed(name)), ("startfrom", count(start))];
    method("keyword", parameters)
}

fn range(last: isize, step: usize, limit: usize) -> Reply {
    let parameters = [
        ("lastkey", Reply::Int(last as i64)),
        ("keystep", count(step)),
        ("limit", count(limit)),
    ];
    method("range", parameters)
}

fn keynum(step: usize) -> Reply {
    let parameters = [
        ("keynumidx", count(0)),
        ("firstkey", count(1)),
        ("keystep", count(step)),
    ];
    method("keynum", parameters)
}
