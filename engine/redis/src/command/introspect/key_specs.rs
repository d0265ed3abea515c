//! The key specifications in COMMAND INFO, as in Redis 7: where the search for keys begins, and how it goes on.

use super::{count, map, set_of};
use crate::command::positions::{KeyWords, Movable};
use crate::command::{KeyUse, Reply};

/// One specification for the first key, and more for the others if they are movable or their use differs.
pub(super) fn all(keys: KeyWords, movable: Option<Movable>, uses: &[KeyUse]) -> Vec<Reply> {
    let (Some(first), Some(others)) = (uses.first(), uses.last()) else {
        return Vec::new();
    };
    let from = |position: usize, used| {
        // The last key is counted from the first one here, unless it is counted from the end.
        let last = match keys.last {
            last if last < 0 => last,
            last => last - position.cast_signed(),
        };
        key_spec(used, index(position), range(last, keys.step, 0))
    };
    let mut specs = match keys.first {
        0 => Vec::new(),
        position if first == others || movable.is_some() => vec![from(position, first)],
        position => vec![
            key_spec(first, index(position), range(0, keys.step, 0)),
            from(position + 1, others),
        ],
    };
    match movable {
        None => {}
        Some(movable @ (Movable::Counted(position) | Movable::CountedPairs(position))) => {
            specs.push(key_spec(others, index(position), counted(movable.step())))
        }
        Some(Movable::Streams(start)) => {
            specs.push(key_spec(others, keyword("STREAMS", start), range(-1, 1, 2)))
        }
        Some(Movable::GeoStore(start)) => {
            let after = |name| key_spec(others, keyword(name, start), range(0, 1, 0));
            specs.extend(["STORE", "STOREDIST"].map(after));
        }
        Some(Movable::Sort) => {
            let unknown = || method("unknown", []);
            specs.extend(uses.iter().map(|used| key_spec(used, unknown(), unknown())));
        }
    }
    specs
}

fn key_spec(used: &KeyUse, begin_search: Reply, find_keys: Reply) -> Reply {
    map([
        ("flags", set_of(used.names.iter().copied())),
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
    method(
        "keyword",
        [("keyword", Reply::fixed(name)), ("startfrom", count(start))],
    )
}

fn range(last: isize, step: usize, limit: usize) -> Reply {
    method(
        "range",
        [
            ("lastkey", Reply::Int(last as i64)),
            ("keystep", count(step)),
            ("limit", count(limit)),
        ],
    )
}

fn counted(step: usize) -> Reply {
    method(
        "keynum",
        [
            ("keynumidx", count(0)),
            ("firstkey", count(1)),
            ("keystep", count(step)),
        ],
    )
}
