//! What is checked before a command is run, where anything has to be; and what is recorded after it.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use trilith::command::table::{Flag, find};
use trilith::command::{Protocol, Reply, Session, Spec, subcommand};

use super::{Connection, Slow};
use crate::resp::Requests;
use crate::server::access::Refusal;
use crate::server::attention::Cause;
use crate::server::backend::Backend;
use crate::server::live::Setting;
use crate::server::shared::Shared;
use crate::server::watch::Which;
use crate::server::{messages, watch};

const NO_LONGER_ALLOWED: Reply = Reply::error(
    "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed",
);

impl<B: Backend> Connection<B> {
    /// Whether the client has to authenticate before anything else.
    pub(super) fn is_stranger(&self) -> bool {
        self.shared.attention.is_for(Cause::Access) && !self.client.pass.is_let_in()
    }

    /// Whether the connection may go on. One that listens to messages, commands or changes of keys asks for nothing
    /// that could be refused: it ends when its user gets a password that it has not shown.
    pub(super) fn may_stay(&mut self) -> bool {
        let client = &mut self.client;
        if !self.shared.attention.is_for(Cause::Access)
            || (self.shared.access.renew(&mut client.pass) && client.pass.is_let_in())
        {
            return true;
        }
        client.tracking.is_none() && !client.entry.is_listener()
    }

    /// Whether a command may go on, perhaps after a while. If not, the client has been told, or its connection ends.
    #[cold]
    pub(super) async fn admit(&mut self, words: &[Bytes]) -> io::Result<bool> {
        let attention = &self.shared.attention;
        if attention.is_for(Cause::Access) && !self.is_allowed(words) {
            return Ok(false);
        }
        if self.shared.attention.is_for(Cause::Script) && self.refuse_as_busy(words) {
            return Ok(false);
        }
        if self.shared.attention.is_for(Cause::Pause) {
            self.await_pause(words).await?;
            // Permissions may have been revoked during the pause.
            if self.shared.attention.is_for(Cause::Access) && !self.is_allowed(words) {
                return Ok(false);
            }
        }
        if self.shared.attention.is_for(Cause::Monitor) && is_command(words) {
            let line = watch::line(
                words,
                self.client.database(),
                Some(&self.client.entry.origin),
            );
            let most = self.shared.live.size(Setting::PubSubBufferLimit);
            self.shared.clients.tell_monitors(&line, most);
        }
        Ok(true)
    }

    /// Answers BUSY while a script is late, unless the command is one that is needed then.
    fn refuse_as_busy(&mut self, words: &[Bytes]) -> bool {
        let Some(spec) = words.first().and_then(|name| find(name)) else {
            return false;
        };
        let flags = subcommand(words).map_or(spec.flags, |row| row.flags);
        match self.shared.scripts.running.busy(&self.shared.live) {
            Some(busy) if !flags.contains(&Flag::AllowBusy) => self.refuse(busy),
            _ => return false,
        }
        true
    }

    fn is_allowed(&mut self, words: &[Bytes]) -> bool {
        match self.shared.access.refuse(&mut self.client.pass, words) {
            None => true,
            Some(Refusal::NotShown(reply)) => {
                self.refuse(reply);
                false
            }
            Some(Refusal::Denied {
                reply,
                reason,
                object,
            }) => {
                self.note_refusal(reason, object);
                self.refuse(reply);
                false
            }
            Some(Refusal::Gone) => {
                self.closing = true;
                false
            }
        }
    }

    pub(super) fn note_refusal(&self, reason: &'static str, object: String) {
        let client = self.client.entry.describe(self.shared.clients.now_s());
        let user = self.client.pass.name();
        let context = match self.client.multi.is_open() {
            true => "multi",
            false => "toplevel",
        };
        self.shared
            .note_refusal(context, reason, object, user, client);
    }

    /// The reply to a command that was gathered for a transaction, if its user may not run it any more.
    pub(super) fn deny_gathered(&self, which: Option<Which>, words: &[Bytes]) -> Option<Reply> {
        // The words may be those of another command that does the same.
        let name = which.and_then(|which| Which::name(which.number()))?;
        let spec = find(name.split('|').next()?.as_bytes())?;
        let pass = &self.client.pass;
        match self.shared.access.deny(pass, spec, words)? {
            Refusal::Denied { reason, object, .. } => {
                self.note_refusal(reason, object);
                Some(NO_LONGER_ALLOWED)
            }
            Refusal::NotShown(reply) => Some(reply),
            Refusal::Gone => None,
        }
    }

    /// Waits while CLIENT PAUSE holds the command up. CLIENT itself goes on: it ends the pause.
    async fn await_pause(&mut self, words: &[Bytes]) -> io::Result<()> {
        let spec = words.first().and_then(|name| find(name));
        let Some(spec) = spec.filter(|spec| spec.name != "client") else {
            return Ok(());
        };
        // What came before it is not held up.
        self.finish_batch().await?;
        self.wire.send().await?;
        let pauses = &self.shared.clients.pauses;
        tokio::select! {
            () = pauses.passed(is_write(spec)) => {}
            () = self.client.entry.outbox.ended() => self.closing = true,
        }
        if !pauses.is_on() {
            self.shared.attention.set(Cause::Pause, false);
        }
        Ok(())
    }

    /// In the old protocol, the reply to a command that a subscriber may not send: its answer would look like a
    /// message.
    pub(super) fn refuse_to_subscriber(&self, session: Option<Session>) -> bool {
        self.client.protocol == Protocol::Resp2
            && self.client.subscriptions.count() > 0
            && !session.is_some_and(messages::is_allowed_while_subscribed)
    }

    /// Takes a command by itself, to be noted however short it takes.
    #[cold]
    pub(super) async fn take_timed(&mut self, words: &mut [Bytes]) -> io::Result<()> {
        let is_run = is_command(words);
        let was_gathering = self.client.multi.is_open();
        let began = Instant::now();
        self.waited = Duration::ZERO;
        self.take(words).await?;
        self.finish_batch().await?;
        self.slow.clear();
        // What is gathered is not run yet: EXEC is noted for all of it.
        if is_run && !(was_gathering && self.client.multi.is_open()) {
            self.slow.push(Slow {
                took: began.elapsed().saturating_sub(self.waited),
                commands: 1,
                first: self.request,
            });
        }
        Ok(())
    }

    /// Notes what was just run if it took long.
    pub(super) fn note_slow(&mut self, requests: &Requests) {
        for slow in std::mem::take(&mut self.slow) {
            let mut words = Vec::new();
            if requests.words_into(slow.first, &mut words) {
                let entry = &self.client.entry;
                let who = (entry.origin.to_string(), entry.facts().name);
                self.shared.note_slow(&words, slow.commands, slow.took, who);
            }
        }
    }
}

/// Whether it is a command that there is, with as many words as it takes: nothing else is run.
fn is_command(words: &[Bytes]) -> bool {
    let spec = words.first().and_then(|name| find(name));
    spec.is_some_and(|spec| spec.accepts(words.len()))
}

fn is_write(spec: &Spec) -> bool {
    spec.is(Flag::Write)
        || matches!(
            spec.name,
            "exec" | "publish" | "spublish" | "eval" | "evalsha" | "fcall"
        )
}

/// The refusal that goes with [`Connection::refuse_to_subscriber`].
pub(super) fn not_for_subscribers(name: &[u8]) -> Reply {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    Reply::Error(
        format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )
        .into(),
    )
}

impl Shared {
    /// From when on it matters how long commands take; `None` if it never does.
    pub fn slow_from(&self) -> Option<Duration> {
        let noted_us = self.live.get(Setting::SlowLogLogSlowerThan);
        let watched_ms = self.live.get(Setting::LatencyMonitorThreshold);
        let noted = u64::try_from(noted_us).ok().map(Duration::from_micros);
        let watched = u64::try_from(watched_ms).ok().filter(|ms| *ms > 0);
        let watched = watched.map(Duration::from_millis);
        match (noted, watched) {
            (Some(noted), Some(watched)) => Some(noted.min(watched)),
            (noted, watched) => noted.or(watched),
        }
    }

    fn note_slow(&self, words: &[Bytes], commands: usize, took: Duration, who: (String, Bytes)) {
        let live = &self.live;
        let noted_us = live.get(Setting::SlowLogLogSlowerThan);
        if u64::try_from(noted_us).is_ok_and(|us| took >= Duration::from_micros(us)) {
            let most = live.size(Setting::SlowLogMaxLen);
            let more = commands.saturating_sub(1);
            self.slow_log.note(words, more, took, who, most);
        }
        let watched_ms = live.get(Setting::LatencyMonitorThreshold);
        let watched = u64::try_from(watched_ms).ok().filter(|ms| *ms > 0);
        if watched.is_some_and(|ms| took >= Duration::from_millis(ms)) {
            self.latency.note("command", took);
        }
    }
}
