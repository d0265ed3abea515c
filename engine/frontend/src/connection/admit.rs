//! What is checked before a command is run, where anything has to be; and what is recorded after it.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::subcommand;
use trilith_redis::command::table::{Flag, find};
use trilith_redis::resp::Requests;
use trilith_session::Precheck;

use super::{Connection, Slow};
use crate::Host;
use crate::live::Setting;
use crate::scripting::declared_flags;
use crate::shared::Shared;
use crate::wait::sleep;
use crate::watch::SlowLogLimits;

impl<H: Host> Connection<H> {
    /// Whether a command may go on, perhaps after a while. If not, the client has been told, or its connection ends.
    #[cold]
    pub(super) async fn admit(&mut self, words: &[Bytes]) -> io::Result<bool> {
        let attention = &self.shared.hub.prechecks;
        if attention.contains(Precheck::Access) && !self.is_allowed(words) {
            return Ok(false);
        }
        if self.shared.hub.prechecks.contains(Precheck::Script) && self.refuse_as_busy(words) {
            return Ok(false);
        }
        if self.shared.hub.prechecks.contains(Precheck::Pause) {
            if !self.await_pause(words).await? {
                self.closing = true;
                return Ok(false);
            }
            // Permissions may have been revoked during the pause.
            if self.shared.hub.prechecks.contains(Precheck::Access) && !self.is_allowed(words) {
                return Ok(false);
            }
        }
        if self.shared.hub.prechecks.contains(Precheck::Monitor) && is_command(words) {
            let (hub, client) = (&self.shared.hub, &self.client);
            hub.feed_monitors(&hub.monitor_line(
                words,
                client.database(),
                Some(&client.entry.origin),
            ));
        }
        Ok(true)
    }

    /// Answers BUSY while a script is late, unless the command is one that is needed then.
    fn refuse_as_busy(&mut self, words: &[Bytes]) -> bool {
        let Some(spec) = words.first().and_then(|name| find(name)) else {
            return false;
        };
        let flags = subcommand(words).map_or(spec.flags, |row| row.flags);
        match self
            .shared
            .scripts
            .running
            .busy(&self.shared.live, &self.shared.hub)
        {
            Some(busy) if !flags.contains(&Flag::AllowBusy) => self.refuse(busy),
            _ => return false,
        }
        true
    }

    pub(super) fn is_allowed(&mut self, words: &[Bytes]) -> bool {
        match self.client.authorize(words) {
            Ok(()) => return true,
            Err(Some(reply)) => self.refuse(reply),
            Err(None) => self.closing = true,
        }
        false
    }

    /// Waits while CLIENT PAUSE delays a command. False if the connection has ended meanwhile: the command must not
    /// run, as its client may have retried it elsewhere.
    async fn await_pause(&mut self, words: &[Bytes]) -> io::Result<bool> {
        let hub = Arc::clone(&self.shared.hub);
        let scripts = &self.shared.scripts;
        let libraries = scripts.libraries.current(&self.host).await;
        let class = self.client.pause_class(words, &|words| {
            Some(!declared_flags(words, scripts, &libraries)?.no_writes)
        });
        let Some(class) = class.filter(|&class| hub.pause_left(class).is_some()) else {
            return Ok(true);
        };
        // Earlier commands are not delayed.
        self.finish_batch().await?;
        self.client.record_activity(self.last, 0, 0);
        self.client.entry.set_paused(true, hub.clients.now_s());
        let host = self.host.clone();
        let mut unpaused = pin!(hub.wait_unpaused(class, |time| sleep(&host, time)));
        let mut is_over = false;
        while self.keep_waiting().await? {
            if is_over {
                self.client.entry.set_paused(false, hub.clients.now_s());
                return Ok(true);
            }
            is_over = self.await_activity(&mut unpaused).await?;
        }
        Ok(false)
    }

    /// Takes a command by itself, to be noted however short it takes.
    #[cold]
    pub(super) async fn take_timed(&mut self, words: &mut [Bytes]) -> io::Result<()> {
        let is_run = is_command(words);
        let was_gathering = self.client.is_in_multi();
        let began = self.shared.now();
        self.waited = Duration::ZERO;
        self.take(words).await?;
        self.finish_batch().await?;
        self.slow.clear();
        // What is gathered is not run yet: EXEC is noted for all of it.
        if is_run && !(was_gathering && self.client.is_in_multi()) {
            self.slow.push(Slow {
                took: self
                    .shared
                    .now()
                    .saturating_sub(began)
                    .saturating_sub(self.waited),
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
            if requests.args_into(slow.first, &mut words) {
                let entry = &self.client.entry;
                let who = (entry.origin.to_string(), entry.attributes().name);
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

impl<H: Host> Shared<H> {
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
        let (live, now) = (&self.live, self.hub.host().unix_time());
        let noted_us = live.get(Setting::SlowLogLogSlowerThan);
        if u64::try_from(noted_us).is_ok_and(|us| took >= Duration::from_micros(us)) {
            let limits = SlowLogLimits {
                entries: live.size(Setting::SlowLogMaxLen),
                arguments: live.size(Setting::SlowLogEntryMaxArgc),
                argument_bytes: live.size(Setting::SlowLogEntryMaxStringLen),
            };
            let more = commands.saturating_sub(1);
            self.slow_log.note(words, more, took, who, limits, now);
        }
        let watched_ms = live.get(Setting::LatencyMonitorThreshold);
        let watched = u64::try_from(watched_ms).ok().filter(|ms| *ms > 0);
        if watched.is_some_and(|ms| took >= Duration::from_millis(ms)) {
            self.latency.note("command", took, now);
        }
    }
}
