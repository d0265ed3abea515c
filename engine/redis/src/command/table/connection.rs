//! The commands about the connection.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "auth", arity: -2, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "1.0.0", complexity: "O(N), N the number of the user's passwords", handler: ForSession(Session::Auth),
        arguments: "[username] password", summary: "Authenticates the connection. Without a name: the user default.", ..ROW },
    Spec { name: "client", arity: -2, group: Group::Connection, flags: &[], keys: NO_KEY, since: "2.4.0", complexity: "O(1)", handler: ForSession(Session::Client),
        arguments: "subcommand [argument ...]", summary: "Tells the server about the client, or the client about its connection.", ..ROW },
    Spec { name: "echo", arity: 2, group: Group::Connection, flags: &[Loading, Stale, Fast], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(Session::Echo),
        arguments: "message", summary: "Answers the message.", ..ROW },
    Spec { name: "hello", arity: -1, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "6.0.0", complexity: "O(1)", handler: ForSession(Session::Hello),
        arguments: "[2 | 3 [AUTH username password] [SETNAME name]]", summary: "Chooses the protocol and answers what the server is.", ..ROW },
    Spec { name: "ping", arity: -1, group: Group::Connection, flags: &[Fast], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(Session::Ping), tips: ON_ALL_SHARDS,
        arguments: "[message]", summary: "Answers PONG, or the message.", ..ROW },
    Spec { name: "quit", arity: -1, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(Session::Quit),
        arguments: "", summary: "Ends the connection, after the replies of what was sent before.", ..ROW },
    Spec { name: "reset", arity: 1, group: Group::Connection, flags: &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], keys: NO_KEY, since: "6.2.0", complexity: "O(1)", handler: ForSession(Session::Reset),
        arguments: "", summary: "Makes the connection as it was when it began.", ..ROW },
    Spec { name: "select", arity: 2, group: Group::Connection, flags: &[Loading, Stale, Fast], keys: NO_KEY, since: "1.0.0", complexity: "O(1)", handler: ForSession(Session::Select),
        arguments: "index", summary: "Chooses the connection's database, from 0 to 15, in a cluster too.", ..ROW },
    Spec { name: "wait", arity: 3, group: Group::Connection, flags: &[NoScript], keys: NO_KEY, since: "3.0.0", complexity: "O(N), N the number of ranges", handler: ForSession(Session::Wait), tips: &["request_policy:all_shards", "response_policy:agg_min"],
        arguments: "copies timeout", summary: "Answers on how many other copies this connection's acknowledged writes are for certain: W - 1. It does so at once, whatever was asked for, as nothing more can be learned by waiting: ask before the write, with CONSISTENCY W.", ..ROW },
];
