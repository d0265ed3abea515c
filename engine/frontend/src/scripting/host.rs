//! `redis.call`: which commands a script may run, and those that the store does not answer.

use bytes::Bytes;
use trilith_lua::StopReason;
use trilith_redis::command::table::find;
use trilith_redis::command::{
    Command, Flag, Interrupt, Parsed, Reply, ScriptContext, Session, Spec, command_reply,
    parse_database, subcommand,
};
use trilith_redis::slot::slot_of;
use trilith_session::access::Rejection;
use trilith_session::databases;
use trilith_session::pubsub::{self, PubSubMessage};

use super::Invocation;
use super::deferred::{Deferred, Effect};
use crate::Host;
use crate::eviction::OOM;
use crate::script_state::failed;
use crate::{info, memory};

const UNKNOWN: Reply = Reply::error("ERR Unknown Redis command called from script");
const WRONG_ARITY: Reply =
    Reply::error("ERR Wrong number of args calling Redis command from script");
const NOT_ALLOWED: Reply = Reply::error("ERR This Redis command is not allowed from script");
const INFO_NOT_READY: Reply =
    Reply::error("TRYAGAIN the statistics are still being loaded; call INFO outside the script");
const READ_ONLY: Reply = Reply::error("ERR Write commands are not allowed from read-only scripts.");

/// Lines for logs and monitors are dropped once the effects of a run take so much.
const NOTES_BYTES_MAX: usize = 1 << 20;

/// The server as one run of a script sees it.
pub(super) struct ScriptHost<'a, 'b, 'c, H: Host> {
    pub(super) invocation: &'a Invocation<H>,
    pub(super) calls: &'a mut ScriptContext<'b, 'c>,
    /// SELECT in a script holds until its end.
    pub(super) database: u8,
    pub(super) deferred: Deferred,
    /// What its messages may take.
    pub(super) memory_bytes: usize,
    /// What they take so far.
    pub(super) published_bytes: usize,
    /// As in Redis, a script without a shebang gets `OOM` only up to its first write, so that it does not stop halfway.
    pub(super) rejects_growth: bool,
    /// The reason behind [`StopReason::Host`].
    pub(super) interrupt: Option<Interrupt>,
}

impl<H: Host> trilith_lua::Host for ScriptHost<'_, '_, '_, H> {
    fn call(&mut self, words: &mut Vec<Bytes>) -> Result<Reply, StopReason> {
        let spec = match self.admit(words) {
            Ok(spec) => spec,
            Err(refusal) => return Ok(refusal),
        };
        let hub = &self.invocation.caller.shared.hub;
        if self.invocation.context.is_monitored && bytes_of(words) <= NOTES_BYTES_MAX {
            self.note(Effect::Monitor(hub.monitor_line(
                words,
                self.database,
                None,
            )));
        }
        match spec.parse(words) {
            Ok(Parsed::Store(command)) if command.is_write() && self.invocation.is_read_only => {
                Ok(READ_ONLY)
            }
            Ok(Parsed::Store(command)) => self.run(command),
            Ok(Parsed::Session(session)) => self.answer(session, words),
            Err(reply) => Ok(reply),
        }
    }

    fn held_bytes(&self) -> usize {
        self.published_bytes
    }

    fn may_call(&mut self, words: &[Bytes]) -> Option<bool> {
        Some(self.denial(find(words.first()?)?, words).is_none())
    }

    fn log(&mut self, level: u8, message: &[u8]) {
        if message.len() <= NOTES_BYTES_MAX {
            let text = String::from_utf8_lossy(message).into_owned();
            self.note(Effect::Log(level, text));
        }
    }
}

fn bytes_of(words: &[Bytes]) -> usize {
    words.iter().map(Bytes::len).sum()
}

impl<H: Host> ScriptHost<'_, '_, '_, H> {
    /// The row of a command that the script may run.
    fn admit(&mut self, words: &[Bytes]) -> Result<&'static Spec, Reply> {
        let spec = words.first().and_then(|name| find(name)).ok_or(UNKNOWN)?;
        let flags = match words.get(1) {
            _ if !spec.accepts(words.len()) => return Err(WRONG_ARITY),
            _ if spec.name == "explain" => return Err(NOT_ALLOWED),
            // Any other command without flags exists for its subcommands only.
            Some(name) if spec.flags.is_empty() => {
                spec.subcommand(name).ok_or(UNKNOWN)?;
                subcommand(words).map_err(|_| WRONG_ARITY)?.flags
            }
            _ => spec.flags,
        };
        if flags.contains(&Flag::NoScript) {
            return Err(NOT_ALLOWED);
        }
        if let Some(Rejection::Denied { reason, object, .. }) = self.denial(spec, words) {
            self.note(Effect::Denial {
                reason: reason.into(),
                object,
            });
            let what = match reason {
                "key" => "access at least one of the keys mentioned in the command arguments",
                "channel" => "publish to the channel mentioned in the command",
                _ => "run this command or subcommand",
            };
            return Err(failed(format!(
                "The user executing the script can't {what}"
            )));
        }
        let writes = || {
            flags.contains(&Flag::Write) || matches!(spec.name, "publish" | "spublish" | "pfcount")
        };
        if self.invocation.is_read_only && writes() {
            return Err(READ_ONLY);
        }
        if self.rejects_growth && flags.contains(&Flag::DenyOom) {
            return Err(OOM);
        }
        self.rejects_growth &= !flags.contains(&Flag::Write);
        Ok(spec)
    }

    fn denial(&self, spec: &'static Spec, words: &[Bytes]) -> Option<Rejection> {
        let Invocation {
            caller, context, ..
        } = self.invocation;
        caller
            .shared
            .hub
            .access
            .check_permissions(context.identity.as_ref()?, spec, words)
    }

    fn note(&mut self, effect: Effect) {
        // A script does not fail for being watched.
        let _dropped = self.deferred.push(effect, NOTES_BYTES_MAX);
    }

    fn stop(&mut self, interrupt: Interrupt) -> StopReason {
        self.interrupt = Some(interrupt);
        StopReason::Host
    }

    fn run(&mut self, command: Command) -> Result<Reply, StopReason> {
        if let Some(reads) = &mut self.deferred.reads {
            reads.record(&command);
        }
        let called = self.calls.call(&command.in_database(self.database));
        called.map_err(|interrupt| self.stop(interrupt))
    }

    /// Answers a command about the connection or the server.
    fn answer(&mut self, session: Session, words: &[Bytes]) -> Result<Reply, StopReason> {
        let caller = &self.invocation.caller;
        let channels = &caller.shared.hub.channels;
        Ok(match (session, &words[1..]) {
            (Session::Ping, []) => Reply::Simple("PONG".into()),
            (Session::Ping | Session::Echo, [message]) => Reply::Bulk(message.clone()),
            (Session::Ping, _) => Reply::wrong_arity("ping"),
            (Session::Time, _) => caller.shared.hub.time(),
            (Session::Command, _) => command_reply(words),
            (Session::PubSub, _) => pubsub::introspect(words, channels),
            (Session::SwapDb, [first, second]) => {
                match databases::swap_command(words, self.calls.mode()) {
                    Some(command) => self.run(command)?,
                    None => databases::swap(first, second),
                }
            }
            (Session::Select, [database]) => match parse_database(database) {
                Ok(database) => {
                    self.database = database;
                    Reply::OK
                }
                Err(reply) => reply,
            },
            (Session::Publish | Session::SPublish, _) => {
                let published = match PubSubMessage::parse(session, words) {
                    Ok(published) => published,
                    Err(reply) => return Ok(reply),
                };
                // The list of effects doubles when it is full.
                self.published_bytes += 2 * size_of::<Effect>() + bytes_of(words);
                if self.calls.logs_messages() {
                    return self.run(channels.publish_command(published));
                }
                let receivers = channels.receivers(&published);
                self.deferred
                    .push(Effect::Publish(published), self.memory_bytes)?;
                Reply::Int(i64::try_from(receivers).unwrap_or(i64::MAX))
            }
            (Session::Cluster, [name, key]) if name.eq_ignore_ascii_case(b"keyslot") => {
                Reply::Int(slot_of(key).into())
            }
            (Session::Memory, [name, key, ..]) if name.eq_ignore_ascii_case(b"usage") => {
                memory::with_overhead(
                    key,
                    self.run(trilith_redis::command::memory_usage(key.clone()))?,
                )
            }
            (Session::Info, sections) if self.calls.has_own_thread() => {
                H::block_on(info::text(sections, &caller.shared, &caller.host))
                    .map_or(INFO_NOT_READY, Reply::Verbatim)
            }
            (Session::Info, _) => return Err(self.stop(Interrupt::Slow)),
            _ => NOT_ALLOWED,
        })
    }
}
