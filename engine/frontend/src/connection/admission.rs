//! Admission checks before a command runs (ACLs, busy scripts, CLIENT PAUSE), and recording of slow commands afterwards.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::subcommand;
use trilith_redis::command::table::{Flag, find};
use trilith_redis::resp::Requests;
use trilith_session::Precheck;

use super::{Connection, SlowBatch};
use crate::command_stats::SlowLogLimits;
use crate::live_settings::Setting;
use crate::scripting::declared_flags;
use crate::wait::sleep;
use crate::{Host, Shared};

impl<H: Host> Connection<H> {
    /// Returns whether a command may run, after waiting out any pause. If not, it has been rejected, or the connection is
    /// closing.
    #[cold]
    pub(super) async fn admit(&mut self, args: &[Bytes]) -> io::Result<bool> {
        if self.shared.hub.prechecks.contains(Precheck::Access) && !self.is_allowed(args) {
            return Ok(false);
        }
        if self.shared.hub.prechecks.contains(Precheck::Script) && self.reject_if_busy(args) {
            return Ok(false);
        }
        if self.shared.hub.prechecks.contains(Precheck::Pause) {
            if !self.await_pause(args).await? {
                self.closing = true;
                return Ok(false);
            }
            // Permissions may have been revoked during the pause.
            if self.shared.hub.prechecks.contains(Precheck::Access) && !self.is_allowed(args) {
                return Ok(false);
            }
        }
        if self.shared.hub.prechecks.contains(Precheck::Monitor) && is_valid_command(args) {
            let (hub, client) = (&self.shared.hub, &self.client);
            let line = hub.monitor_line(args, client.database(), Some(&client.entry.origin));
            hub.feed_monitors(&line);
        }
        Ok(true)
    }

    /// Replies BUSY while a script exceeds `busy-reply-threshold`, unless the command is allowed then. Returns whether it
    /// did.
    fn reject_if_busy(&mut self, args: &[Bytes]) -> bool {
        let Some(spec) = args.first().and_then(|name| find(name)) else {
            return false;
        };
        let flags = subcommand(args).map_or(spec.flags, |spec| spec.flags);
        let Shared { settings, hub, .. } = &*self.shared;
        match self.shared.scripts.running.busy_error(settings, hub) {
            Some(busy) if !flags.contains(&Flag::AllowBusy) => self.reject(busy),
            _ => return false,
        }
        true
    }

    pub(super) fn is_allowed(&mut self, args: &[Bytes]) -> bool {
        match self.client.authorize(args) {
            Ok(()) => return true,
            Err(Some(reply)) => self.reject(reply),
            Err(None) => self.closing = true,
        }
        false
    }

    /// Waits while CLIENT PAUSE delays a command. Returns `false` if the connection has closed meanwhile: the command must
    /// not run, as its client may have retried it elsewhere.
    async fn await_pause(&mut self, args: &[Bytes]) -> io::Result<bool> {
        let hub = Arc::clone(&self.shared.hub);
        let scripts = &self.shared.scripts;
        let libraries = scripts.libraries.current(&self.host).await;
        let class = self.client.pause_class(args, &|args| {
            Some(!declared_flags(args, scripts, &libraries)?.no_writes)
        });
        let Some(class) = class.filter(|&class| hub.pause_remaining(class).is_some()) else {
            return Ok(true);
        };
        // Earlier commands are not delayed.
        self.finish_batch().await?;
        self.client.record_activity(self.last_command, 0, 0);
        self.client.entry.set_paused(true, hub.clients.now_s());
        let host = self.host.clone();
        let mut unpaused = pin!(hub.wait_unpaused(class, |time| sleep(&host, time)));
        let mut is_over = false;
        while self.flush_while_blocked().await? {
            if is_over {
                self.client.entry.set_paused(false, hub.clients.now_s());
                return Ok(true);
            }
            is_over = self.await_activity(&mut unpaused).await?;
        }
        Ok(false)
    }

    /// Executes a request in a batch of its own and records its duration, however short, for the slow log.
    #[cold]
    pub(super) async fn dispatch_timed(&mut self, args: &mut [Bytes]) -> io::Result<()> {
        let is_valid = is_valid_command(args);
        let was_in_multi = self.client.is_in_multi();
        let start = self.shared.now();
        self.blocked_time = Duration::ZERO;
        self.dispatch(args).await?;
        self.finish_batch().await?;
        self.slow_batches.clear();
        // A command queued by MULTI has not run yet; its time is logged with EXEC.
        if is_valid && !(was_in_multi && self.client.is_in_multi()) {
            let elapsed = self.shared.now().saturating_sub(start);
            self.slow_batches.push(SlowBatch {
                elapsed: elapsed.saturating_sub(self.blocked_time),
                commands: 1,
                first_request: self.request_index,
            });
        }
        Ok(())
    }

    /// Records the pending slow batches in the slow log and the latency monitor.
    pub(super) fn record_slow(&mut self, requests: &Requests) {
        for slow in std::mem::take(&mut self.slow_batches) {
            let mut args = Vec::new();
            if requests.args_into(slow.first_request, &mut args) {
                let entry = &self.client.entry;
                let client = (entry.origin.to_string(), entry.attributes().name);
                self.shared.record_slow(&args, &slow, client);
            }
        }
    }
}

/// Whether `args` names a known command and has a valid arity. No other request is executed.
fn is_valid_command(args: &[Bytes]) -> bool {
    let spec = args.first().and_then(|name| find(name));
    spec.is_some_and(|spec| spec.accepts(args.len()))
}

impl<H: Host> Shared<H> {
    /// The lower of the thresholds of the slow log and the latency monitor; `None` if both are disabled.
    pub fn slow_threshold(&self) -> Option<Duration> {
        let slow_log_us = self.settings.get(Setting::SlowLogLogSlowerThan);
        let monitor_ms = self.settings.get(Setting::LatencyMonitorThreshold);
        let slow_log = u64::try_from(slow_log_us).ok().map(Duration::from_micros);
        let monitor = u64::try_from(monitor_ms).ok().filter(|ms| *ms > 0);
        let monitor = monitor.map(Duration::from_millis);
        match (slow_log, monitor) {
            (Some(slow_log), Some(monitor)) => Some(slow_log.min(monitor)),
            (slow_log, monitor) => slow_log.or(monitor),
        }
    }

    fn record_slow(&self, args: &[Bytes], slow: &SlowBatch, client: (String, Bytes)) {
        let elapsed = slow.elapsed;
        let (settings, now) = (&self.settings, self.hub.host().unix_time());
        let slow_log_us = settings.get(Setting::SlowLogLogSlowerThan);
        if u64::try_from(slow_log_us).is_ok_and(|us| elapsed >= Duration::from_micros(us)) {
            let limits = SlowLogLimits {
                entries: settings.get_usize(Setting::SlowLogMaxLen),
                arguments: settings.get_usize(Setting::SlowLogEntryMaxArgc),
                argument_bytes: settings.get_usize(Setting::SlowLogEntryMaxStringLen),
            };
            let others = slow.commands.saturating_sub(1);
            self.slow_log
                .record(args, others, elapsed, client, limits, now);
        }
        let monitor_ms = settings.get(Setting::LatencyMonitorThreshold);
        let monitor = u64::try_from(monitor_ms).ok().filter(|ms| *ms > 0);
        if monitor.is_some_and(|ms| elapsed >= Duration::from_millis(ms)) {
            self.latency.record("command", elapsed, now);
        }
    }
}
