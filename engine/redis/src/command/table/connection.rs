//! Connection commands.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "auth", arity: -2, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "1.0.0", complexity: "O(N) for a user with N passwords", handler: ForSession(SessionCommand::Auth),
        arguments: "[username] password", summary: "Log in on this connection. If username is omitted, the user is `default`.", ..ROW },
    Spec { name: "client", arity: -2, group: Group::Connection, flags: &[], keys: NO_KEY, since: "2.4.0", complexity: "Varies by subcommand", handler: ForSession(SessionCommand::Client),
        arguments: "subcommand [argument ...]", summary: "Inspect and manage client connections.", ..ROW },
    Spec { name: "echo", arity: 2, group: Group::Connection, flags: &[Loading, Stale, Fast], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::Echo),
        arguments: "message", summary: "Return the message unchanged.", ..ROW },
    Spec { name: "hello", arity: -1, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "6.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::Hello),
        arguments: "[2 | 3 [AUTH username password] [SETNAME name]]", summary: "Select RESP2 or RESP3, optionally logging in and naming the connection. Returns information about the server.", ..ROW },
    Spec { name: "ping", arity: -1, group: Group::Connection, flags: &[Fast], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::Ping), tips: ON_ALL_SHARDS,
        arguments: "[message]", summary: "Return PONG, or the message if one is given.", ..ROW },
    Spec { name: "quit", arity: -1, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::Quit),
        arguments: "", summary: "Close the connection once the replies to earlier commands have been sent.", ..ROW },
    Spec { name: "reset", arity: 1, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "6.2.0", complexity: "O(1)", handler: ForSession(SessionCommand::Reset),
        arguments: "", summary: "Restore the connection to its initial state.", ..ROW },
    Spec { name: "select", arity: 2, group: Group::Connection, flags: &[Loading, Stale, Fast], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::Select),
        arguments: "index", summary: "Switch this connection to a database from 0 to 15. Unlike in Redis, this also works in a cluster.", ..ROW },
    Spec { name: "wait", arity: 3, group: Group::Connection, flags: &[Blocking], keys: NO_KEY, since: "3.0.0", complexity: "O(N) for N ranges", handler: ForSession(SessionCommand::Wait), tips: &["request_policy:all_shards", "response_policy:agg_min"],
        arguments: "replicas timeout", summary: "Return the number of other replicas guaranteed to hold this connection's acknowledged writes, which is the write quorum minus 1. Never blocks, even if that is fewer than requested. To require more replicas, use CONSISTENCY W before writing.", ..ROW },
    Spec { name: "waitaof", arity: 4, group: Group::Connection, flags: &[Blocking], keys: NO_KEY, since: "7.2.0", complexity: "O(N) for N nodes", handler: ForSession(SessionCommand::WaitAof), tips: &["request_policy:all_shards", "response_policy:agg_min"],
        arguments: "numlocal numreplicas timeout", summary: "Fsync the WAL of every node, under any appendfsync. Returns 1 if some replica is then guaranteed to have fsynced this connection's acknowledged writes, and the number of further replicas that are. Does not wait for more, even if that is fewer than requested.", ..ROW },
];
