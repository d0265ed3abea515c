//! Transactions: WATCH, and the queue between MULTI and EXEC.
//!
//! EXEC passes through three types: an [`Exec`] holds the queue and the watches, a [`Plan`] builds the store's transaction, and a
//! [`Pending`] turns the store's reply into the client's.

mod exec;

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{
    Command, Flag, Parsed, Reply, Session, WatchResult, parse, subcommand,
};

use crate::access::Refusal;
use crate::clients::{DeclaresWrites, PauseClass, may_replicate};
use crate::databases::swap_command;
use crate::{Client, CommandId};

pub use exec::{Exec, Outcome, Pending, Plan, Step};

/// How much a transaction may hold: it becomes one record of the log.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// What a queued command takes in memory besides its words. Together they may take as much as the memory budget.
const COMMAND_BYTES: u64 = 256;
/// So many commands may be queued however small the budget is.
const MIN_COMMANDS: u64 = 1 << 17;

const BROKEN: Reply = Reply::error("EXECABORT Transaction discarded because of previous errors.");
const TOO_MANY: Reply = Reply::error(
    "ERR transaction has too many commands for the memory budget; split it or raise maxmemory",
);
const TOO_LARGE: Reply =
    Reply::error("ERR transaction is too large: its commands exceed 256 MiB in total; split it");

const NO_LONGER_ALLOWED: Reply = Reply::error(
    "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed",
);

/// The reply to a command that cannot be part of a transaction.
pub const NOT_WITHIN: Reply = Reply::error("ERR Command not allowed inside a transaction");
/// Replaces a reply that the store failed to give.
pub const NO_REPLY: Reply = Reply::error("ERR internal error: no reply from the store");

/// A client's watches, and its queue if it has sent MULTI.
#[derive(Debug, Default)]
pub(crate) struct Multi {
    watches: Vec<WatchResult>,
    queue: Option<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The generation of the users at MULTI.
    generation: u64,
    commands: Vec<(Option<CommandId>, Queued)>,
    bytes: usize,
    /// A command was rejected, so EXEC will fail.
    is_aborted: bool,
}

#[derive(Debug)]
enum Queued {
    Store(Command),
    Session(Session, Vec<Bytes>),
    /// The reply is already known.
    Known(Reply),
}

/// The result of [`Client::enqueue`].
pub enum Enqueued {
    /// The command was queued. Send this reply.
    Queued(Reply),
    /// The command was rejected, and EXEC will fail. Pass this reply to [`Client::reject`].
    Rejected(Reply),
    /// The command is not queued, but answered now: EXEC, DISCARD and the like.
    Immediate(Session),
}

/// The result of [`Client::transact`].
pub enum Action {
    /// Send this reply.
    Reply(Reply),
    /// Finish the client's earlier commands, watch the [new](Client::unwatched) keys of this [`Command::Watch`], and
    /// call [`Client::add_watches`].
    Watch(Command),
    /// Run the transaction.
    Exec(Exec),
}

impl Multi {
    /// The number of watched keys.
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
            Queued::Session(_, words) => {
                PauseClass::of(words, declares_writes) == Some(PauseClass::Write)
            }
            Queued::Known(_) => false,
        })
    }
}

/// Whether a command exists and has the right arity. Other errors are reported by EXEC.
fn is_known(words: &[Bytes]) -> bool {
    let Some(spec) = words.first().and_then(|name| find(name)) else {
        return false;
    };
    let is_whole = spec.subcommands().next().is_none() || subcommand(words).is_ok();
    spec.accepts(words.len()) && is_whole
}

/// Whether a CLIENT command is REPLY OFF or REPLY SKIP.
fn turns_replies_off(words: &[Bytes]) -> bool {
    matches!(words, [_, name, mode] if name.eq_ignore_ascii_case(b"reply") && !mode.eq_ignore_ascii_case(b"on"))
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

    /// Whether a queued command is one that a full server rejects.
    pub fn has_queued_growth(&self) -> bool {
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
                let why = text.strip_prefix("ERR ").unwrap_or(text);
                Reply::Error(format!("EXECABORT Transaction discarded because of: {why}").into())
            }
            _ => reply,
        }
    }

    /// Handles a request within MULTI. `memory_bytes` is the memory budget, which bounds the queue; `redirect` returns
    /// the error for a command that belongs to another node.
    pub fn enqueue(
        &mut self,
        id: Option<CommandId>,
        words: &mut [Bytes],
        memory_bytes: u64,
        redirect: impl FnOnce(&Command) -> Option<Reply>,
    ) -> Enqueued {
        let bytes: usize = words.iter().map(Bytes::len).sum();
        let queued = match parse(words) {
            Ok(Parsed::Store(command)) => match redirect(&command) {
                Some(reply) => Err(reply),
                None => Ok(Queued::Store(command)),
            },
            Ok(Parsed::Session(session)) => match session {
                Session::Discard
                | Session::Exec
                | Session::Multi
                | Session::Quit
                | Session::Reset
                | Session::Watch => return Enqueued::Immediate(session),
                Session::SwapDb if let Some(command) = swap_command(words, self.mode) => {
                    Ok(Queued::Store(command))
                }
                Session::Compact | Session::Save | Session::Shutdown => Err(NOT_WITHIN),
                // It would leave a hole in EXEC's reply.
                Session::Client if turns_replies_off(words) => Ok(Queued::Known(NOT_WITHIN)),
                session => {
                    let words = words.iter_mut().map(std::mem::take);
                    Ok(Queued::Session(session, words.collect()))
                }
            },
            Err(reply) if reply.is_error() && !is_known(words) => Err(reply),
            Err(reply) => Ok(Queued::Known(reply)),
        };
        let queue = self.multi.queue.get_or_insert_default();
        queue.bytes += bytes;
        let max_commands = (memory_bytes / COMMAND_BYTES).max(MIN_COMMANDS);
        let error = match queued {
            Ok(_) if queue.bytes > MAX_QUEUED_BYTES => TOO_LARGE,
            Ok(_) if queue.commands.len() as u64 >= max_commands => TOO_MANY,
            Ok(queued) => {
                if !queue.is_aborted {
                    queue.commands.push((id, queued));
                }
                return Enqueued::Queued(Reply::Simple("QUEUED".into()));
            }
            Err(error) => error,
        };
        self.abort_multi();
        Enqueued::Rejected(error)
    }

    /// Handles MULTI, EXEC, DISCARD, WATCH and UNWATCH.
    pub fn transact(&mut self, session: Session, words: &mut [Bytes]) -> Action {
        Action::Reply(match (session, self.is_in_multi()) {
            (Session::Exec, true) => return self.exec(),
            (Session::Watch, false) => {
                let keys = words[1..].iter_mut().map(std::mem::take);
                return Action::Watch(Command::Watch(keys.collect()));
            }
            (Session::Multi, false) => {
                self.multi.queue = Some(Queue {
                    generation: self.identity.generation(),
                    ..Queue::default()
                });
                Reply::OK
            }
            (Session::Discard, true) => {
                self.multi = Multi::default();
                Reply::OK
            }
            (Session::Multi, true) => Reply::error("ERR MULTI calls can not be nested"),
            (Session::Watch, true) => Reply::error("ERR WATCH inside MULTI is not allowed"),
            (Session::Exec, false) => Reply::error("ERR EXEC without MULTI"),
            (Session::Discard, false) => Reply::error("ERR DISCARD without MULTI"),
            _ => {
                self.multi.watches.clear();
                Reply::OK
            }
        })
    }

    /// Those keys of `command` that are not watched yet.
    pub fn unwatched(&self, command: &Command) -> Vec<Bytes> {
        let watched = self.multi.watches.iter().flat_map(|watch| &watch.keys);
        let here = watched.filter(|watched| watched.database == self.database());
        let mut known: BTreeSet<&Bytes> = here.map(|watched| &watched.key).collect();
        let new = command.keys().filter(|&key| known.insert(key));
        new.cloned().collect()
    }

    /// Completes WATCH with the store's result, and returns its reply.
    pub fn add_watches(&mut self, watches: Result<Vec<WatchResult>, Reply>) -> Reply {
        let added = watches.map(|watches| self.multi.watches.extend(watches));
        added.err().unwrap_or(Reply::OK)
    }

    /// Whether it watches keys. A stale read would then go unnoticed by EXEC, so the host makes its reads strong.
    #[inline]
    pub fn has_watches(&self) -> bool {
        !self.multi.watches.is_empty()
    }

    fn exec(&mut self) -> Action {
        let mut queue = self.multi.queue.take().unwrap_or_default();
        let watches = std::mem::take(&mut self.multi.watches);
        if queue.is_aborted {
            return Action::Reply(BROKEN);
        }
        if queue.generation != self.identity.generation() {
            for (id, queued) in &mut queue.commands {
                if let Some(denial) = self.recheck(*id, queued) {
                    *queued = Queued::Known(denial);
                }
            }
        }
        let queue = queue.commands;
        Action::Exec(Exec { watches, queue })
    }

    /// The reply to a queued command that the user may no longer run.
    fn recheck(&self, id: Option<CommandId>, queued: &Queued) -> Option<Reply> {
        // The words may be those of an equivalent command, so the permission is that of `id`.
        let (access, spec) = (&self.hub.access, id?.spec()?);
        let refusal = match queued {
            Queued::Store(command) => access.deny(&self.identity, spec, &command.to_args()),
            Queued::Session(_, words) => access.deny(&self.identity, spec, words),
            Queued::Known(_) => None,
        };
        let Refusal::Denied { reason, object, .. } = refusal? else {
            return None;
        };
        self.hub.log_denial(
            "multi",
            reason,
            object,
            self.identity.name(),
            &self.entry,
            "exec",
        );
        Some(NO_LONGER_ALLOWED)
    }
}
