//! The command table. It drives dispatch, arity and key checks, access control, keyspace events, the COMMAND replies and
//! docs/reference/commands.md; a command that has no row does not exist.
//!
//! Each group has its rows in a file here, and they are joined at compile time. CONTRIBUTING.md explains how to add a
//! command.

mod bitmaps;
mod cluster;
mod connection;
mod geo;
mod hashes;
mod hyperloglog;
mod keys;
mod lists;
mod prelude;
mod pubsub;
mod scripting;
mod server;
mod sets;
mod sorted_sets;
pub(super) mod streams;
mod strings;
mod transactions;

pub use super::metadata::key_positions::{KeyPositions, MovableKeys};
pub use super::metadata::spec::{Flag, Group, Handler, Spec};
pub use super::parse::lookup::{Parsed, find, parse, parse_without_key_limit, unknown_command};
pub use super::session::SessionCommand;

const GROUPS: &[&[Spec]] = &[
    bitmaps::ROWS,
    cluster::ROWS,
    connection::ROWS,
    geo::ROWS,
    hashes::ROWS,
    hyperloglog::ROWS,
    keys::ROWS,
    lists::ROWS,
    pubsub::ROWS,
    scripting::ROWS,
    server::ROWS,
    sets::ROWS,
    sorted_sets::ROWS,
    streams::ROWS,
    strings::ROWS,
    transactions::ROWS,
];

/// All commands, in order of name.
pub static TABLE: &[Spec] = &ROWS;

static ROWS: [Spec; total_len(GROUPS)] = strip_docs(sorted(concat(GROUPS)));

/// The simulated cluster has no COMMAND DOCS, so its WebAssembly module omits the documentation strings.
const fn strip_docs<const N: usize>(mut rows: [Spec; N]) -> [Spec; N] {
    let mut rest = rows.as_mut_slice();
    while !cfg!(feature = "command-docs")
        && let [row, others @ ..] = rest
    {
        (row.since, row.complexity, row.arguments, row.summary) = ("", "", "", "");
        rest = others;
    }
    rows
}

/// The number of rows in all parts.
pub(super) const fn total_len<T>(parts: &[&[T]]) -> usize {
    match parts {
        [] => 0,
        [first, rest @ ..] => first.len() + total_len(rest),
    }
}

/// Concatenates `parts`, which have `N` rows in total. The first part must not be empty.
pub(super) const fn concat<T: Copy, const N: usize>(mut parts: &[&[T]]) -> [T; N] {
    let mut rows = [parts[0][0]; N];
    let mut free = rows.as_mut_slice();
    while let [part, rest @ ..] = parts {
        let (filled, remaining) = free.split_at_mut(part.len());
        filled.copy_from_slice(part);
        (parts, free) = (rest, remaining);
    }
    rows
}

/// An insertion sort by name: the standard library's sorts do not run at compile time.
const fn sorted<const N: usize>(mut rows: [Spec; N]) -> [Spec; N] {
    let mut next = 1;
    while next < N {
        let (row, mut at) = (rows[next], next);
        while at > 0 && precedes(row.name.as_bytes(), rows[at - 1].name.as_bytes()) {
            rows[at] = rows[at - 1];
            at -= 1;
        }
        rows[at] = row;
        next += 1;
    }
    rows
}

const fn precedes(name: &[u8], other: &[u8]) -> bool {
    match (name, other) {
        ([a, name @ ..], [b, other @ ..]) if *a == *b => precedes(name, other),
        ([a, ..], [b, ..]) => *a < *b,
        _ => name.len() < other.len(),
    }
}
