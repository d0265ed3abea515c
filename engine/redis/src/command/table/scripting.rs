//! The commands that run and manage Lua scripts and functions.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "eval", arity: -3, group: Group::Scripting, flags: &[NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(MovableKeys::Counted(2)), since: "2.6.0", access: &[READ_UPDATE], semantics: 3, complexity: "Depends on the script", handler: ForSession(SessionCommand::Eval),
        arguments: "script numkeys [key ...] [argument ...]", summary: "Run a Lua script atomically.", ..ROW },
    Spec { name: "eval_ro", arity: -3, group: Group::Scripting, flags: &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(MovableKeys::Counted(2)), since: "7.0.0", semantics: 3, complexity: "Depends on the script", handler: ForSession(SessionCommand::Eval),
        arguments: "script numkeys [key ...] [argument ...]", summary: "Same as EVAL, but write commands are rejected.", ..ROW },
    Spec { name: "evalsha", arity: -3, group: Group::Scripting, flags: &[NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(MovableKeys::Counted(2)), since: "2.6.0", access: &[READ_UPDATE], semantics: 3, complexity: "Depends on the script", handler: ForSession(SessionCommand::Eval),
        arguments: "sha1 numkeys [key ...] [argument ...]", summary: "Run a script from the script cache, identified by its SHA-1 digest.", ..ROW },
    Spec { name: "evalsha_ro", arity: -3, group: Group::Scripting, flags: &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(MovableKeys::Counted(2)), since: "7.0.0", semantics: 3, complexity: "Depends on the script", handler: ForSession(SessionCommand::Eval),
        arguments: "sha1 numkeys [key ...] [argument ...]", summary: "Same as EVALSHA, but write commands are rejected.", ..ROW },
    Spec { name: "fcall", arity: -3, group: Group::Scripting, flags: &[NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(MovableKeys::Counted(2)), since: "7.0.0", access: &[READ_UPDATE], semantics: 3, complexity: "Depends on the function", handler: ForSession(SessionCommand::Eval),
        arguments: "function numkeys [key ...] [argument ...]", summary: "Run a function from a loaded library atomically.", ..ROW },
    Spec { name: "fcall_ro", arity: -3, group: Group::Scripting, flags: &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys], keys: NO_KEY, movable: Some(MovableKeys::Counted(2)), since: "7.0.0", semantics: 3, complexity: "Depends on the function", handler: ForSession(SessionCommand::Eval),
        arguments: "function numkeys [key ...] [argument ...]", summary: "Same as FCALL, but write commands are rejected.", ..ROW },
    Spec { name: "function", arity: -2, group: Group::Scripting, flags: &[], keys: NO_KEY, since: "7.0.0", complexity: "Varies by subcommand", handler: ForSession(SessionCommand::Function),
        arguments: "subcommand [argument ...]", summary: "Manage Lua function libraries. Libraries are durable and replicated to every node.", ..ROW },
    Spec { name: "script", arity: -2, group: Group::Scripting, flags: &[], keys: NO_KEY, since: "2.6.0", complexity: "Varies by subcommand", handler: ForSession(SessionCommand::Script),
        arguments: "subcommand [argument ...]", summary: "Manage the script cache.", ..ROW },
];
