//! Session commands, which the connection executes without adding them to its batch.

use std::io;

use bytes::Bytes;
use trilith_cluster::ring::Mode;
use trilith_redis::command::table::{Flag, unknown_command};
use trilith_redis::command::{Reply, STORAGE_FULL, SessionCommand, subcommand};
use trilith_session::{HostAction, databases, waits_for_replies};

use super::{Connection, ReplySlot, SlowBatch};
use crate::Host;
use crate::archive::{self, ArchiveCommand};
use crate::command_stats::Stopwatch;
use crate::consistency::{self, Quorums};
use crate::live_settings::Setting;
use crate::{access, config, debug, fence, info, lolwut, memory, messages, replication, scripting};

impl<H: Host> Connection<H> {
    /// Executes a command about the connection or the server.
    pub(super) async fn run_session_command(
        &mut self,
        session: SessionCommand,
        args: &mut [Bytes],
    ) -> io::Result<()> {
        if matches!(session, SessionCommand::Publish | SessionCommand::SPublish)
            && self.host.is_standalone_cluster()
        {
            self.queue_publish(session, args);
            return Ok(());
        }
        if waits_for_replies(session) {
            self.finish_batch().await?;
            self.stats
                .flush_completed(&self.shared.command_stats, self.shared.now());
        }
        if session == SessionCommand::Client {
            // CLIENT may report on this connection, so update its statistics first.
            let args_bytes = args.iter().map(Bytes::len).sum();
            self.client
                .record_activity(self.last_command, self.query_bytes, args_bytes);
        }
        if let Some(error) = self.client.check_subscribed_mode(Some(session), &args[0]) {
            self.reject(error);
            return Ok(());
        }
        if session == SessionCommand::SwapDb
            && let Some(command) = databases::swap_command(args, self.host.mode())
        {
            self.quorums.record_write();
            self.push(command, ReplySlot::Batch(self.last_command));
            return Ok(());
        }
        let limit = self.shared.slow_threshold();
        let stopwatch = Stopwatch::start::<H>(limit, &self.shared.hub);
        let reply = match self.client.handle(session, args) {
            HostAction::NoReply => return Ok(()),
            HostAction::Execute if session == SessionCommand::Eval => {
                self.queue_script(args).await;
                return Ok(());
            }
            HostAction::Execute if session == SessionCommand::Sync => {
                return Box::pin(self.replicate(args)).await;
            }
            HostAction::Execute if session == SessionCommand::Wait => {
                return Box::pin(self.run_wait(&args[1..])).await;
            }
            HostAction::Transaction => return self.transact(session, args).await,
            HostAction::ChangeSubscriptions
                if self.host.is_standalone_cluster() && !self.client.is_sentinel() =>
            {
                // Boxed, to keep the connection's future small.
                Box::pin(self.change_shared_subscriptions(session, args)).await;
                return Ok(());
            }
            HostAction::ChangeSubscriptions => {
                self.client
                    .change_subscriptions(session, args, &mut self.socket.out);
                return Ok(());
            }
            HostAction::Monitor => {
                self.client.start_monitoring();
                Reply::OK
            }
            HostAction::ReplyAndClose(reply) => {
                self.closing = true;
                reply
            }
            HostAction::Reset => {
                self.cluster_session = H::cluster_session(&self.shared, &self.client.entry.origin);
                self.quorums = Quorums::default();
                self.client.reset(&mut self.socket.out)
            }
            HostAction::Execute
                if session == SessionCommand::Shutdown
                    && has_at_most_one_of(args, &["nosave", "save"]) =>
            {
                tracing::info!("shutdown requested by a client");
                self.shared.request_shutdown();
                self.closing = true;
                return Ok(());
            }
            action => match self.reply_to(action, session, args).await {
                Some(reply) => reply,
                None => return Ok(()),
            },
        };
        let elapsed = stopwatch.elapsed::<H>(&self.shared.hub);
        if limit.is_some_and(|limit| elapsed >= limit) {
            self.slow_batches.push(SlowBatch {
                elapsed,
                commands: 1,
                first_request: self.request_index,
            });
        }
        self.reply(reply);
        Ok(())
    }

    /// Completes an action that only produces a reply. Returns `None` for one that changes the connection or has no reply.
    pub(super) async fn reply_to(
        &mut self,
        action: HostAction,
        session: SessionCommand,
        args: &[Bytes],
    ) -> Option<Reply> {
        if changes_map(&action, session, args)
            && let Some(reply) = self.reject_if_disconnected().await
        {
            return Some(reply);
        }
        let (shared, host) = (&self.shared, &self.host);
        let edit = match action {
            HostAction::Reply(reply) => return Some(reply),
            HostAction::Execute => return self.run_host_command(session, args).await,
            HostAction::SaveUsers => {
                return Some(access::save(shared).unwrap_or_else(|error| error));
            }
            HostAction::LoadUsers => access::load(shared),
            HostAction::EditUsers(edit) => Ok(edit),
            _ => return None,
        };
        let changed = match edit {
            Ok(edit) => access::change(&mut self.client.identity, shared, host, &edit).await,
            Err(error) => Err(error),
        };
        Some(changed.unwrap_or_else(|error| error))
    }

    /// Executes a command that the session delegates to its host. Large futures are boxed, to keep the connection's future
    /// small.
    async fn run_host_command(&mut self, session: SessionCommand, args: &[Bytes]) -> Option<Reply> {
        if session == SessionCommand::Ring {
            // Earlier writes have finished. Unregister the writer, or a RING FENCE in the same transaction would wait for it.
            self.end_writes();
        }
        if session == SessionCommand::Function && is_write(args) && !self.begin_writes() {
            return Some(fence::FENCED);
        }
        let (shared, host) = (&self.shared, &self.host);
        Some(match session {
            SessionCommand::ReplConf => return Box::pin(self.replconf(&args[1..])).await,
            SessionCommand::Role => replication::role(shared, host),
            SessionCommand::Ring if args[1].eq_ignore_ascii_case(b"fence") => {
                Box::pin(fence::execute(&args[2..], &shared.fence, &shared.hub, host)).await
            }
            SessionCommand::Config => {
                let identity = &mut self.client.identity;
                Box::pin(config::execute(args, identity, shared, host)).await
            }
            SessionCommand::Memory => {
                memory::execute(args, self.client.database(), shared, host).await
            }
            SessionCommand::Function => Box::pin(scripting::execute_function(args, shared, host))
                .await
                .unwrap_or_else(|error| error),
            SessionCommand::Script => {
                Box::pin(scripting::execute_script(args, &shared.scripts, host))
                    .await
                    .unwrap_or_else(|error| error)
            }
            SessionCommand::Debug => debug::execute(args, host).await,
            SessionCommand::Info => {
                Reply::Verbatim(Box::pin(info::render(&args[1..], shared, host)).await)
            }
            SessionCommand::Compact => Box::pin(host.compact())
                .await
                .map_or_else(Reply::from, |()| Reply::OK),
            // In delete-only mode, an RDB snapshot would take the remaining disk space, which deletes need.
            SessionCommand::Save | SessionCommand::BgSave
                if host.store().ranges().is_delete_only() =>
            {
                STORAGE_FULL
            }
            SessionCommand::Save => archive::execute(host, ArchiveCommand::Save).await,
            SessionCommand::BgSave if has_at_most_one_of(args, &["schedule"]) => {
                let scheduled = args.len() > 1;
                archive::execute(host, ArchiveCommand::SaveInBackground { scheduled }).await
            }
            SessionCommand::BgSave | SessionCommand::Shutdown => Reply::SYNTAX,
            SessionCommand::BgRewriteAof => archive::execute(host, ArchiveCommand::Rewrite).await,
            SessionCommand::LastSave => archive::execute(host, ArchiveCommand::LastSave).await,
            SessionCommand::Wait => self.wait_in_transaction(&args[1..]),
            SessionCommand::Consistency | SessionCommand::WaitAof => {
                let quorums = &mut self.quorums;
                Box::pin(consistency::execute(session, &args[1..], quorums, host)).await
            }
            SessionCommand::Asking
            | SessionCommand::Cluster
            | SessionCommand::ReadOnly
            | SessionCommand::ReadWrite
                if host.mode() == Mode::Standalone =>
            {
                Reply::error("ERR This instance has cluster support disabled")
            }
            SessionCommand::Asking
            | SessionCommand::Cluster
            | SessionCommand::ReadOnly
            | SessionCommand::ReadWrite
            | SessionCommand::Ring => {
                Box::pin(host.execute_cluster(session, args, &mut self.cluster_session)).await
            }
            SessionCommand::Publish | SessionCommand::SPublish => {
                messages::execute_publish(session, args, &shared.hub, host).await
            }
            SessionCommand::Latency
                if subcommand(args).is_ok_and(|spec| spec.name == "histogram") =>
            {
                shared.command_stats.histograms(&args[2..])
            }
            SessionCommand::Latency => {
                let threshold_ms = shared.settings.get(Setting::LatencyMonitorThreshold);
                shared.latency.execute(args, threshold_ms)
            }
            SessionCommand::SlowLog => shared.slow_log.execute(args),
            // As in Redis: tools send it to find out whether a port is a Sentinel's.
            SessionCommand::Sentinel => unknown_command(args),
            SessionCommand::Lolwut => Reply::Verbatim(lolwut::drawing()),
            _ => return None,
        })
    }
}

/// Whether a command has no argument, or one of `options` as its only one.
fn has_at_most_one_of(args: &[Bytes], options: &[&str]) -> bool {
    match args {
        [_] => true,
        [_, arg] => (options.iter()).any(|option| arg.eq_ignore_ascii_case(option.as_bytes())),
        _ => false,
    }
}

/// Whether a command's subcommand is a write.
fn is_write(args: &[Bytes]) -> bool {
    subcommand(args).is_ok_and(|spec| spec.flags.contains(&Flag::Write))
}

/// Whether a command changes the users or the libraries, which all nodes share through the cluster map.
fn changes_map(action: &HostAction, session: SessionCommand, args: &[Bytes]) -> bool {
    let equals = |arg: &Bytes, name: &str| arg.eq_ignore_ascii_case(name.as_bytes());
    match (action, session) {
        (HostAction::LoadUsers | HostAction::EditUsers(_), _) => true,
        (HostAction::Execute, SessionCommand::Function) => is_write(args),
        (HostAction::Execute, SessionCommand::Config) => {
            let mut names = args.iter().skip(2).step_by(2);
            names.any(|name| equals(name, "requirepass")) && equals(&args[1], "set")
        }
        _ => false,
    }
}
