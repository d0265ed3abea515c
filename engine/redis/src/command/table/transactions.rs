//! The commands about transactions.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "discard", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: NO_KEY, since: "2.0.0", complexity: "O(N), N the number of commands", handler: ForSession(Session::Discard),
        arguments: "", summary: "Forgets the commands since MULTI, and what was watched.", ..ROW },
    Spec { name: "exec", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, SkipSlowlog], keys: NO_KEY, since: "1.2.0", complexity: "that of the commands", handler: ForSession(Session::Exec),
        arguments: "", summary: "Runs the commands since MULTI, all of them together, and answers what each answers. Answers nothing, and does nothing, if a key that was watched has changed.", ..ROW },
    Spec { name: "multi", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: NO_KEY, since: "1.2.0", complexity: "O(1)", handler: ForSession(Session::Multi),
        arguments: "", summary: "Begins to gather commands for EXEC.", ..ROW },
    Spec { name: "unwatch", arity: 1, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: NO_KEY, since: "2.2.0", complexity: "O(1)", handler: ForSession(Session::Unwatch),
        arguments: "", summary: "Forgets what was watched.", ..ROW },
    Spec { name: "watch", arity: -2, group: Group::Transactions, flags: &[NoScript, Loading, Stale, Fast, AllowBusy], keys: ALL_KEYS, since: "2.2.0", complexity: "O(N), N the length of the values", handler: ForSession(Session::Watch), uses: &[ASKED_ABOUT],
        arguments: "key [key ...]", summary: "Lets the next EXEC do nothing if one of the keys has changed by then.", ..ROW },
];
