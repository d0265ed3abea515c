//! The commands that run and manage Lua scripts and functions.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "eval", arity: -3, group: Group::Scripting, flags: &[NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(Movable::Counted(2)), since: "2.6.0", uses: &[CHANGED], semantics: 3, complexity: "that of the script", handler: ForSession(Session::Eval),
        arguments: "script numkeys [key ...] [argument ...]", summary: "Runs a Lua script atomically.", ..ROW },
    Spec { name: "eval_ro", arity: -3, group: Group::Scripting, flags: &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(Movable::Counted(2)), since: "7.0.0", semantics: 3, complexity: "that of the script", handler: ForSession(Session::Eval),
        arguments: "script numkeys [key ...] [argument ...]", summary: "As EVAL, but writes are refused.", ..ROW },
    Spec { name: "evalsha", arity: -3, group: Group::Scripting, flags: &[NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(Movable::Counted(2)), since: "2.6.0", uses: &[CHANGED], semantics: 3, complexity: "that of the script", handler: ForSession(Session::Eval),
        arguments: "sha1 numkeys [key ...] [argument ...]", summary: "Runs a script that this node has cached, by its SHA-1 digest.", ..ROW },
    Spec { name: "evalsha_ro", arity: -3, group: Group::Scripting, flags: &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(Movable::Counted(2)), since: "7.0.0", semantics: 3, complexity: "that of the script", handler: ForSession(Session::Eval),
        arguments: "sha1 numkeys [key ...] [argument ...]", summary: "As EVALSHA, but writes are refused.", ..ROW },
    Spec { name: "fcall", arity: -3, group: Group::Scripting, flags: &[NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(Movable::Counted(2)), since: "7.0.0", uses: &[CHANGED], semantics: 3, complexity: "that of the function", handler: ForSession(Session::Eval),
        arguments: "function numkeys [key ...] [argument ...]", summary: "Runs a function of a loaded library atomically.", ..ROW },
    Spec { name: "fcall_ro", arity: -3, group: Group::Scripting, flags: &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(Movable::Counted(2)), since: "7.0.0", semantics: 3, complexity: "that of the function", handler: ForSession(Session::Eval),
        arguments: "function numkeys [key ...] [argument ...]", summary: "As FCALL, but writes are refused.", ..ROW },
    Spec { name: "function", arity: -2, group: Group::Scripting, flags: &[], keys: NO_KEY, since: "7.0.0", complexity: "that of the subcommand", handler: ForSession(Session::Function),
        arguments: "subcommand [argument ...]", summary: "Manages libraries of Lua functions, which are durable and the same on every node.", ..ROW },
    Spec { name: "script", arity: -2, group: Group::Scripting, flags: &[], keys: NO_KEY, since: "2.6.0", complexity: "that of the subcommand", handler: ForSession(Session::Script),
        arguments: "subcommand [argument ...]", summary: "Manages this node's cache of scripts.", ..ROW },
];
