//! `redis.call`: checks which commands a script may run, and executes those that do not go to the store.

use bytes::Bytes;
use trilith_lua::StopReason;
use trilith_redis::command::table::find;
use trilith_redis::command::{
    Command, Flag, Interrupt, Parsed, Reply, ScriptContext, SessionCommand, Spec, command_reply,
    memory_usage, parse_database, subcommand,
};
use trilith_redis::slot::slot_of;
use trilith_session::access::Rejection;
use trilith_session::databases;
use trilith_session::pubsub::{self, PubSubMessage};

use super::Invocation;
use super::deferred::{DeferredEffects, Effect};
use crate::eviction::OOM;
use crate::{Host, error_reply, info, memory};

const UNKNOWN: Reply = Reply::error("ERR Unknown Redis command called from script");
const WRONG_ARITY: Reply =
    Reply::error("ERR Wrong number of args calling Redis command from script");
const NOT_ALLOWED: Reply = Reply::error("ERR This Redis command is not allowed from script");
const INFO_NOT_READY: Reply =
    Reply::error("TRYAGAIN the statistics are still being loaded; call INFO outside the script");
const READ_ONLY: Reply = Reply::error("ERR Write commands are not allowed from read-only scripts.");

/// Log, MONITOR and ACL LOG entries are dropped once the deferred effects of a run reach this size.
const MAX_LOG_BYTES: usize = 1 << 20;

/// The interface of one run of a script to the server.
pub(super) struct ScriptHost<'a, 'b, 'c, H: Host> {
    pub(super) invocation: &'a Invocation<H>,
    pub(super) calls: &'a mut ScriptContext<'b, 'c>,
    /// The selected database. SELECT in a script lasts until the script ends.
    pub(super) database: u8,
    pub(super) deferred: DeferredEffects,
    /// The memory limit for the script's published messages.
    pub(super) memory_bytes: usize,
    /// The memory that the published messages use so far.
    pub(super) published_bytes: usize,
    /// As in Redis, a script without a shebang gets `OOM` only up to its first write, so that it does not stop halfway.
    pub(super) enforces_oom: bool,
    /// The cause of a [`StopReason::Host`].
    pub(super) interrupt: Option<Interrupt>,
}

impl<H: Host> trilith_lua::Host for ScriptHost<'_, '_, '_, H> {
    fn call(&mut self, args: &mut Vec<Bytes>) -> Result<Reply, StopReason> {
        let spec = match self.admit(args) {
            Ok(spec) => spec,
            Err(rejection) => return Ok(rejection),
        };
        let hub = &self.invocation.caller.shared.hub;
        if self.invocation.context.is_monitored && bytes_of(args) <= MAX_LOG_BYTES {
            self.defer_log_entry(Effect::Monitor(hub.monitor_line(args, self.database, None)));
        }
        match spec.parse(args) {
            Ok(Parsed::Store(command)) if command.is_write() && self.invocation.is_read_only => {
                Ok(READ_ONLY)
            }
            Ok(Parsed::Store(command)) => self.run(command),
            Ok(Parsed::Session(session)) => self.run_session_command(session, args),
            Err(reply) => Ok(reply),
        }
    }

    fn held_bytes(&self) -> usize {
        self.published_bytes
    }

    fn may_call(&mut self, args: &[Bytes]) -> Option<bool> {
        Some(self.denial(find(args.first()?)?, args).is_none())
    }

    fn log(&mut self, level: u8, message: &[u8]) {
        if message.len() <= MAX_LOG_BYTES {
            let text = String::from_utf8_lossy(message).into_owned();
            self.defer_log_entry(Effect::Log(level, text));
        }
    }
}

fn bytes_of(args: &[Bytes]) -> usize {
    args.iter().map(Bytes::len).sum()
}

impl<H: Host> ScriptHost<'_, '_, '_, H> {
    /// Returns the specification of a command, if the script may run it.
    fn admit(&mut self, args: &[Bytes]) -> Result<&'static Spec, Reply> {
        let spec = args.first().and_then(|name| find(name)).ok_or(UNKNOWN)?;
        let flags = match args.get(1) {
            _ if !spec.accepts(args.len()) => return Err(WRONG_ARITY),
            _ if spec.name == "explain" => return Err(NOT_ALLOWED),
            // Any other command without flags is a container command, so use the flags of its subcommand.
            Some(name) if spec.flags.is_empty() => {
                spec.subcommand(name).ok_or(UNKNOWN)?;
                subcommand(args).map_err(|_| WRONG_ARITY)?.flags
            }
            _ => spec.flags,
        };
        if flags.contains(&Flag::NoScript) {
            return Err(NOT_ALLOWED);
        }
        if let Some(Rejection::Denied { reason, object, .. }) = self.denial(spec, args) {
            self.defer_log_entry(Effect::Denial {
                reason: reason.into(),
                object,
            });
            let action = match reason {
                "key" => "access at least one of the keys mentioned in the command arguments",
                "channel" => "publish to the channel mentioned in the command",
                _ => "run this command or subcommand",
            };
            return Err(error_reply(format!(
                "The user executing the script can't {action}"
            )));
        }
        let writes = || {
            flags.contains(&Flag::Write) || matches!(spec.name, "publish" | "spublish" | "pfcount")
        };
        if self.invocation.is_read_only && writes() {
            return Err(READ_ONLY);
        }
        if self.enforces_oom && flags.contains(&Flag::DenyOom) {
            return Err(OOM);
        }
        self.enforces_oom &= !flags.contains(&Flag::Write);
        Ok(spec)
    }

    fn denial(&self, spec: &'static Spec, args: &[Bytes]) -> Option<Rejection> {
        let identity = self.invocation.context.identity.as_ref()?;
        let access = &self.invocation.caller.shared.hub.access;
        access.check_permissions(identity, spec, args)
    }

    fn defer_log_entry(&mut self, effect: Effect) {
        // Logging and monitoring must not make a script fail.
        let _dropped = self.deferred.push(effect, MAX_LOG_BYTES);
    }

    fn stop(&mut self, interrupt: Interrupt) -> StopReason {
        self.interrupt = Some(interrupt);
        StopReason::Host
    }

    fn run(&mut self, command: Command) -> Result<Reply, StopReason> {
        if let Some(reads) = &mut self.deferred.reads {
            reads.record(&command);
        }
        let result = self.calls.call(&command.in_database(self.database));
        result.map_err(|interrupt| self.stop(interrupt))
    }

    /// Executes a command about the connection or the server.
    fn run_session_command(
        &mut self,
        session: SessionCommand,
        args: &[Bytes],
    ) -> Result<Reply, StopReason> {
        let caller = &self.invocation.caller;
        let channels = &caller.shared.hub.channels;
        Ok(match (session, &args[1..]) {
            (SessionCommand::Ping, []) => Reply::Simple("PONG".into()),
            (SessionCommand::Ping | SessionCommand::Echo, [message]) => {
                Reply::Bulk(message.clone())
            }
            (SessionCommand::Ping, _) => Reply::wrong_arity("ping"),
            (SessionCommand::Time, _) => caller.shared.hub.time(),
            (SessionCommand::Command, _) => command_reply(args),
            (SessionCommand::PubSub, _) => pubsub::introspect(args, channels),
            (SessionCommand::SwapDb, [first, second]) => {
                match databases::swap_command(args, self.calls.mode()) {
                    Some(command) => self.run(command)?,
                    None => databases::swap_reply(first, second),
                }
            }
            (SessionCommand::Select, [database]) => match parse_database(database) {
                Ok(database) => {
                    self.database = database;
                    Reply::OK
                }
                Err(reply) => reply,
            },
            (SessionCommand::Publish | SessionCommand::SPublish, _) => {
                let message = match PubSubMessage::parse(session, args) {
                    Ok(message) => message,
                    Err(reply) => return Ok(reply),
                };
                // Counted twice, because the vector of effects doubles its capacity when it is full.
                self.published_bytes += 2 * size_of::<Effect>() + bytes_of(args);
                if self.calls.logs_messages() {
                    return self.run(channels.publish_command(message));
                }
                let receivers = channels.receivers(&message);
                self.deferred
                    .push(Effect::Publish(message), self.memory_bytes)?;
                Reply::Int(i64::try_from(receivers).unwrap_or(i64::MAX))
            }
            (SessionCommand::Cluster, [name, key]) if name.eq_ignore_ascii_case(b"keyslot") => {
                Reply::Int(slot_of(key).into())
            }
            (SessionCommand::Memory, [name, key, ..]) if name.eq_ignore_ascii_case(b"usage") => {
                memory::with_overhead(key, self.run(memory_usage(key.clone()))?)
            }
            (SessionCommand::Info, sections) if self.calls.has_own_thread() => {
                H::block_on(info::render(sections, &caller.shared, &caller.host))
                    .map_or(INFO_NOT_READY, Reply::Verbatim)
            }
            (SessionCommand::Info, _) => return Err(self.stop(Interrupt::Slow)),
            _ => NOT_ALLOWED,
        })
    }
}
