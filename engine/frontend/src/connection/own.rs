//! Commands that a connection answers itself.

use std::io;

use bytes::Bytes;
use trilith_cluster::ring::Mode;
use trilith_redis::command::table::{Flag, unknown_command};
use trilith_redis::command::{Reply, STORAGE_FULL, Session, subcommand};
use trilith_session::{HostAction, databases, waits_for_replies};

use super::{Connection, Slot, Slow};
use crate::Host;
use crate::archive::{self, Asked};
use crate::consistency::{self, Quorums};
use crate::live::Setting;
use crate::watch::Stopwatch;
use crate::{access, config, debug, fence, info, lolwut, memory, messages, replication, scripting};

impl<H: Host> Connection<H> {
    /// Answers a command about the connection or the server.
    pub(super) async fn take_own(
        &mut self,
        session: Session,
        words: &mut [Bytes],
    ) -> io::Result<()> {
        if matches!(session, Session::Publish | Session::SPublish)
            && self.host.is_standalone_cluster()
        {
            self.log_message(session, words);
            return Ok(());
        }
        if waits_for_replies(session) {
            self.finish_batch().await?;
            self.round
                .tell_before(&self.shared.calls, self.shared.now());
        }
        if session == Session::Client {
            // It may ask about itself.
            let words_bytes = words.iter().map(Bytes::len).sum();
            self.client
                .record_activity(self.last, self.query_bytes, words_bytes);
        }
        if let Some(error) = self.client.check_subscribed_mode(Some(session), &words[0]) {
            self.refuse(error);
            return Ok(());
        }
        if session == Session::SwapDb
            && let Some(command) = databases::swap_command(words, self.host.mode())
        {
            self.quorums.writes();
            self.push(command, Slot::Batch(self.last));
            return Ok(());
        }
        let limit = self.shared.slow_from();
        let watch = Stopwatch::start::<H>(limit, &self.shared.hub);
        let reply = match self.client.handle(session, words) {
            HostAction::NoReply => return Ok(()),
            HostAction::Execute if session == Session::Eval => {
                self.take_script(words).await;
                return Ok(());
            }
            HostAction::Execute if session == Session::Sync => {
                return Box::pin(self.replicate(words)).await;
            }
            HostAction::Execute if session == Session::Wait => {
                return Box::pin(self.take_wait(&words[1..])).await;
            }
            HostAction::Transaction => return self.transact(session, words).await,
            HostAction::ChangeSubscriptions
                if self.host.is_standalone_cluster() && !self.client.is_sentinel() =>
            {
                // Boxed, so that a connection's task is no larger for it.
                Box::pin(self.change_shared_subscriptions(session, words)).await;
                return Ok(());
            }
            HostAction::ChangeSubscriptions => {
                self.client
                    .change_subscriptions(session, words, &mut self.wire.out);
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
                self.client.reset(&mut self.wire.out)
            }
            HostAction::Execute
                if session == Session::Shutdown && has_only(words, &["nosave", "save"]) =>
            {
                tracing::info!("shutdown requested by a client");
                self.shared.leave();
                self.closing = true;
                return Ok(());
            }
            asked => match self.reply_to(asked, session, words).await {
                Some(reply) => reply,
                None => return Ok(()),
            },
        };
        let took = watch.elapsed::<H>(&self.shared.hub);
        if limit.is_some_and(|limit| took >= limit) {
            self.slow.push(Slow {
                took,
                commands: 1,
                first: self.request,
            });
        }
        self.reply(reply);
        Ok(())
    }

    /// The reply to what has one and does nothing to the connection; `None` of anything else.
    pub(super) async fn reply_to(
        &mut self,
        asked: HostAction,
        session: Session,
        words: &[Bytes],
    ) -> Option<Reply> {
        if changes_map(&asked, session, words)
            && let Some(reply) = self.reject_abandoned().await
        {
            return Some(reply);
        }
        let (shared, host) = (&self.shared, &self.host);
        let edit = match asked {
            HostAction::Reply(reply) => return Some(reply),
            HostAction::Execute => return self.answer_as_host(session, words).await,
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

    /// Answers a command that the session leaves to its host. Large futures are boxed, or every connection's task would
    /// be as large.
    async fn answer_as_host(&mut self, session: Session, words: &[Bytes]) -> Option<Reply> {
        if session == Session::Ring {
            // Earlier writes have their outcomes, so a RING FENCE in their transaction must not wait for them.
            self.end_writes();
        }
        if session == Session::Function && is_write(words) && !self.begin_writes() {
            return Some(fence::FENCED);
        }
        let (shared, host) = (&self.shared, &self.host);
        Some(match session {
            Session::ReplConf => return Box::pin(self.replconf(&words[1..])).await,
            Session::Role => replication::role(shared, host),
            Session::Ring if words[1].eq_ignore_ascii_case(b"fence") => {
                Box::pin(fence::answer(&words[2..], &shared.fence, &shared.hub, host)).await
            }
            Session::Config => {
                Box::pin(config::answer(
                    words,
                    &mut self.client.identity,
                    shared,
                    host,
                ))
                .await
            }
            Session::Memory => memory::answer(words, self.client.database(), shared, host).await,
            Session::Function => Box::pin(scripting::answer_function(words, shared, host))
                .await
                .unwrap_or_else(|refusal| refusal),
            Session::Script => Box::pin(scripting::answer_script(words, &shared.scripts, host))
                .await
                .unwrap_or_else(|refusal| refusal),
            Session::Debug => debug::answer(words, host).await,
            Session::Info => Reply::Verbatim(Box::pin(info::text(&words[1..], shared, host)).await),
            Session::Compact => Box::pin(host.compact())
                .await
                .map_or_else(Reply::from, |()| Reply::OK),
            // The dump would take the space that deletes need.
            Session::Save | Session::BgSave if host.store().ranges().is_delete_only() => {
                STORAGE_FULL
            }
            Session::Save => archive::answer(host, Asked::Save).await,
            Session::BgSave if has_only(words, &["schedule"]) => {
                let scheduled = words.len() > 1;
                archive::answer(host, Asked::SaveInBackground { scheduled }).await
            }
            Session::BgSave | Session::Shutdown => Reply::SYNTAX,
            Session::BgRewriteAof => archive::answer(host, Asked::Rewrite).await,
            Session::LastSave => archive::answer(host, Asked::LastSave).await,
            Session::Wait => self.wait_in_transaction(&words[1..]),
            Session::Consistency | Session::WaitAof => {
                Box::pin(consistency::answer(
                    session,
                    &words[1..],
                    &mut self.quorums,
                    host,
                ))
                .await
            }
            Session::Asking | Session::Cluster | Session::ReadOnly | Session::ReadWrite
                if host.mode() == Mode::Standalone =>
            {
                Reply::error("ERR This instance has cluster support disabled")
            }
            Session::Asking
            | Session::Cluster
            | Session::ReadOnly
            | Session::ReadWrite
            | Session::Ring => {
                Box::pin(host.answer_cluster(session, words, &mut self.cluster_session)).await
            }
            Session::Publish | Session::SPublish => {
                messages::answer_publish(session, words, &shared.hub, host).await
            }
            Session::Latency if subcommand(words).is_ok_and(|row| row.name == "histogram") => {
                shared.calls.histograms(&words[2..])
            }
            Session::Latency => {
                let threshold_ms = shared.live.get(Setting::LatencyMonitorThreshold);
                shared.latency.answer(words, threshold_ms)
            }
            Session::SlowLog => shared.slow_log.answer(words),
            // As in Redis: tools send it to find out whether a port is a Sentinel's.
            Session::Sentinel => unknown_command(words),
            Session::Lolwut => Reply::Verbatim(lolwut::drawing()),
            _ => return None,
        })
    }
}

/// Whether a command has no argument, or one of `options` as its only one.
fn has_only(words: &[Bytes], options: &[&str]) -> bool {
    match words {
        [_] => true,
        [_, word] => (options.iter()).any(|option| word.eq_ignore_ascii_case(option.as_bytes())),
        _ => false,
    }
}

/// Whether a command's subcommand is a write.
fn is_write(words: &[Bytes]) -> bool {
    subcommand(words).is_ok_and(|row| row.flags.contains(&Flag::Write))
}

/// Whether a command changes the users or the libraries, which all nodes share through the cluster map.
fn changes_map(asked: &HostAction, session: Session, words: &[Bytes]) -> bool {
    let is = |word: &Bytes, name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    match (asked, session) {
        (HostAction::LoadUsers | HostAction::EditUsers(_), _) => true,
        (HostAction::Execute, Session::Function) => is_write(words),
        (HostAction::Execute, Session::Config) => {
            let mut names = words.iter().skip(2).step_by(2);
            names.any(|name| is(name, "requirepass")) && is(&words[1], "set")
        }
        _ => false,
    }
}
