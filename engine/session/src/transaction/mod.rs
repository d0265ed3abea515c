//! Transactions: WATCH, and the queue between MULTI and EXEC.
//!
//! EXEC passes through three types: an [`Exec`] holds the queue and the watches, a [`Plan`] builds the store's transaction,
//! and a [`PendingExec`] turns the store's reply into the client's.

mod exec;

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{
    Command, Flag, Parsed, Reply, SessionCommand, WatchResult, parse, subcommand,
};

use crate::access::Rejection;
use crate::clients::{DeclaresWrites, PauseClass, may_replicate};
use crate::databases::swap_command;
use crate::{Client, CommandId};

pub use exec::{Exec, Outcome, PendingExec, Plan, PlanAction};

/// The size limit of a transaction, which becomes one log record.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// The memory overhead of a queued command. The total overhead is limited to the memory budget.
const COMMAND_OVERHEAD_BYTES: u64 = 256;
/// This many commands can be queued regardless of the memory budget.
const MIN_COMMAND_LIMIT: u64 = 1 << 17;

const EXEC_ABORTED: Reply =
    Reply::error("EXECABORT Transaction discarded because of previous errors.");
const TOO_MANY: Reply = Reply::error(
    "ERR transaction has too many commands for the memory budget; split it or raise maxmemory",
);
const TOO_LARGE: Reply =
    Reply::error("ERR transaction is too large: its commands exceed 256 MiB in total; split it");

const NO_LONGER_ALLOWED: Reply = Reply::error(
    "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed",
);

/// The reply to a command that cannot be part of a transaction.
pub const NOT_ALLOWED_IN_MULTI: Reply =
    Reply::error("ERR Command not allowed inside a transaction");
/// The substitute for a reply that is missing from the store's result.
pub const NO_REPLY: Reply = Reply::error("ERR internal error: no reply from the store");

/// A client's watches, and its queue if it has sent MULTI.
#[derive(Debug, Default)]
pub(crate) struct Multi {
    watches: Vec<WatchResult>,
    queue: Option<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The generation of the user table at MULTI.
    generation: u64,
    commands: Vec<(Option<CommandId>, Queued)>,
    bytes: usize,
    /// A command was rejected, so EXEC will fail.
    is_aborted: bool,
}

#[derive(Debug)]
enum Queued {
    Store(Command),
    Session(SessionCommand, Vec<Bytes>),
    /// The reply was determined before execution.
    Reply(Reply),
}

/// The result of [`Client::enqueue`].
pub enum EnqueueResult {
    /// The command was queued. Send this reply.
    Queued(Reply),
    /// The command was rejected, and EXEC will fail. Pass this reply to [`Client::reject`].
    Rejected(Reply),
    /// The command runs immediately instead of being queued, like EXEC and DISCARD.
    Immediate(SessionCommand),
}

/// The result of [`Client::transact`].
pub enum Action {
    /// Send this reply.
    Reply(Reply),
    /// Finish the client's earlier commands, watch the [new](Client::unwatched_keys) keys of this [`Command::Watch`], and
    /// call [`Client::add_watches`].
    Watch(Command),
    /// Run the transaction.
    Exec(Exec),
}

impl Multi {
    pub(crate) fn watch_count(&self) -> usize {
        self.watches.iter().map(|watch| watch.keys.len()).sum()
    }

    /// The number and size of the queued commands, within MULTI.
    pub(crate) fn queued(&self) -> Option<(usize, usize)> {
        let queue = self.queue.as_ref()?;
        Some((queue.commands.len(), queue.bytes))
    }

    /// Whether CLIENT PAUSE WRITE would delay any queued command.
    pub(crate) fn has_writes(&self, declares_writes: DeclaresWrites<'_>) -> bool {
        let mut commands = self.queue.iter().flat_map(|queue| &queue.commands);
        commands.any(|(id, queued)| match queued {
            Queued::Store(command) => {
                command.is_write() || id.and_then(CommandId::spec).is_some_and(may_replicate)
            }
            Queued::Session(_, args) => {
                PauseClass::of(args, declares_writes) == Some(PauseClass::Write)
            }
            Queued::Reply(_) => false,
        })
    }
}

/// Whether a command exists and has the right arity. Other errors are reported by EXEC.
fn is_known(args: &[Bytes]) -> bool {
    let Some(spec) = args.first().and_then(|name| find(name)) else {
        return false;
    };
    let is_subcommand_valid = spec.subcommands().next().is_none() || subcommand(args).is_ok();
    spec.accepts(args.len()) && is_subcommand_valid
}

/// Whether a CLIENT command is REPLY OFF or REPLY SKIP.
fn turns_replies_off(args: &[Bytes]) -> bool {
    matches!(args, [_, name, mode] if name.eq_ignore_ascii_case(b"reply") && !mode.eq_ignore_ascii_case(b"on"))
}

impl Client {
    /// Whether commands are being queued.
    #[inline]
    pub fn is_in_multi(&self) -> bool {
        self.multi.queue.is_some()
    }

    /// Records that a command was rejected before it could be queued: within MULTI, EXEC will fail.
    pub fn abort_multi(&mut self) {
        if let Some(queue) = &mut self.multi.queue {
            queue.is_aborted = true;
            queue.commands.clear();
        }
    }

    /// Whether any queued command has the `denyoom` flag, and so is rejected when the server is full.
    pub fn has_queued_deny_oom(&self) -> bool {
        let queued = self.multi.queue.iter().flat_map(|queue| &queue.commands);
        queued
            .filter_map(|(id, _)| id.and_then(CommandId::spec))
            .any(|spec| spec.flags.contains(&Flag::DenyOom))
    }

    /// The reply to send for a command that is not run. A rejected EXEC still ends its transaction.
    pub fn reject(&mut self, id: Option<CommandId>, reply: Reply) -> Reply {
        match (id.and_then(CommandId::spec), &reply) {
            (Some(spec), Reply::Error(text)) if spec.name == "exec" => {
                self.multi = Multi::default();
                let reason = text.strip_prefix("ERR ").unwrap_or(text);
                Reply::Error(format!("EXECABORT Transaction discarded because of: {reason}").into())
            }
            _ => reply,
        }
    }

    /// Handles a request within MULTI. `memory_bytes` is the memory budget, which bounds the queue; `redirect` returns
    /// the error for a command that belongs to another node.
    pub fn enqueue(
        &mut self,
        id: Option<CommandId>,
        args: &mut [Bytes],
        memory_bytes: u64,
        redirect: impl FnOnce(&Command) -> Option<Reply>,
    ) -> EnqueueResult {
        let bytes: usize = args.iter().map(Bytes::len).sum();
        let queued = match parse(args) {
            Ok(Parsed::Store(command)) => match redirect(&command) {
                Some(reply) => Err(reply),
                None => Ok(Queued::Store(command)),
            },
            Ok(Parsed::Session(session)) => match session {
                SessionCommand::Discard
                | SessionCommand::Exec
                | SessionCommand::Multi
                | SessionCommand::Quit
                | SessionCommand::Reset
                | SessionCommand::Watch => return EnqueueResult::Immediate(session),
                SessionCommand::SwapDb if let Some(command) = swap_command(args, self.mode) => {
                    Ok(Queued::Store(command))
                }
                SessionCommand::Compact | SessionCommand::Save | SessionCommand::Shutdown => {
                    Err(NOT_ALLOWED_IN_MULTI)
                }
                // Not allowed, because a suppressed reply would leave EXEC's array one element short.
                SessionCommand::Client if turns_replies_off(args) => {
                    Ok(Queued::Reply(NOT_ALLOWED_IN_MULTI))
                }
                session => {
                    let args = args.iter_mut().map(std::mem::take);
                    Ok(Queued::Session(session, args.collect()))
                }
            },
            Err(reply) if reply.is_error() && !is_known(args) => Err(reply),
            Err(reply) => Ok(Queued::Reply(reply)),
        };
        let queue = self.multi.queue.get_or_insert_default();
        queue.bytes += bytes;
        let max_commands = (memory_bytes / COMMAND_OVERHEAD_BYTES).max(MIN_COMMAND_LIMIT);
        let error = match queued {
            Ok(_) if queue.bytes > MAX_QUEUED_BYTES => TOO_LARGE,
            Ok(_) if queue.commands.len() as u64 >= max_commands => TOO_MANY,
            Ok(queued) => {
                if !queue.is_aborted {
                    queue.commands.push((id, queued));
                }
                return EnqueueResult::Queued(Reply::Simple("QUEUED".into()));
            }
            Err(error) => error,
        };
        self.abort_multi();
        EnqueueResult::Rejected(error)
    }

    /// Handles MULTI, EXEC, DISCARD, WATCH and UNWATCH.
    pub fn transact(&mut self, session: SessionCommand, args: &mut [Bytes]) -> Action {
        Action::Reply(match (session, self.is_in_multi()) {
            (SessionCommand::Exec, true) => return self.exec(),
            (SessionCommand::Watch, false) => {
                let keys = args[1..].iter_mut().map(std::mem::take);
                return Action::Watch(Command::Watch(keys.collect()));
            }
            (SessionCommand::Multi, false) => {
                self.multi.queue = Some(Queue {
                    generation: self.identity.generation(),
                    ..Queue::default()
                });
                Reply::OK
            }
            (SessionCommand::Discard, true) => {
                self.multi = Multi::default();
                Reply::OK
            }
            (SessionCommand::Multi, true) => Reply::error("ERR MULTI calls can not be nested"),
            (SessionCommand::Watch, true) => Reply::error("ERR WATCH inside MULTI is not allowed"),
            (SessionCommand::Exec, false) => Reply::error("ERR EXEC without MULTI"),
            (SessionCommand::Discard, false) => Reply::error("ERR DISCARD without MULTI"),
            _ => {
                self.multi.watches.clear();
                Reply::OK
            }
        })
    }

    /// Returns the keys of `command` that are not watched yet.
    pub fn unwatched_keys(&self, command: &Command) -> Vec<Bytes> {
        let watched = self.multi.watches.iter().flat_map(|watch| &watch.keys);
        let in_database = watched.filter(|watched| watched.database == self.database());
        let mut seen: BTreeSet<&Bytes> = in_database.map(|watched| &watched.key).collect();
        let new = command.keys().filter(|&key| seen.insert(key));
        new.cloned().collect()
    }

    /// Completes WATCH with the store's result, and returns its reply.
    pub fn add_watches(&mut self, watches: Result<Vec<WatchResult>, Reply>) -> Reply {
        let added = watches.map(|watches| self.multi.watches.extend(watches));
        added.err().unwrap_or(Reply::OK)
    }

    /// Whether the client watches keys. EXEC would not detect a stale read, so the host then uses strongly consistent
    /// reads.
    #[inline]
    pub fn has_watches(&self) -> bool {
        !self.multi.watches.is_empty()
    }

    fn exec(&mut self) -> Action {
        let mut queue = self.multi.queue.take().unwrap_or_default();
        let watches = std::mem::take(&mut self.multi.watches);
        if queue.is_aborted {
            return Action::Reply(EXEC_ABORTED);
        }
        if queue.generation != self.identity.generation() {
            for (id, queued) in &mut queue.commands {
                if let Some(denial) = self.recheck(*id, queued) {
                    *queued = Queued::Reply(denial);
                }
            }
        }
        let queue = queue.commands;
        Action::Exec(Exec { watches, queue })
    }

    /// Rechecks permissions, and returns the error reply if the user may no longer run a queued command.
    fn recheck(&self, id: Option<CommandId>, queued: &Queued) -> Option<Reply> {
        // The arguments may name an equivalent command, so check the permission for the original one, `id`.
        let (access, spec) = (&self.hub.access, id?.spec()?);
        let check = |args: &[Bytes]| access.check_permissions(&self.identity, spec, args);
        let rejection = match queued {
            Queued::Store(command) => check(&command.to_args()),
            Queued::Session(_, args) => check(args),
            Queued::Reply(_) => None,
        };
        let Rejection::Denied { reason, object, .. } = rejection? else {
            return None;
        };
        let (hub, user) = (&self.hub, self.identity.name());
        hub.log_denial("multi", reason, object, user, &self.entry, "exec");
        Some(NO_LONGER_ALLOWED)
    }
}
