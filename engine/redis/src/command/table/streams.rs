//! The commands on streams.

use super::prelude::*;
use crate::command::metadata::routing::UPDATE_DELETE;
use crate::command::parse::{args, elements};
use crate::command::streams::{
    add, claim, delete, groups, info, parse_subcommand, pending, range, read, trim,
};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "xack", arity: -4, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "5.0.0", access: &[UPDATE], semantics: 3, complexity: "O(M log N) for M IDs and a stream of N entries", handler: call!(pending::parse_xack, pending::xack),
        arguments: "key group id [id ...]", summary: "Acknowledge entries, removing them from a consumer group's pending list. Returns the number that were pending.", large_values: LargeValueMode::RemovesByName, ..ROW },
    Spec { name: "xackdel", arity: -6, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "8.2.0", access: &[UPDATE_DELETE], semantics: 4, complexity: "O(M log N) for M IDs and a stream of N entries, in each group with DELREF or ACKED", handler: call!(pending::parse_xack, delete::xackdel), event: Some(('t', "xdel")),
        arguments: "key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]", summary: "Acknowledge entries in a consumer group and delete them as XDELEX does. Returns for each ID 1 if it was deleted, 2 if ACKED kept it, or -1 if it was not pending.", ..ROW },
    Spec { name: "xadd", arity: -5, group: Group::Stream, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "5.0.0", access: &[UPDATE], tips: NONDETERMINISTIC, semantics: 3, complexity: "O(log N + M) for a stream of N entries, M of them trimmed", handler: call!(add::parse_xadd, add::xadd), event: Some(('t', "xadd")),
        arguments: "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]", summary: "Append an entry to a stream, optionally trimming it as XTRIM does. Returns the ID of the entry.", ..ROW },
    Spec { name: "xautoclaim", arity: -6, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "6.2.0", access: &[DELETE], tips: NONDETERMINISTIC, semantics: 3, complexity: "O(M log N) for a COUNT of M and a stream of N entries", handler: call!(claim::parse_xautoclaim, claim::xautoclaim),
        arguments: "key group consumer min-idle-time start [COUNT count] [JUSTID]", summary: "Scan a group's pending entries and transfer those idle for at least min-idle-time to a consumer. Returns the next cursor, the claimed entries, and the IDs of pending entries no longer in the stream.", ..ROW },
    Spec { name: "xclaim", arity: -6, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "5.0.0", access: &[UPDATE], tips: NONDETERMINISTIC, semantics: 3, complexity: "O(M log N) for M IDs and a stream of N entries", handler: call!(claim::parse_xclaim, claim::xclaim),
        arguments: "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]", summary: "Transfer the given pending entries to a consumer if they have been idle for at least min-idle-time. Returns the claimed entries.", ..ROW },
    Spec { name: "xdel", arity: -3, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "5.0.0", access: &[DELETE], semantics: 3, complexity: "O(M log N) for M IDs and a stream of N entries", handler: call!(elements::parse_key_elements, delete::xdel), event: Some(('t', "xdel")),
        arguments: "key id [id ...]", summary: "Delete stream entries by ID. Returns the number of entries deleted.", large_values: LargeValueMode::RemovesByName, ..ROW },
    Spec { name: "xdelex", arity: -5, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "8.2.0", access: &[DELETE], semantics: 4, complexity: "O(M log N) for M IDs and a stream of N entries, in each group with DELREF or ACKED", handler: call!(elements::parse_key_elements, delete::xdelex), event: Some(('t', "xdel")),
        arguments: "key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]", summary: "Delete stream entries by ID. DELREF also removes them from all pending lists; ACKED deletes only those that every group has read and acknowledged. Returns for each ID 1 if it was deleted, 2 if ACKED kept it, or -1 if it was not found.", ..ROW },
    Spec { name: "xgroup", arity: -2, group: Group::Stream, flags: &[], keys: SECOND_IS_KEY, since: "5.0.0", semantics: 3, complexity: "O(log N + M) for N groups or consumers and M pending entries removed", handler: call!(parse_subcommand, groups::xgroup),
        arguments: "subcommand [argument ...]", summary: "Manage the consumer groups of a stream and their consumers.", large_values: LargeValueMode::RemovesBySearch, ..ROW },
    Spec { name: "xinfo", arity: -2, group: Group::Stream, flags: &[], keys: SECOND_IS_KEY, since: "5.0.0", semantics: 3, complexity: "O(N) in the size of the reply", handler: call!(parse_subcommand, info::xinfo),
        arguments: "subcommand [argument ...]", summary: "Inspect a stream, its consumer groups or their consumers.", ..ROW },
    Spec { name: "xlen", arity: 2, group: Group::Stream, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "5.0.0", access: &[READ_METADATA], semantics: 3, complexity: "O(1)", handler: call!(args::key, range::xlen),
        arguments: "key", summary: "Count the entries of a stream.", ..ROW },
    Spec { name: "xpending", arity: -3, group: Group::Stream, flags: &[ReadOnly], keys: ONE_KEY, since: "5.0.0", tips: NONDETERMINISTIC, semantics: 3, complexity: "O(M log N) for N pending entries and M entries or consumers examined", handler: call!(pending::parse_xpending, pending::xpending),
        arguments: "key group [[IDLE min-idle-time] start end count [consumer]]", summary: "Summarize or list the entries that were delivered to a consumer group but not yet acknowledged.", ..ROW },
    Spec { name: "xrange", arity: -4, group: Group::Stream, flags: &[ReadOnly], keys: ONE_KEY, since: "5.0.0", semantics: 3, complexity: "O(log N + M) for M entries returned from a stream of N", handler: call!(range::parse_xrange, range::xrange),
        arguments: "key start end [COUNT count]", summary: "Return the stream entries between two IDs, oldest first.", large_values: LargeValueMode::LongReply, ..ROW },
    Spec { name: "xread", arity: -4, group: Group::Stream, flags: &[ReadOnly, Blocking], keys: NO_KEY, movable: Some(MovableKeys::Streams(1)), since: "5.0.0", semantics: 3, complexity: "O(log N + M) for M entries returned from a stream of N", handler: call!(read::parse_xread, read::xread),
        arguments: "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]", summary: "Return the entries after the given ID in each stream; `$` stands for the stream's last ID, and `+` reads its last entry. BLOCK waits for new entries.", large_values: LargeValueMode::LongReply, ..ROW },
    Spec { name: "xreadgroup", arity: -7, group: Group::Stream, flags: &[Write, Blocking], keys: NO_KEY, movable: Some(MovableKeys::Streams(4)), since: "5.0.0", access: &[READ], semantics: 3, complexity: "O(M log N) for M entries returned from a stream of N", handler: call!(read::parse_xreadgroup, read::xreadgroup),
        arguments: "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]", summary: "Read entries as a consumer in a group. The ID `>` reads entries not yet delivered to the group; any other ID reads the consumer's own pending entries. With `>`, CLAIM first takes over entries that have been pending for at least min-idle-time. BLOCK waits for new entries.", ..ROW },
    Spec { name: "xrevrange", arity: -4, group: Group::Stream, flags: &[ReadOnly], keys: ONE_KEY, since: "5.0.0", semantics: 3, complexity: "O(log N + M) for M entries returned from a stream of N", handler: call!(range::parse_xrange, range::xrange),
        arguments: "key end start [COUNT count]", summary: "Return the stream entries between two IDs, newest first.", large_values: LargeValueMode::LongReply, ..ROW },
    Spec { name: "xsetid", arity: -3, group: Group::Stream, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "5.0.0", access: &[UPDATE], semantics: 3, complexity: "O(log N) for a stream of N entries", handler: call!(add::parse_xsetid, add::xsetid), event: Some(('t', "xsetid")),
        arguments: "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]", summary: "Set the last ID of a stream and, optionally, its count of added entries and its highest deleted ID.", ..ROW },
    Spec { name: "xtrim", arity: -4, group: Group::Stream, flags: &[Write], keys: ONE_KEY, since: "5.0.0", access: &[DELETE], tips: NONDETERMINISTIC, semantics: 3, complexity: "O(log N) for a stream of N entries; with DELREF or ACKED, also O(M) for M entries examined", handler: call!(trim::parse_xtrim, trim::xtrim), event: Some(('t', "xtrim")),
        arguments: "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]", summary: "Remove the oldest entries of a stream, by length or by ID. With `~`, entries are removed in blocks of up to 100 entries or 4 kB. DELREF and ACKED work as in XDELEX. Returns the number removed.", large_values: LargeValueMode::RemovesBySearch, ..ROW },
];

/// The stream subcommands, sorted by command and name.
#[rustfmt::skip]
pub(in crate::command) const SUBCOMMANDS: &[Subcommand] = &[
    row("xgroup", "create", &[Write, DenyOom], -5, "key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]", "Create a consumer group that starts reading after the given ID.").with_access(&[INSERT]),
    row("xgroup", "createconsumer", &[Write, DenyOom], 5, "key group consumer", "Add a consumer to a group. Returns 1 if it was added, or 0 if it already exists.").with_access(&[INSERT]),
    row("xgroup", "delconsumer", &[Write], 5, "key group consumer", "Remove a consumer and its pending entries from a group. Returns the number of pending entries removed.").with_access(&[DELETE]),
    row("xgroup", "destroy", &[Write], 4, "key group", "Delete a consumer group. Returns 1 if it existed, otherwise 0.").with_access(&[DELETE]),
    row("xgroup", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("xgroup", "setid", &[Write], -5, "key group <id | $> [ENTRIESREAD entries-read]", "Make a consumer group continue reading after the given ID.").with_access(&[UPDATE]),
    row("xinfo", "consumers", &[ReadOnly], 4, "key group", "List the consumers of a group, with their pending counts and idle times."),
    row("xinfo", "groups", &[ReadOnly], 3, "key", "Describe each consumer group, including its last delivered ID and lag."),
    row("xinfo", "help", &[Loading, Stale], 2, "", "List the subcommands."),
    row("xinfo", "stream", &[ReadOnly], -3, "key [FULL [COUNT count]]", "Return a stream's counters and its first and last entries. FULL lists entries, groups and consumers. The two radix-tree fields are estimates."),
];
