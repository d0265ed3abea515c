//! The subcommand table, which extends the command table. It drives arity checks, HELP, the COMMAND replies and
//! docs/reference/commands.md; a subcommand that has no row does not exist.

use bytes::Bytes;

use super::spec::accepts;
use crate::command::parse::args::is_keyword;
use crate::command::table::{Flag, Spec, concat, find, streams, total_len};
use crate::command::{KeyAccess, Reply};
use Flag::{
    Admin, AllowBusy, DenyOom, InConnection, Loading, NoScript, PubSub, ReadOnly, Stale, Write,
};

/// An error quotes at most this much of an unknown subcommand's name.
const MAX_QUOTED_BYTES: usize = 128;

/// A subcommand's static metadata: one row of the subcommand table.
#[derive(Clone, Copy, Debug)]
pub struct Subcommand {
    /// The parent command's name, in lower case.
    pub parent: &'static str,
    /// The subcommand's name, in lower case.
    pub name: &'static str,
    /// The flags that apply to every invocation.
    pub flags: &'static [Flag],
    /// The number of arguments, including both names; negative for a minimum.
    pub arity: i32,
    /// The syntax of the arguments after both names.
    pub arguments: &'static str,
    /// A one-sentence description.
    pub summary: &'static str,
    /// The subcommand's access to its key; empty if the parent's row specifies it.
    pub access: &'static [KeyAccess],
}

pub(crate) const fn row(
    parent: &'static str,
    name: &'static str,
    flags: &'static [Flag],
    arity: i32,
    arguments: &'static str,
    summary: &'static str,
) -> Subcommand {
    // These are the only commands with a HELP that the simulated cluster supports.
    let has_docs = cfg!(feature = "command-docs")
        || matches!(parent.as_bytes(), b"object" | b"xgroup" | b"xinfo");
    let (arguments, summary) = if has_docs {
        (arguments, summary)
    } else {
        ("", "")
    };
    Subcommand {
        parent,
        name,
        flags,
        arity,
        arguments,
        summary,
        access: &[],
    }
}

/// All subcommands, by command and name.
pub static SUBCOMMANDS: &[Subcommand] = &concat::<_, { total_len(PARTS) }>(PARTS);

const PARTS: &[&[Subcommand]] = &[GENERAL, streams::SUBCOMMANDS];

#[rustfmt::skip]
const GENERAL: &[Subcommand] = &[
    row("acl", "cat", &[NoScript, Loading, Stale], -2, "[category]", "List the command categories, or the commands in one category."),
    row("acl", "deluser", &[Admin, NoScript, Loading, Stale], -3, "username [username ...]", "Delete users and close their connections."),
    row("acl", "dryrun", &[Admin, NoScript, Loading, Stale], -4, "username command [argument ...]", "Check whether a user is allowed to run a command, without running it."),
    row("acl", "genpass", &[NoScript, Loading, Stale], -2, "[bits]", "Generate a random password, of 256 bits by default."),
    row("acl", "getuser", &[Admin, NoScript, Loading, Stale], 3, "username", "Return the rules of a user."),
    row("acl", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("acl", "list", &[Admin, NoScript, Loading, Stale], 2, "", "List all users and their rules, in ACL file format."),
    row("acl", "load", &[Admin, NoScript, Loading, Stale], 2, "", "Replace all users with those in the ACL file. The default user is kept if the file does not define it."),
    row("acl", "log", &[Admin, NoScript, Loading, Stale], -2, "[count | RESET]", "List recent access denials on this node, newest first. RESET clears the log."),
    row("acl", "save", &[Admin, NoScript, Loading, Stale], 2, "", "Write all users to the ACL file."),
    row("acl", "setuser", &[Admin, NoScript, Loading, Stale], -3, "username [rule ...]", "Create a user, or apply rules to an existing one."),
    row("acl", "users", &[Admin, NoScript, Loading, Stale], 2, "", "List all usernames."),
    row("acl", "whoami", &[NoScript, Loading, Stale], 2, "", "Return the username of this connection."),
    row("client", "caching", &[NoScript, Loading, Stale], 3, "YES | NO", "Choose whether to track the keys that the next command reads, in OPTIN or OPTOUT mode."),
    row("client", "getname", &[NoScript, Loading, Stale], 2, "", "Return the name of this connection."),
    row("client", "getredir", &[NoScript, Loading, Stale], 2, "", "Return the ID of the connection that receives this connection's invalidation messages: 0 if they are not redirected, -1 if tracking is off."),
    row("client", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("client", "id", &[NoScript, Loading, Stale], 2, "", "Return the ID of this connection."),
    row("client", "info", &[NoScript, Loading, Stale], 2, "", "Describe this connection, in the format of CLIENT LIST."),
    row("client", "kill", &[Admin, NoScript, Loading, Stale], -3, "address:port | [ID id] [TYPE NORMAL | MASTER | REPLICA | PUBSUB] [USER username] [ADDR address:port] [LADDR address:port] [SKIPME YES | NO] [MAXAGE seconds]", "Close the connections that match an address or the given filters."),
    row("client", "list", &[Admin, NoScript, Loading, Stale], -2, "[TYPE NORMAL | MASTER | REPLICA | PUBSUB] [ID id [id ...]]", "List the connections to this node, one per line."),
    row("client", "no-evict", &[Admin, NoScript, Loading, Stale], 3, "ON | OFF", "Exempt this connection from the maxmemory-clients limit."),
    row("client", "no-touch", &[NoScript, Loading, Stale], 3, "ON | OFF", "Accepted for compatibility; has no effect. Trilith does not track access times."),
    row("client", "pause", &[Admin, NoScript, Loading, Stale], -3, "timeout [WRITE | ALL]", "Suspend all client commands, or only writes, for up to timeout milliseconds."),
    row("client", "reply", &[NoScript, Loading, Stale], 3, "ON | OFF | SKIP", "Turn replies on or off for this connection, or skip the next reply."),
    row("client", "setinfo", &[NoScript, Loading, Stale], 4, "LIB-NAME name | LIB-VER version", "Record the name or version of the client library."),
    row("client", "setname", &[NoScript, Loading, Stale], 3, "name", "Assign a name to this connection."),
    row("client", "tracking", &[NoScript, Loading, Stale], -3, "ON | OFF [REDIRECT id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]", "Turn invalidation messages on or off for the keys that this connection reads, or with BCAST for key prefixes. With NOLOOP, a connection is not notified of its own writes."),
    row("client", "trackinginfo", &[NoScript, Loading, Stale], 2, "", "Return the tracking settings of this connection."),
    row("client", "unblock", &[Admin, NoScript, Loading, Stale], -3, "id [TIMEOUT | ERROR]", "Wake a blocked connection with a timeout or an error. Returns 1 if it was blocked, otherwise 0."),
    row("client", "unpause", &[Admin, NoScript, Loading, Stale], 2, "", "End a CLIENT PAUSE early."),
    row("cluster", "countkeysinslot", &[Stale], 3, "slot", "Count the keys in a slot that this node leads. Scans all keys on the node."),
    row("cluster", "getkeysinslot", &[Stale], 4, "slot count", "List up to count keys in a slot that this node leads. Scans all keys on the node."),
    row("cluster", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("cluster", "info", &[Loading, Stale], 2, "", "Return the cluster status. The state is always ok, because commands for a slot without a leader wait for an election."),
    row("cluster", "keyslot", &[Loading, Stale], 3, "key", "Return the slot that a key hashes to."),
    row("cluster", "links", &[Loading, Stale], 2, "", "List this node's cluster bus connections."),
    row("cluster", "myid", &[Loading, Stale], 2, "", "Return this node's ID, as shown by CLUSTER SLOTS and CLUSTER NODES."),
    row("cluster", "myshardid", &[Loading, Stale], 2, "", "Return this node's shard ID. Each node is announced as its own shard, so this equals its node ID."),
    row("cluster", "nodes", &[Loading, Stale], 2, "", "List the nodes and the slots that each leads, as one line of text per node."),
    row("cluster", "replicas", &[Admin, Loading, Stale], 3, "node", "Return an empty list: every node is announced as a Redis master. Use RING RANGES to see replicas."),
    row("cluster", "shards", &[Loading, Stale], 2, "", "List the nodes and the slots that each leads, as a structured reply."),
    row("cluster", "slaves", &[Admin, Loading, Stale], 3, "node", "Older name of CLUSTER REPLICAS."),
    row("cluster", "slots", &[Loading, Stale], 2, "", "List the slot intervals and the leader of each. The reply always covers every slot."),
    row("command", "count", &[Loading, Stale, InConnection], 2, "", "Return the number of supported commands."),
    row("command", "docs", &[Loading, Stale, InConnection], -2, "[name ...]", "Return the summary, complexity and arguments of the given commands, or of all commands."),
    row("command", "getkeys", &[Loading, Stale, InConnection], -3, "command [argument ...]", "List the keys that a command would access with the given arguments."),
    row("command", "getkeysandflags", &[Loading, Stale, InConnection], -3, "command [argument ...]", "Same as COMMAND GETKEYS, with the access flags of each key."),
    row("command", "help", &[Loading, Stale, InConnection], 2, "", "List the subcommands."),
    row("command", "info", &[Loading, Stale, InConnection], -2, "[name ...]", "Return the arity, flags and key positions of the given commands, or of all commands."),
    row("command", "list", &[Loading, Stale, InConnection], -2, "[FILTERBY MODULE name | ACLCAT category | PATTERN pattern]", "List the names of commands and subcommands, optionally filtered."),
    row("config", "get", &[Admin, NoScript, Loading, Stale], -3, "pattern [pattern ...]", "Return the settings whose names match the given glob patterns."),
    row("config", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("config", "resetstat", &[Admin, NoScript, Loading, Stale], 2, "", "Reset the counters reported by INFO."),
    row("config", "rewrite", &[Admin, NoScript, Loading, Stale], 2, "", "Save the changes made with CONFIG SET to this node's configuration file."),
    row("config", "set", &[Admin, NoScript, Loading, Stale], -4, "name value [name value ...]", "Change one or more settings atomically. Changes are lost on restart unless saved with CONFIG REWRITE."),
    row("debug", "collection-limits", &[Admin, NoScript, Loading, Stale], 4, "packed-bytes chunk-bytes", "Set the maximum size of a packed collection and the chunk size of a large collection, for subsequent writes."),
    row("debug", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("debug", "log", &[Admin, NoScript, Loading, Stale], 3, "message", "Write a message to the server log."),
    row("debug", "set-active-expire", &[Admin, NoScript, Loading, Stale], 3, "0 | 1", "Turn background deletion of expired keys off (0) or on (1). Expired keys are invisible to clients either way."),
    row("debug", "sleep", &[Admin, NoScript, Loading, Stale], 3, "seconds", "Reply after the given number of seconds. Other clients are not blocked."),
    row("function", "delete", &[Write, NoScript], 3, "library", "Delete a library and its functions."),
    row("function", "dump", &[NoScript], 2, "", "Serialize all libraries for FUNCTION RESTORE."),
    row("function", "flush", &[Write, NoScript], -2, "[ASYNC | SYNC]", "Delete all libraries."),
    row("function", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("function", "kill", &[NoScript, AllowBusy], 2, "", "Abort running functions. Their writes are discarded."),
    row("function", "list", &[NoScript], -2, "[LIBRARYNAME pattern] [WITHCODE]", "List the libraries and their functions."),
    row("function", "load", &[Write, DenyOom, NoScript], -3, "[REPLACE] code", "Load a library from Lua source. Returns the name of the library."),
    row("function", "restore", &[Write, DenyOom, NoScript], -3, "serialized-value [FLUSH | APPEND | REPLACE]", "Load libraries from a FUNCTION DUMP payload."),
    row("function", "stats", &[NoScript, AllowBusy], 2, "", "Return the running function, if any, and the number of libraries and functions."),
    row("latency", "doctor", &[Admin, NoScript, Loading, Stale], 2, "", "Describe the recorded latency spikes in plain text."),
    row("latency", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("latency", "histogram", &[Admin, NoScript, Loading, Stale], -2, "[command ...]", "Return each command's call count and cumulative latency histogram, in buckets of 1, 2, 4, ... microseconds."),
    row("latency", "history", &[Admin, NoScript, Loading, Stale], 3, "event", "List the spikes recorded for an event, each with its time and its latency in milliseconds."),
    row("latency", "latest", &[Admin, NoScript, Loading, Stale], 2, "", "Return the time and latency of each event's most recent spike, and its maximum latency."),
    row("latency", "reset", &[Admin, NoScript, Loading, Stale], -2, "[event ...]", "Clear the spikes recorded for the given events, or for all events."),
    row("memory", "doctor", &[], 2, "", "Report in plain text whether the memory budget is large enough for the workload."),
    row("memory", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("memory", "malloc-stats", &[], 2, "", "Accepted for compatibility; allocator statistics are not available."),
    row("memory", "purge", &[], 2, "", "Accepted for compatibility; has no effect. Free memory is released automatically."),
    row("memory", "stats", &[], 2, "", "Return a breakdown of this node's memory usage."),
    row("memory", "usage", &[ReadOnly], -3, "key [SAMPLES count]", "Estimate the size of a key and its value in bytes. SAMPLES is ignored."),
    row("module", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("module", "list", &[Admin, NoScript], 2, "", "Return an empty list: Trilith has no modules."),
    row("object", "bytes", &[ReadOnly], 3, "key", "Return the size of a value in bytes, including all nodes of a collection. Trilith only."),
    row("object", "encoding", &[ReadOnly], 3, "key", "Return the encoding that Redis would use for the value with its default thresholds."),
    row("object", "freq", &[ReadOnly], 3, "key", "Not supported: Trilith does not track access frequency."),
    row("object", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("object", "idletime", &[ReadOnly], 3, "key", "Not supported: Trilith does not track access times."),
    row("object", "refcount", &[ReadOnly], 3, "key", "Return the reference count that Redis would report for the value."),
    row("pubsub", "channels", &[PubSub, Loading, Stale], -2, "[pattern]", "List the channels that have subscribers."),
    row("pubsub", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("pubsub", "numpat", &[PubSub, Loading, Stale], 2, "", "Count the patterns that have subscribers."),
    row("pubsub", "numsub", &[PubSub, Loading, Stale], -2, "[channel ...]", "Count the subscribers of each given channel."),
    row("pubsub", "shardchannels", &[PubSub, Loading, Stale], -2, "[pattern]", "List the shard channels that have subscribers."),
    row("pubsub", "shardnumsub", &[PubSub, Loading, Stale], -2, "[channel ...]", "Count the subscribers of each given shard channel."),
    row("ring", "backup", &[Admin, NoScript, Loading, Stale], -3, "PIN | OPEN range [PINNED | KEPT] | RDB | NEXT | SPLIT | SEEK boundary | CLOSE | RESTORED node", "Read a consistent snapshot of a range in chunks; used by `trilith backup`. A connection reads one range at a time. On a single node, PIN takes one point-in-time snapshot of all ranges. SPLIT, KEPT and SEEK divide a large range into files, and resume after one of them. RESTORED lets a restored cluster continue the continuous backup of its source."),
    row("ring", "drain", &[Admin, NoScript, Loading, Stale], 3, "node", "Move all replicas off a node so that it can be removed."),
    row("ring", "fence", &[Admin, NoScript, Loading, Stale], -2, "[ON | OFF]", "Make every node reject writes and scripts, until OFF or its restart. Without an argument, return 1 if all nodes do."),
    row("ring", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("ring", "moving", &[Admin, NoScript, Loading, Stale], -3, "PAUSE | RESUME | RATE bytes-per-second at-once", "Pause or resume rebalancing, or limit its rate and the number of ranges that each node moves at once."),
    row("ring", "quorum", &[Admin, NoScript, Loading, Stale], 5, "n w r", "Set the replication factor (n), write quorum (w) and read quorum (r) of all ranges."),
    row("ring", "ranges", &[Admin, NoScript, Loading, Stale], 2, "", "Return the status of the replicas on this node, as JSON."),
    row("ring", "reads", &[Admin, NoScript, Loading, Stale], 3, "QUORUM | LEASE", "Choose whether a quorum confirms the leader for each strong read, or the leader relies on a lease."),
    row("ring", "recover", &[Admin, NoScript, Loading, Stale], -3, "range [ANEW]", "Force this node's replica to lead a range whose other replicas are permanently lost. Writes that only those replicas held are lost. If no replica survives, ANEW recreates the range empty on this node; for the meta range, it uses the newest member list that this node knows."),
    row("ring", "remove", &[Admin, NoScript, Loading, Stale], 3, "node", "Permanently remove a drained or failed node from the cluster. Any replicas that it still held are rebuilt on other nodes."),
    row("ring", "replace-after", &[Admin, NoScript, Loading, Stale], 3, "seconds", "Rebuild the replicas of a member that has been unreachable for this long on the other members; 0 turns this off."),
    row("ring", "status", &[Admin, NoScript, Loading, Stale], 2, "", "Return the members and their conditions, the quorums and the rebalancing progress of the cluster, as JSON."),
    row("ring", "transfer", &[Admin, NoScript, Loading, Stale], -3, "range [node]", "Transfer leadership of a range from this node to another replica, optionally on the given node."),
    row("script", "debug", &[NoScript], 3, "YES | SYNC | NO", "Only NO is accepted: Trilith has no Lua debugger."),
    row("script", "exists", &[NoScript], -3, "sha1 [sha1 ...]", "Return 1 for each digest that is in the script cache, otherwise 0."),
    row("script", "flush", &[NoScript], -2, "[ASYNC | SYNC]", "Clear the script cache."),
    row("script", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("script", "kill", &[NoScript, AllowBusy], 2, "", "Abort running scripts. Their writes are discarded."),
    row("script", "load", &[NoScript, Stale], 3, "script", "Add a script to the cache without running it. Returns its SHA-1 digest."),
    row("sentinel", "ckquorum", &[NoScript, Loading, Stale, InConnection], 3, "name", "Check that enough voters are reachable and have a working disk to elect a leader, and say whether that would still hold if the leader failed."),
    row("sentinel", "failover", &[Admin, NoScript, Loading, Stale], 3, "name", "Make another voter the preferred leader, and reply once it leads."),
    row("sentinel", "get-master-addr-by-name", &[NoScript, Loading, Stale, InConnection], 3, "name", "Return the host and port of the leader, or null if this node knows none."),
    row("sentinel", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("sentinel", "master", &[NoScript, Loading, Stale, InConnection], 3, "name", "Describe the leader."),
    row("sentinel", "masters", &[NoScript, Loading, Stale, InConnection], 2, "", "Same as SENTINEL MASTER, as a list of one."),
    row("sentinel", "myid", &[NoScript, Loading, Stale, InConnection], 2, "", "Return this node's ID."),
    row("sentinel", "replicas", &[NoScript, Loading, Stale, InConnection], 3, "name", "Return an empty list: every node accepts writes, so none is announced as a Redis replica."),
    row("sentinel", "sentinels", &[NoScript, Loading, Stale, InConnection], 3, "name", "Describe the other nodes that have a Sentinel port."),
    row("sentinel", "slaves", &[NoScript, Loading, Stale, InConnection], 3, "name", "Older name of SENTINEL REPLICAS."),
    row("slowlog", "get", &[Admin, Loading, Stale], -2, "[count]", "Return up to count entries, newest first. The default is 10; -1 returns all entries."),
    row("slowlog", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("slowlog", "len", &[Admin, Loading, Stale], 2, "", "Count the entries in the slow log."),
    row("slowlog", "reset", &[Admin, Loading, Stale], 2, "", "Clear the slow log."),
];

/// Looks up the subcommand in `args`, which begin with the parent command's name.
///
/// # Errors
///
/// The error reply, if the subcommand is unknown or the number of arguments is wrong.
pub fn subcommand(args: &[Bytes]) -> Result<&'static Subcommand, Reply> {
    let Some(spec) = args.first().and_then(|name| find(name)) else {
        return Err(Reply::SYNTAX);
    };
    let Some(name) = args.get(1) else {
        return Err(Reply::wrong_arity(spec.name));
    };
    let Some(row) = spec.subcommand(name) else {
        let quoted = String::from_utf8_lossy(&name[..name.len().min(MAX_QUOTED_BYTES)]);
        let command = spec.name.to_ascii_uppercase();
        let text = format!("ERR unknown subcommand '{quoted}'. Try {command} HELP.");
        return Err(Reply::Error(text.into()));
    };
    if !accepts(row.arity, args.len()) {
        return Err(Reply::wrong_arity(&row.full_name()));
    }
    Ok(row)
}

impl Subcommand {
    /// Returns the row with its own key access.
    pub(crate) const fn with_access(self, access: &'static [KeyAccess]) -> Self {
        Self { access, ..self }
    }

    /// The full name in Redis's notation, such as `cluster|slots`.
    pub fn full_name(&self) -> String {
        format!("{}|{}", self.parent, self.name)
    }

    /// The usage line: both names and the argument syntax.
    pub fn usage(&self) -> String {
        let names = format!("{} {}", self.parent, self.name).to_ascii_uppercase();
        format!("{names} {}", self.arguments).trim_end().to_owned()
    }

    /// The reply to the parent command's HELP.
    pub fn help(&self) -> Reply {
        let title = format!("{} subcommands:", self.parent.to_ascii_uppercase());
        let rows = SUBCOMMANDS
            .iter()
            .filter(|row| row.parent == self.parent)
            .flat_map(|row| [row.usage(), format!("    {}", row.summary)]);
        let lines = std::iter::once(title).chain(rows);
        Reply::Array(lines.map(|line| Reply::Simple(line.into())).collect())
    }
}

impl Spec {
    /// Looks up a subcommand by name, ignoring case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Subcommand> {
        self.subcommands().find(|row| is_keyword(name, row.name))
    }

    /// The command's subcommands, if it has any.
    pub fn subcommands(&self) -> impl Iterator<Item = &'static Subcommand> {
        let parent = self.name;
        SUBCOMMANDS.iter().filter(move |row| row.parent == parent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::split_args;

    fn lookup(line: &str) -> Result<&'static str, Reply> {
        subcommand(&split_args(line)).map(|row| row.name)
    }

    #[test]
    fn rows_are_in_order_and_belong_to_commands() {
        assert!(SUBCOMMANDS.is_sorted_by(|a, b| (a.parent, a.name) < (b.parent, b.name)));
        for row in SUBCOMMANDS {
            assert!(find(row.parent.as_bytes()).is_some(), "{}", row.parent);
        }
    }

    #[test]
    fn lookup_ignores_case_and_checks_arity() {
        assert_eq!(lookup("CLUSTER Slots"), Ok("slots"));
        let wrong_arity = |name| Err(Reply::wrong_arity(name));
        assert_eq!(lookup("CLUSTER KEYSLOT"), wrong_arity("cluster|keyslot"));
        assert_eq!(lookup("CLUSTER"), wrong_arity("cluster"));
        let unknown = Reply::error("ERR unknown subcommand 'nope'. Try RING HELP.");
        assert_eq!(lookup("RING nope"), Err(unknown));
    }

    #[test]
    fn help_lists_every_subcommand() {
        let Reply::Array(lines) = subcommand(&split_args("RING HELP")).unwrap().help() else {
            panic!("not a list");
        };
        assert!(lines.contains(&Reply::Simple("RING QUORUM n w r".into())));
        assert_eq!(lines.len() % 2, 1);
    }
}
