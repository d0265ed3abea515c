//! The commands on streams.

use super::prelude::*;
use crate::command::streams::{add, claim, groups, info, pending, range, read, read_subcall, trim};
use crate::command::{args, elements};

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "xack", arity: -4, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "5.0.0", uses: &[CHANGED_UNSEEN], semantics: 3, complexity: "O(M log N), N the number of entries, M of IDs", handler: call!(pending::read_xack, pending::xack),
        arguments: "key group id [id ...]", summary: "Removes entries from a group's pending ones. Answers how many were pending.", ..ROW },
    Spec { name: "xadd", arity: -5, group: Group::Stream, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "5.0.0", uses: &[CHANGED_UNSEEN], tips: RANDOM, semantics: 3, complexity: "O(log N + M), N the number of entries, M of those trimmed", handler: call!(add::read_xadd, add::xadd), event: Some(('t', "xadd")),
        arguments: "key [NOMKSTREAM] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]", summary: "Appends an entry, and trims the stream as XTRIM does. Answers the entry's ID.", ..ROW },
    Spec { name: "xautoclaim", arity: -6, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "6.2.0", uses: &[SHRUNK], tips: RANDOM, semantics: 3, complexity: "O(M log N), N the number of entries, M the count", handler: call!(claim::read_xautoclaim, claim::xautoclaim),
        arguments: "key group consumer min-idle-time start [COUNT count] [JUSTID]", summary: "Gives idle pending entries to a consumer. Answers a cursor, those entries, and the IDs of pending entries that were deleted.", ..ROW },
    Spec { name: "xclaim", arity: -6, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "5.0.0", uses: &[CHANGED_UNSEEN], tips: RANDOM, semantics: 3, complexity: "O(M log N), N the number of entries, M of IDs", handler: call!(claim::read_xclaim, claim::xclaim),
        arguments: "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]", summary: "Gives these pending entries to a consumer if they have been idle for long enough, and answers them.", ..ROW },
    Spec { name: "xdel", arity: -3, group: Group::Stream, flags: &[Write, Fast], keys: ONE_KEY, since: "5.0.0", uses: &[SHRUNK], semantics: 3, complexity: "O(M log N), N the number of entries, M of IDs", handler: call!(elements::read_many, trim::xdel), event: Some(('t', "xdel")),
        arguments: "key id [id ...]", summary: "Removes entries. Answers how many there were.", ..ROW },
    Spec { name: "xgroup", arity: -2, group: Group::Stream, flags: &[], keys: SECOND_IS_KEY, since: "5.0.0", semantics: 3, complexity: "O(log N + M), N the number of groups or consumers, M of pending entries removed", handler: call!(read_subcall, groups::xgroup),
        arguments: "subcommand [argument ...]", summary: "Creates, moves and removes consumer groups and their consumers.", ..ROW },
    Spec { name: "xinfo", arity: -2, group: Group::Stream, flags: &[], keys: SECOND_IS_KEY, since: "5.0.0", semantics: 3, complexity: "O(N), N the length of the answer", handler: call!(read_subcall, info::xinfo),
        arguments: "subcommand [argument ...]", summary: "Describes a stream, its groups or their consumers.", ..ROW },
    Spec { name: "xlen", arity: 2, group: Group::Stream, flags: &[ReadOnly, Fast], keys: ONE_KEY, since: "5.0.0", uses: &[ASKED_ABOUT], semantics: 3, complexity: "O(1)", handler: call!(args::key, range::xlen),
        arguments: "key", summary: "Answers the number of entries.", ..ROW },
    Spec { name: "xpending", arity: -3, group: Group::Stream, flags: &[ReadOnly], keys: ONE_KEY, since: "5.0.0", tips: RANDOM, semantics: 3, complexity: "O(M log N), N the number of pending entries, M of those examined or of consumers", handler: call!(pending::read_xpending, pending::xpending),
        arguments: "key group [[IDLE min-idle-time] start end count [consumer]]", summary: "Summarises or lists the entries that a group has delivered and that are not acknowledged.", ..ROW },
    Spec { name: "xrange", arity: -4, group: Group::Stream, flags: &[ReadOnly], keys: ONE_KEY, since: "5.0.0", semantics: 3, complexity: "O(log N + M), N the number of entries, M of those answered", handler: call!(range::read_xrange, range::xrange),
        arguments: "key start end [COUNT count]", summary: "Answers the entries between two IDs.", ..ROW },
    Spec { name: "xread", arity: -4, group: Group::Stream, flags: &[ReadOnly, Blocking], keys: NO_KEY, movable: Some(Movable::Streams(1)), since: "5.0.0", semantics: 3, complexity: "O(log N + M), N the number of entries, M of those answered", handler: call!(read::read_xread, read::xread),
        arguments: "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]", summary: "Answers the entries after an ID of each stream. With BLOCK it waits for some; $ is a stream's last ID.", ..ROW },
    Spec { name: "xreadgroup", arity: -7, group: Group::Stream, flags: &[Write, Blocking], keys: NO_KEY, movable: Some(Movable::Streams(4)), since: "5.0.0", uses: &[READ], semantics: 3, complexity: "O(M log N), N the number of entries, M of those answered", handler: call!(read::read_xreadgroup, read::xreadgroup),
        arguments: "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]", summary: "Delivers entries to a consumer: for > those that are new to its group, else its own pending ones. With BLOCK it waits for new ones.", ..ROW },
    Spec { name: "xrevrange", arity: -4, group: Group::Stream, flags: &[ReadOnly], keys: ONE_KEY, since: "5.0.0", semantics: 3, complexity: "O(log N + M), N the number of entries, M of those answered", handler: call!(range::read_xrange, range::xrange),
        arguments: "key end start [COUNT count]", summary: "Answers the entries between two IDs, the newest first.", ..ROW },
    Spec { name: "xsetid", arity: -3, group: Group::Stream, flags: &[Write, DenyOom, Fast], keys: ONE_KEY, since: "5.0.0", uses: &[CHANGED_UNSEEN], semantics: 3, complexity: "O(log N), N the number of entries", handler: call!(add::read_xsetid, add::xsetid), event: Some(('t', "xsetid")),
        arguments: "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]", summary: "Sets a stream's last ID and its counters.", ..ROW },
    Spec { name: "xtrim", arity: -4, group: Group::Stream, flags: &[Write], keys: ONE_KEY, since: "5.0.0", uses: &[SHRUNK], tips: RANDOM, semantics: 3, complexity: "O(log N + M), N the number of entries, M of those removed", handler: call!(trim::read_xtrim, trim::xtrim), event: Some(('t', "xtrim")),
        arguments: "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count]", summary: "Removes the oldest entries, with ~ a hundred at a time. Answers how many.", ..ROW },
];

/// In order of command and name.
#[rustfmt::skip]
pub(in crate::command) const SUBCOMMANDS: &[Subcommand] = &[
    row("xgroup", "create", &[Write, DenyOom], -5, "key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]", "Creates a group that reads the entries after an ID.").using(&[EXTENDED]),
    row("xgroup", "createconsumer", &[Write, DenyOom], 5, "key group consumer", "Creates a consumer. Answers whether it is new.").using(&[EXTENDED]),
    row("xgroup", "delconsumer", &[Write], 5, "key group consumer", "Removes a consumer with its pending entries. Answers how many it had.").using(&[SHRUNK]),
    row("xgroup", "destroy", &[Write], 4, "key group", "Removes a group. Answers whether there was one.").using(&[SHRUNK]),
    row("xgroup", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("xgroup", "setid", &[Write], -5, "key group <id | $> [ENTRIESREAD entries-read]", "Sets the ID after which a group reads.").using(&[CHANGED_UNSEEN]),
    row("xinfo", "consumers", &[ReadOnly], 4, "key group", "Answers a group's consumers, with their counts of pending entries and their idle times."),
    row("xinfo", "groups", &[ReadOnly], 3, "key", "Answers the groups, with their positions and their lag."),
    row("xinfo", "help", &[Loading, Stale], 2, "", "Lists the subcommands."),
    row("xinfo", "stream", &[ReadOnly], -3, "key [FULL [COUNT count]]", "Answers the counters and both ends; with FULL entries, groups and consumers. The two radix-tree fields are estimates."),
];
