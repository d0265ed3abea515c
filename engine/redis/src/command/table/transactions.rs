//! Transaction commands.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "discard", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: NO_KEY, since: "2.0.0", complexity: "O(N) for N queued commands", handler: ForSession(SessionCommand::Discard),
        arguments: "", summary: "Abandon the transaction: drop the queued commands and unwatch all keys.", ..ROW },
    Spec { name: "exec", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, SkipSlowlog], keys: NO_KEY, since: "1.2.0", complexity: "Depends on the queued commands", handler: ForSession(SessionCommand::Exec),
        arguments: "", summary: "Run the queued commands atomically and return their replies. If a watched key has changed, runs nothing and returns nil.", ..ROW },
    Spec { name: "multi", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: NO_KEY, since: "1.2.0", complexity: "O(1)", handler: ForSession(SessionCommand::Multi),
        arguments: "", summary: "Begin a transaction. Subsequent commands are queued until EXEC or DISCARD.", ..ROW },
    Spec { name: "unwatch", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: NO_KEY, since: "2.2.0", complexity: "O(1)", handler: ForSession(SessionCommand::Unwatch),
        arguments: "", summary: "Stop watching all keys on this connection.", ..ROW },
    Spec { name: "watch", arity: -2, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: ALL_KEYS, since: "2.2.0", complexity: "O(N) in the total size of the values", handler: ForSession(SessionCommand::Watch), access: &[READ_METADATA],
        arguments: "key [key ...]", summary: "Make the next EXEC abort if any of the given keys changes before it runs.", ..ROW },
];
