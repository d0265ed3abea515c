//! The subcommands, as a continuation of the table of commands. It drives checks of arity, HELP, the COMMAND replies
//! and docs/reference/commands.md; a subcommand that has no row does not exist.

use bytes::Bytes;

use super::args::is;
use super::spec::accepts;
use super::table::{Flag, Spec, concat, find, streams, total_len};
use super::{KeyUse, Reply};
use Flag::{
    Admin, AllowBusy, DenyOom, InConnection, Loading, Messages, NoScript, ReadOnly, Stale, Write,
};

/// Bytes of an unknown word that are quoted.
const SHOWN: usize = 128;

/// Everything that is known of a subcommand before it runs.
#[derive(Clone, Copy, Debug)]
pub struct Subcommand {
    /// The command it belongs to, in lower case.
    pub of: &'static str,
    /// Its own name, in lower case.
    pub name: &'static str,
    /// The flags that apply to every use of it.
    pub flags: &'static [Flag],
    /// The number of words, both names included; negative for a minimum.
    pub arity: i32,
    /// The words after both names.
    pub arguments: &'static str,
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// What it does to its key; empty if its command's row says it.
    pub uses: &'static [KeyUse],
}

pub(super) const fn row(
    of: &'static str,
    name: &'static str,
    flags: &'static [Flag],
    arity: i32,
    arguments: &'static str,
    summary: &'static str,
) -> Subcommand {
    Subcommand {
        of,
        name,
        flags,
        arity,
        arguments,
        summary,
        uses: &[],
    }
}

/// All subcommands, by command and name.
pub static SUBCOMMANDS: &[Subcommand] = &concat::<_, { total_len(PARTS) }>(PARTS);

const PARTS: &[&[Subcommand]] = &[GENERAL, streams::SUBCOMMANDS];

#[rustfmt::skip]
const GENERAL: &[Subcommand] = &[
    row("acl", "cat", &[NoScript, Loading, Stale], -2, "[category]", "Answers the categories of commands, or the commands of one."),
    row("acl", "deluser", &[Admin, NoScript, Loading, Stale], -3, "username [username ...]", "Removes users, and ends their connections."),
    row("acl", "dryrun", &[Admin, NoScript, Loading, Stale], -4, "username command [argument ...]", "Answers whether a user might run a command, without running it."),
    row("acl", "genpass", &[NoScript, Loading, Stale], -2, "[bits]", "Answers a random password."),
    row("acl", "getuser", &[Admin, NoScript, Loading, Stale], 3, "username", "Answers a user's rules."),
    row("acl", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("acl", "list", &[Admin, NoScript, Loading, Stale], 2, "", "Answers all users and their rules, as the file of users has them."),
    row("acl", "load", &[Admin, NoScript, Loading, Stale], 2, "", "Replaces all users by those in the file of users."),
    row("acl", "log", &[Admin, NoScript, Loading, Stale], -2, "[count | RESET]", "Answers what was refused on this node, the newest first."),
    row("acl", "save", &[Admin, NoScript, Loading, Stale], 2, "", "Writes all users to the file of users."),
    row("acl", "setuser", &[Admin, NoScript, Loading, Stale], -3, "username [rule ...]", "Makes or changes a user."),
    row("acl", "users", &[Admin, NoScript, Loading, Stale], 2, "", "Answers the names of the users."),
    row("acl", "whoami", &[NoScript, Loading, Stale], 2, "", "Answers the connection's user."),
    row("client", "caching", &[NoScript, Loading, Stale], 3, "YES | NO", "Says whether the keys that the next command reads are tracked, in the modes OPTIN and OPTOUT."),
    row("client", "getname", &[NoScript, Loading, Stale], 2, "", "Answers the connection's name."),
    row("client", "getredir", &[NoScript, Loading, Stale], 2, "", "Answers the connection that hears of changes in this one's place; 0 for none, -1 without tracking."),
    row("client", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("client", "id", &[NoScript, Loading, Stale], 2, "", "Answers the connection's number."),
    row("client", "info", &[NoScript, Loading, Stale], 2, "", "Answers what is known of the connection."),
    row("client", "kill", &[Admin, NoScript, Loading, Stale], -3, "address:port | [ID id] [TYPE NORMAL | MASTER | REPLICA | PUBSUB] [USER username] [ADDR address:port] [LADDR address:port] [SKIPME YES | NO]", "Ends connections."),
    row("client", "list", &[Admin, NoScript, Loading, Stale], -2, "[TYPE NORMAL | MASTER | REPLICA | PUBSUB] [ID id [id ...]]", "Answers what is known of the connections to this node, a line each."),
    row("client", "no-evict", &[Admin, NoScript, Loading, Stale], 3, "ON | OFF", "Accepted: connections are never ended to make room."),
    row("client", "no-touch", &[NoScript, Loading, Stale], 3, "ON | OFF", "Accepted: reads change no order of eviction that could be seen."),
    row("client", "pause", &[Admin, NoScript, Loading, Stale], -3, "timeout [WRITE | ALL]", "Lets commands wait, or those that write, for so many milliseconds at most."),
    row("client", "reply", &[NoScript, Loading, Stale], 3, "ON | OFF | SKIP", "Leaves out replies, or only the next one."),
    row("client", "setinfo", &[NoScript, Loading, Stale], 4, "LIB-NAME name | LIB-VER version", "Tells the client's library."),
    row("client", "setname", &[NoScript, Loading, Stale], 3, "name", "Names the connection."),
    row("client", "tracking", &[NoScript, Loading, Stale], -3, "ON | OFF [REDIRECT id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]", "Tells the connection when keys change that it has read, or all of a prefix. With NOLOOP, too, it hears of its own changes."),
    row("client", "trackinginfo", &[NoScript, Loading, Stale], 2, "", "Answers how the connection's keys are tracked."),
    row("client", "unblock", &[Admin, NoScript, Loading, Stale], -3, "id [TIMEOUT | ERROR]", "Ends the wait of a blocked connection, as a timeout or with an error. Answers 1 or 0."),
    row("client", "unpause", &[Admin, NoScript, Loading, Stale], 2, "", "Ends CLIENT PAUSE."),
    row("cluster", "countkeysinslot", &[Stale], 3, "slot", "Answers how many keys of a slot this node leads. Walks through all keys here."),
    row("cluster", "getkeysinslot", &[Stale], 4, "slot count", "Answers keys of a slot that this node leads. Walks through all keys here."),
    row("cluster", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("cluster", "info", &[Stale], 2, "", "Answers the cluster's state. It is always ok: a slot without a leader is waited for."),
    row("cluster", "keyslot", &[Stale], 3, "key", "Answers the slot of a key."),
    row("cluster", "links", &[Stale], 2, "", "Answers the connections to other nodes."),
    row("cluster", "myid", &[Stale], 2, "", "Answers the id of this node, as SLOTS and NODES have it."),
    row("cluster", "nodes", &[Stale], 2, "", "Answers the nodes and the slots they lead, a line each."),
    row("cluster", "replicas", &[Admin, Stale], 3, "node", "Answers an empty list: masters alone are announced. RING RANGES tells the copies."),
    row("cluster", "shards", &[Stale], 2, "", "Answers the nodes and the slots they lead, as a list."),
    row("cluster", "slaves", &[Admin, Stale], 3, "node", "Answers as REPLICAS does."),
    row("cluster", "slots", &[Stale], 2, "", "Answers which node leads which slots. All slots are covered, always."),
    row("command", "count", &[Loading, Stale, InConnection], 2, "", "Answers the number of commands."),
    row("command", "docs", &[Loading, Stale, InConnection], -2, "[name ...]", "Answers what commands do, for people."),
    row("command", "getkeys", &[Loading, Stale, InConnection], -4, "command [argument ...]", "Answers the keys that a whole command names."),
    row("command", "getkeysandflags", &[Loading, Stale, InConnection], -4, "command [argument ...]", "Answers the keys that a whole command names, and what it does to each."),
    row("command", "help", &[Loading, Stale, InConnection], 2, "", "Lists the subcommands."),
    row("command", "info", &[Loading, Stale, InConnection], -2, "[name ...]", "Answers arity, flags and keys of commands, for programs."),
    row("command", "list", &[Loading, Stale, InConnection], -2, "[FILTERBY MODULE name | ACLCAT category | PATTERN pattern]", "Answers the names of the commands and subcommands."),
    row("config", "get", &[Admin, NoScript, Loading, Stale], -3, "pattern [pattern ...]", "Answers the settings whose names match."),
    row("config", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("config", "resetstat", &[Admin, NoScript, Loading, Stale], 2, "", "Sets the figures of INFO back to zero."),
    row("config", "rewrite", &[Admin, NoScript, Loading, Stale], 2, "", "Writes what CONFIG SET has changed to the file that the server was started with."),
    row("config", "set", &[Admin, NoScript, Loading, Stale], -4, "name value [name value ...]", "Changes settings, all of them or none, until the server ends or CONFIG REWRITE."),
    row("debug", "collection-limits", &[Admin, NoScript, Loading, Stale], 4, "packed-bytes node-bytes", "Sets the largest size of a packed collection and the size of a large one's nodes, for later writes."),
    row("debug", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("debug", "log", &[Admin, NoScript, Loading, Stale], 3, "message", "Writes a message to the log."),
    row("debug", "set-active-expire", &[Admin, NoScript, Loading, Stale], 3, "0 | 1", "Says whether keys whose time has come are removed by themselves; nobody sees them either way."),
    row("debug", "sleep", &[Admin, NoScript, Loading, Stale], 3, "seconds", "Answers after so long. Other clients are not kept waiting."),
    row("function", "delete", &[Write, NoScript], 3, "library", "Removes a library and its functions."),
    row("function", "dump", &[NoScript], 2, "", "Answers all libraries in the form that FUNCTION RESTORE takes."),
    row("function", "flush", &[Write, NoScript], -2, "[ASYNC | SYNC]", "Removes all libraries."),
    row("function", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("function", "kill", &[NoScript, AllowBusy], 2, "", "Ends the functions that run on this node. They write nothing."),
    row("function", "list", &[NoScript], -2, "[LIBRARYNAME pattern] [WITHCODE]", "Answers the libraries and their functions."),
    row("function", "load", &[Write, DenyOom, NoScript], -3, "[REPLACE] code", "Adds a library. Answers its name."),
    row("function", "restore", &[Write, DenyOom, NoScript], -3, "serialized-value [FLUSH | APPEND | REPLACE]", "Loads the libraries that FUNCTION DUMP answered."),
    row("function", "stats", &[NoScript, AllowBusy], 2, "", "Answers the running function, and the numbers of libraries and functions."),
    row("latency", "doctor", &[Admin, NoScript, Loading, Stale], 2, "", "Says in words what was slow."),
    row("latency", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("latency", "histogram", &[Admin, NoScript, Loading, Stale], -2, "[command ...]", "Answers how often commands were run, and how many of these took no longer than 1, 2, 4, ... microseconds."),
    row("latency", "history", &[Admin, NoScript, Loading, Stale], 3, "event", "Answers when the event took long, and how long, in milliseconds."),
    row("latency", "latest", &[Admin, NoScript, Loading, Stale], 2, "", "Answers for each event when it last took long, and how long then and at most."),
    row("latency", "reset", &[Admin, NoScript, Loading, Stale], -2, "[event ...]", "Forgets."),
    row("memory", "doctor", &[], 2, "", "Says in words whether memory is well used."),
    row("memory", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("memory", "malloc-stats", &[], 2, "", "Answers that the allocator keeps no figures."),
    row("memory", "purge", &[], 2, "", "Accepted: memory that is free is given back by itself."),
    row("memory", "stats", &[], 2, "", "Answers what takes memory."),
    row("memory", "usage", &[ReadOnly], -3, "key [SAMPLES count]", "Answers about how many bytes a key and its value take."),
    row("object", "bytes", &[ReadOnly], 3, "key", "Answers how many bytes the value has, with all nodes of a collection. Not in Redis."),
    row("object", "encoding", &[ReadOnly], 3, "key", "Answers how Redis would hold the value, by its default thresholds."),
    row("object", "freq", &[ReadOnly], 3, "key", "Refused: how often a key is used is not kept."),
    row("object", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("object", "idletime", &[ReadOnly], 3, "key", "Refused: when a key was used is not kept."),
    row("object", "refcount", &[ReadOnly], 3, "key", "Answers how often Redis would share the value."),
    row("pubsub", "channels", &[Messages, Loading, Stale], -2, "[pattern]", "Answers the channels with subscribers."),
    row("pubsub", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("pubsub", "numpat", &[Messages, Loading, Stale], 2, "", "Answers how many patterns are subscribed to."),
    row("pubsub", "numsub", &[Messages, Loading, Stale], -2, "[channel ...]", "Answers how many subscribers channels have."),
    row("pubsub", "shardchannels", &[Messages, Loading, Stale], -2, "[pattern]", "Answers the shard channels with subscribers."),
    row("pubsub", "shardnumsub", &[Messages, Loading, Stale], -2, "[channel ...]", "Answers how many subscribers shard channels have."),
    row("ring", "backup", &[Admin, NoScript, Loading, Stale], -3, "PIN | OPEN range [PINNED] | RDB | NEXT | CLOSE", "Reads a range at one index, part by part, for `trilith backup`: each connection one range at a time. PIN holds all ranges of a lone node at one moment."),
    row("ring", "drain", &[Admin, NoScript, Loading, Stale], 3, "node", "Lets a node give up all that it holds, so that it can leave."),
    row("ring", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("ring", "moving", &[Admin, NoScript, Loading, Stale], -3, "PAUSE | RESUME | RATE bytes-per-second at-once", "Says whether and how fast copies are moved."),
    row("ring", "quorum", &[Admin, NoScript, Loading, Stale], 5, "n w r", "Sets N, W and R of all ranges."),
    row("ring", "ranges", &[Admin, NoScript, Loading, Stale], 2, "", "Answers the copies of ranges that are on this node, as JSON."),
    row("ring", "recover", &[Admin, NoScript, Loading, Stale], -3, "range [ANEW]", "Lets the copy on this node lead a range whose others are lost for good. What they alone had is lost. ANEW begins a range here of which no node has a copy any more: it has no keys; the list of members is the newest that this node knows."),
    row("ring", "remove", &[Admin, NoScript, Loading, Stale], 3, "node", "Takes a node off the map for good: one that was drained, or is lost. What it held is made anew."),
    row("ring", "status", &[Admin, NoScript, Loading, Stale], 2, "", "Answers members, quorums and the progress of moving, as JSON."),
    row("ring", "transfer", &[Admin, NoScript, Loading, Stale], -3, "range [node]", "Hands a range that this node leads over to another of its copies."),
    row("script", "debug", &[NoScript], 3, "YES | SYNC | NO", "Accepts NO only: there is no debugger."),
    row("script", "exists", &[NoScript], -3, "sha1 [sha1 ...]", "Answers 1 for each script that is cached, or 0."),
    row("script", "flush", &[NoScript], -2, "[ASYNC | SYNC]", "Empties the cache."),
    row("script", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("script", "kill", &[NoScript, AllowBusy], 2, "", "Ends the scripts that run on this node. They write nothing."),
    row("script", "load", &[NoScript, Stale], 3, "script", "Caches a script without running it. Answers its SHA-1 digest."),
    row("slowlog", "get", &[Admin, Loading, Stale], -2, "[count]", "Answers entries, the newest first; 10, or as many as wanted, or all for -1."),
    row("slowlog", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("slowlog", "len", &[Admin, Loading, Stale], 2, "", "Answers how many entries there are."),
    row("slowlog", "reset", &[Admin, Loading, Stale], 2, "", "Removes them."),
];

/// The row of the subcommand in `words`, the command's own name first. The error is the reply to send.
///
/// # Errors
///
/// There is no such subcommand, or it takes another number of words.
pub fn subcommand(words: &[Bytes]) -> Result<&'static Subcommand, Reply> {
    let Some(spec) = words.first().and_then(|name| find(name)) else {
        return Err(Reply::SYNTAX);
    };
    let Some(name) = words.get(1) else {
        return Err(Reply::wrong_arity(spec.name));
    };
    let Some(row) = spec.subcommand(name) else {
        let shown = String::from_utf8_lossy(&name[..name.len().min(SHOWN)]);
        let command = spec.name.to_uppercase();
        return Err(Reply::Error(
            format!("ERR unknown subcommand '{shown}'. Try {command} HELP.").into(),
        ));
    };
    if !accepts(row.arity, words.len()) {
        return Err(Reply::wrong_arity(&row.full_name()));
    }
    Ok(row)
}

impl Subcommand {
    /// The row with its own use of the key.
    pub(super) const fn using(self, uses: &'static [KeyUse]) -> Self {
        Self { uses, ..self }
    }

    /// Both names as Redis joins them: `cluster|slots`.
    pub fn full_name(&self) -> String {
        format!("{}|{}", self.of, self.name)
    }

    /// Both names and the arguments, as they are typed.
    pub fn usage(&self) -> String {
        let names = format!("{} {}", self.of, self.name).to_uppercase();
        format!("{names} {}", self.arguments).trim_end().to_owned()
    }

    /// The reply to the HELP of its command.
    pub fn help(&self) -> Reply {
        let title = format!("{} subcommands:", self.of.to_uppercase());
        let rows = SUBCOMMANDS
            .iter()
            .filter(|row| row.of == self.of)
            .flat_map(|row| [row.usage(), format!("    {}", row.summary)]);
        let lines = std::iter::once(title).chain(rows);
        Reply::Array(lines.map(|line| Reply::Simple(line.into())).collect())
    }
}

impl Spec {
    /// Its subcommand of this name, in any case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Subcommand> {
        self.subcommands().find(|row| is(name, row.name))
    }

    /// Its subcommands, if it has any.
    pub fn subcommands(&self) -> impl Iterator<Item = &'static Subcommand> {
        let of = self.name;
        SUBCOMMANDS.iter().filter(move |row| row.of == of)
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::words;
    use super::*;

    fn ask(line: &str) -> Result<&'static str, Reply> {
        subcommand(&words(line)).map(|row| row.name)
    }

    #[test]
    fn rows_are_in_order_and_belong_to_commands() {
        let names: Vec<_> = SUBCOMMANDS.iter().map(|row| (row.of, row.name)).collect();
        assert!(names.is_sorted_by(|a, b| a < b));
        assert!(
            SUBCOMMANDS
                .iter()
                .all(|row| find(row.of.as_bytes()).is_some())
        );
    }

    #[test]
    fn subcommands_are_found_in_any_case_and_their_words_counted() {
        assert_eq!(ask("CLUSTER Slots"), Ok("slots"));
        assert_eq!(
            ask("CLUSTER KEYSLOT"),
            Err(Reply::wrong_arity("cluster|keyslot"))
        );
        assert_eq!(ask("CLUSTER"), Err(Reply::wrong_arity("cluster")));
        assert_eq!(
            ask("RING nope"),
            Err(Reply::error(
                "ERR unknown subcommand 'nope'. Try RING HELP."
            ))
        );
    }

    #[test]
    fn help_lists_every_subcommand() {
        let Reply::Array(lines) = subcommand(&words("RING HELP")).unwrap().help() else {
            panic!("not a list");
        };
        assert!(lines.contains(&Reply::Simple("RING QUORUM n w r".into())));
        assert_eq!(lines.len() % 2, 1);
    }
}
