//! Details of commands for clients and for access control: what a command does to each key that it names, and how a
//! client of a cluster routes it and combines the replies.

use bytes::Bytes;

use super::args::is;
use super::compare::Comparison;
use super::subcommands::Subcommand;
use super::table::{Flag, Spec};

/// What a command does to a key.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyUse {
    /// Redis's names for it.
    pub names: &'static [&'static str],
    /// The value is returned, copied or used in some way.
    pub reads: bool,
    /// The value or its deadline is changed, or the key is created or removed.
    pub writes: bool,
}

const fn used(names: &'static [&'static str], reads: bool, writes: bool) -> KeyUse {
    KeyUse {
        names,
        reads,
        writes,
    }
}

pub(super) const READ: KeyUse = used(&["RO", "access"], true, false);
pub(super) const ASKED_ABOUT: KeyUse = used(&["RO"], false, false);
pub(super) const CHANGED: KeyUse = used(&["RW", "access", "update"], true, true);
pub(super) const CHANGED_UNSEEN: KeyUse = used(&["RW", "update"], false, true);
pub(super) const EXTENDED: KeyUse = used(&["RW", "insert"], false, true);
pub(super) const OVERWRITTEN: KeyUse = used(&["OW", "update"], false, true);
pub(super) const MADE: KeyUse = used(&["OW", "insert"], false, true);
pub(super) const REMOVED: KeyUse = used(&["RM", "delete"], false, true);
pub(super) const TAKEN: KeyUse = used(&["RW", "access", "delete"], true, true);
pub(super) const SHRUNK: KeyUse = used(&["RW", "delete"], false, true);
pub(super) const CHANGED_AND_SHRUNK: KeyUse = used(&["RW", "update", "delete"], false, true);
pub(super) const MERGED_INTO: KeyUse = used(&["RW", "access", "insert"], true, true);
/// Redis stores what it has computed in the value, which needs no permission to write.
pub(super) const READ_AND_CACHED: KeyUse = used(&["RW", "access"], true, false);
/// Not a key, but clients route by it as if it were one.
pub(super) const SHARD_CHANNEL: KeyUse = used(&["not_key"], false, false);
/// It depends on the arguments: see [`Spec::key_use`].
pub(super) const VARIABLE: KeyUse = used(&["RW", "access", "update", "variable_flags"], true, true);
pub(super) const VARIABLY_REMOVED: KeyUse = used(&["RW", "delete", "variable_flags"], false, true);

impl Spec {
    /// What it does to its first key, and to the others if that differs.
    pub fn key_uses(&self) -> &'static [KeyUse] {
        match self.uses {
            [] if self.is(Flag::Write) => &[CHANGED],
            [] => &[READ],
            uses => uses,
        }
    }

    /// The same for one of its subcommands, if one is given.
    pub(super) fn key_uses_of(&self, subcommand: Option<&Subcommand>) -> &'static [KeyUse] {
        match subcommand {
            Some(row) if !row.uses.is_empty() => row.uses,
            _ => self.key_uses(),
        }
    }

    /// Whether the words at [`Spec::keys`] are shard channels.
    pub fn names_shard_channels(&self) -> bool {
        self.uses == [SHARD_CHANNEL]
    }

    /// Whether the reply can hold stored values. Redis does not count claiming entries of a stream as reading them.
    pub(super) fn returns_values(&self) -> bool {
        self.key_uses().iter().any(|key| key.reads) || matches!(self.name, "xclaim" | "xautoclaim")
    }

    /// What it does to the key at this position among a command's words.
    pub fn key_use(&self, words: &[Bytes], position: usize) -> &'static KeyUse {
        let options = words.get(2..).unwrap_or_default();
        let subcommand = words
            .get(1)
            .filter(|_| self.is_container())
            .and_then(|name| self.subcommand(name));
        let uses = self.key_uses_of(subcommand);
        let compares = |word: &Bytes| Comparison::named(word).is_some();
        match self.name {
            "delex" if options.iter().any(compares) => &SHRUNK,
            "delex" => &REMOVED,
            "bitfield" if only_gets(options) => &READ,
            "bitfield" => &CHANGED,
            "put" | "set" if options.iter().skip(1).any(|word| is(word, "get")) => &CHANGED,
            "put" | "set" if options.iter().skip(1).any(compares) => &CHANGED_UNSEEN,
            "put" | "set" => &OVERWRITTEN,
            _ if position == self.keys.first => &uses[0],
            _ => &uses[uses.len() - 1],
        }
    }
}

/// Whether the operations of a BITFIELD only read.
fn only_gets(mut operations: &[Bytes]) -> bool {
    loop {
        operations = match operations {
            [] => return true,
            [name, _, _, rest @ ..] if is(name, "get") => rest,
            [name, _, rest @ ..] if is(name, "overflow") => rest,
            _ => return false,
        };
    }
}

pub(super) const RANDOM: &[&str] = &["nondeterministic_output"];
pub(super) const UNORDERED: &[&str] = &["nondeterministic_output_order"];
const FROM_ALL_NODES: &[&str] = &[
    "nondeterministic_output",
    "request_policy:all_nodes",
    "response_policy:special",
];
pub(super) const FROM_ALL_SHARDS: &[&str] = &[
    "nondeterministic_output",
    "request_policy:all_shards",
    "response_policy:special",
];
const ON_ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
pub(super) const ON_ALL_SHARDS: &[&str] =
    &["request_policy:all_shards", "response_policy:all_succeeded"];
pub(super) const SUM_BY_KEY: &[&str] = &["request_policy:multi_shard", "response_policy:agg_sum"];

/// The tips for a subcommand, given as `client|list`: see [`Spec::tips`].
pub(super) fn tips(name: &str) -> &'static [&'static str] {
    match name {
        "client|info"
        | "client|list"
        | "cluster|getkeysinslot"
        | "cluster|info"
        | "cluster|links"
        | "cluster|myshardid"
        | "cluster|nodes"
        | "cluster|replicas"
        | "cluster|shards"
        | "cluster|slaves"
        | "cluster|slots"
        | "object|encoding"
        | "object|freq"
        | "object|idletime"
        | "object|refcount"
        | "xinfo|consumers" => RANDOM,
        "command|docs" | "command|info" | "command|list" | "function|list" | "module|list" => {
            UNORDERED
        }
        "latency|reset" => &["request_policy:all_nodes", "response_policy:agg_sum"],
        "acl|deluser" | "acl|save" | "acl|setuser" | "client|setinfo" | "client|setname"
        | "config|resetstat" | "config|rewrite" | "config|set" | "script|flush" | "script|load"
        | "slowlog|reset" => ON_ALL_NODES,
        "function|kill" | "script|kill" => {
            &["request_policy:all_shards", "response_policy:one_succeeded"]
        }
        "script|exists" => &[
            "request_policy:all_shards",
            "response_policy:agg_logical_and",
        ],
        "function|delete" | "function|flush" | "function|load" | "function|restore"
        | "memory|purge" => ON_ALL_SHARDS,
        "function|stats" | "memory|doctor" | "memory|malloc-stats" | "memory|stats" => {
            FROM_ALL_SHARDS
        }
        "latency|doctor" | "latency|histogram" | "latency|history" | "latency|latest" => {
            FROM_ALL_NODES
        }
        "slowlog|get" => &["request_policy:all_nodes", "nondeterministic_output"],
        "slowlog|len" => &[
            "request_policy:all_nodes",
            "response_policy:agg_sum",
            "nondeterministic_output",
        ],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::super::table::find;
    use super::super::testing::words;

    #[test]
    fn what_becomes_of_a_key_depends_on_the_whole_command() {
        for (line, position, names) in [
            ("SET k v", 1, &["OW", "update"][..]),
            ("SET k get", 1, &["OW", "update"]),
            ("SET k v GET", 1, &["RW", "access", "update"]),
            ("BITFIELD k GET u8 0", 1, &["RO", "access"]),
            ("BITFIELD k GET u8 0 OVERFLOW SAT", 1, &["RO", "access"]),
            (
                "BITFIELD k GET u8 0 SET u8 0 1",
                1,
                &["RW", "access", "update"],
            ),
            ("COPY a b", 1, &["RO", "access"]),
            ("COPY a b", 2, &["OW", "update"]),
            ("BITOP AND a b c", 2, &["OW", "update"]),
            ("BITOP AND a b c", 4, &["RO", "access"]),
            ("TTL k", 1, &["RO", "access"]),
            ("MEMORY USAGE k", 2, &["RO"]),
        ] {
            let words = words(line);
            let spec = find(&words[0]).unwrap();
            assert_eq!(spec.key_use(&words, position).names, names, "{line}");
        }
    }
}
