//! Command metadata for clients and ACLs: how a command accesses each of its keys, and how a cluster client routes the
//! command and combines the replies.

use bytes::Bytes;

use super::subcommands::Subcommand;
use crate::command::parse::args::is_keyword;
use crate::command::strings::compare::Comparison;
use crate::command::table::{Flag, Spec};

/// How a command accesses a key.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyAccess {
    /// Redis's key specification flags, such as `RW` and `update`.
    pub flags: &'static [&'static str],
    /// The value is returned, copied or used in some way.
    pub reads: bool,
    /// The value or its deadline is changed, or the key is created or removed.
    pub writes: bool,
}

const fn key_access(flags: &'static [&'static str], reads: bool, writes: bool) -> KeyAccess {
    KeyAccess {
        flags,
        reads,
        writes,
    }
}

pub(crate) const READ: KeyAccess = key_access(&["RO", "access"], true, false);
pub(crate) const READ_METADATA: KeyAccess = key_access(&["RO"], false, false);
pub(crate) const READ_UPDATE: KeyAccess = key_access(&["RW", "access", "update"], true, true);
pub(crate) const UPDATE: KeyAccess = key_access(&["RW", "update"], false, true);
pub(crate) const INSERT: KeyAccess = key_access(&["RW", "insert"], false, true);
pub(crate) const OVERWRITE: KeyAccess = key_access(&["OW", "update"], false, true);
pub(crate) const CREATE: KeyAccess = key_access(&["OW", "insert"], false, true);
pub(crate) const DELETE_KEY: KeyAccess = key_access(&["RM", "delete"], false, true);
pub(crate) const READ_DELETE: KeyAccess = key_access(&["RW", "access", "delete"], true, true);
pub(crate) const DELETE: KeyAccess = key_access(&["RW", "delete"], false, true);
pub(crate) const UPDATE_DELETE: KeyAccess = key_access(&["RW", "update", "delete"], false, true);
pub(crate) const READ_INSERT: KeyAccess = key_access(&["RW", "access", "insert"], true, true);
/// Redis caches the computed result in the value, which needs no write permission.
pub(crate) const READ_AND_CACHE: KeyAccess = key_access(&["RW", "access"], true, false);
/// A shard channel is not a key, but clients route by it as they do by a key.
pub(crate) const SHARD_CHANNEL: KeyAccess = key_access(&["not_key"], false, false);
/// The access depends on the arguments: see [`Spec::key_access`].
pub(crate) const VARIABLE: KeyAccess =
    key_access(&["RW", "access", "update", "variable_flags"], true, true);
pub(crate) const VARIABLE_DELETE: KeyAccess =
    key_access(&["RW", "delete", "variable_flags"], false, true);

impl Spec {
    /// The command's access to its first key, followed by the access to its other keys if that differs.
    pub fn key_accesses(&self) -> &'static [KeyAccess] {
        match self.access {
            [] if self.has_flag(Flag::Write) => &[READ_UPDATE],
            [] => &[READ],
            accesses => accesses,
        }
    }

    /// Like [`Self::key_accesses`], but for `subcommand` if one is given.
    pub(crate) fn key_accesses_of(&self, subcommand: Option<&Subcommand>) -> &'static [KeyAccess] {
        match subcommand {
            Some(row) if !row.access.is_empty() => row.access,
            _ => self.key_accesses(),
        }
    }

    /// Whether the arguments at [`Spec::keys`] are shard channels.
    pub fn names_shard_channels(&self) -> bool {
        self.access == [SHARD_CHANNEL]
    }

    /// Whether the reply can contain stored values. Redis does not count claiming stream entries as reading them.
    pub(crate) fn returns_values(&self) -> bool {
        self.key_accesses().iter().any(|key| key.reads)
            || matches!(self.name, "xclaim" | "xautoclaim")
    }

    /// The command's access to the key at `position` in `args`.
    pub fn key_access(&self, args: &[Bytes], position: usize) -> &'static KeyAccess {
        let options = args.get(2..).unwrap_or_default();
        let subcommand = args
            .get(1)
            .filter(|_| self.is_container())
            .and_then(|name| self.subcommand(name));
        let accesses = self.key_accesses_of(subcommand);
        let is_comparison = |arg: &Bytes| Comparison::from_name(arg).is_some();
        let mut after_value = options.iter().skip(1);
        match self.name {
            "delex" if options.iter().any(is_comparison) => &DELETE,
            "delex" => &DELETE_KEY,
            "bitfield" if is_read_only_bitfield(options) => &READ,
            "bitfield" => &READ_UPDATE,
            "put" | "set" if after_value.clone().any(|arg| is_keyword(arg, "get")) => &READ_UPDATE,
            "put" | "set" if after_value.any(is_comparison) => &UPDATE,
            "put" | "set" => &OVERWRITE,
            _ if position == self.keys.first => &accesses[0],
            _ => &accesses[accesses.len() - 1],
        }
    }
}

/// Whether a BITFIELD has only GET and OVERFLOW operations.
fn is_read_only_bitfield(mut operations: &[Bytes]) -> bool {
    loop {
        operations = match operations {
            [] => return true,
            [name, _, _, rest @ ..] if is_keyword(name, "get") => rest,
            [name, _, rest @ ..] if is_keyword(name, "overflow") => rest,
            _ => return false,
        };
    }
}

pub(crate) const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];
pub(crate) const UNORDERED: &[&str] = &["nondeterministic_output_order"];
const FROM_ALL_NODES: &[&str] = &[
    "nondeterministic_output",
    "request_policy:all_nodes",
    "response_policy:special",
];
pub(crate) const FROM_ALL_SHARDS: &[&str] = &[
    "nondeterministic_output",
    "request_policy:all_shards",
    "response_policy:special",
];
const ON_ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
pub(crate) const ON_ALL_SHARDS: &[&str] =
    &["request_policy:all_shards", "response_policy:all_succeeded"];
pub(crate) const MULTI_SHARD_SUM: &[&str] =
    &["request_policy:multi_shard", "response_policy:agg_sum"];

/// The tips for a subcommand, given as `client|list`: see [`Spec::tips`].
pub(crate) fn tips(name: &str) -> &'static [&'static str] {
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
        | "xinfo|consumers" => NONDETERMINISTIC,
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
    use crate::command::table::find;
    use crate::command::testing::split_args;

    #[test]
    fn key_access_depends_on_the_arguments() {
        for (line, position, flags) in [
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
            let args = split_args(line);
            let spec = find(&args[0]).unwrap();
            assert_eq!(spec.key_access(&args, position).flags, flags, "{line}");
        }
    }
}
