//! The generator's event loop, which paces the requests and records their outcomes.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::time::{Duration, Instant};

use mio::Events;

use super::pool::Pool;
use super::{Call, Pacing, Source, Stats};

/// The interval at which an open-loop load sends its due requests. The poller rounds it up to about a millisecond.
const OPEN_LOOP_TICK: Duration = Duration::from_micros(500);

const MAX_EVENTS: usize = 256;

/// One run of a source on the pool's connections.
pub struct Run<'a, S, F> {
    pool: &'a mut Pool,
    source: &'a mut S,
    /// Given the elapsed time, returns whether to keep sending.
    should_continue: F,
    stats: Stats,
    /// The clients that are waiting to send, earliest first.
    timers: BinaryHeap<Reverse<(Instant, usize)>>,
    /// When each client's last timer was due.
    last_due: Vec<Instant>,
    sent: u64,
    completed: u64,
    start: Instant,
}

impl<'a, S: Source, F: Fn(Duration) -> bool> Run<'a, S, F> {
    pub fn new(pool: &'a mut Pool, source: &'a mut S, should_continue: F) -> Self {
        let stats = Stats::default();
        let (start, clients) = (Instant::now(), pool.config.clients);
        let timers = match pool.config.pacing {
            Pacing::Pipelined(depth) => clients * depth,
            Pacing::Pause(_) | Pacing::Interval(_) => clients,
            Pacing::OpenLoop(_) => 1,
        };
        Self {
            pool,
            source,
            should_continue,
            stats,
            timers: (0..timers).map(|i| Reverse((start, i % clients))).collect(),
            last_due: vec![start; clients],
            sent: 0,
            completed: 0,
            start,
        }
    }

    /// Runs until every client is done and has its last reply.
    pub fn finish(mut self) -> io::Result<Stats> {
        let mut events = Events::with_capacity(MAX_EVENTS);
        loop {
            let now = Instant::now();
            self.pool.check_timers(now);
            while let Some(&Reverse((due, client))) = self.timers.peek()
                && due <= now
            {
                self.timers.pop();
                self.last_due[client] = due;
                self.wake(client, Instant::now());
            }
            self.record_completed()?;
            let next_due = self.timers.peek().map(|Reverse((due, _))| *due);
            if next_due.is_none() && self.completed == self.sent {
                self.stats.elapsed = self.start.elapsed();
                return Ok(self.stats);
            }
            self.pool.wait(&mut events, now, next_due)?;
            for event in &events {
                self.pool.handle(event);
                self.record_completed()?;
            }
        }
    }

    /// Sends a client's next request or, in an open loop, all requests that are due.
    fn wake(&mut self, client: usize, now: Instant) {
        let elapsed = now - self.start;
        let has_more = (self.should_continue)(elapsed);
        let Pacing::OpenLoop(per_second) = self.pool.config.pacing else {
            // Always send at least one request, so that even the shortest run has a result.
            if (has_more || self.sent == 0)
                && let Some(request) = self.source.next(client)
            {
                self.sent += 1;
                self.pool.send(client, request, now);
            }
            return;
        };
        let per_second = f64::from(per_second);
        while self.sent < (elapsed.as_secs_f64() * per_second) as u64
            && let Some(request) = self.source.next(client)
        {
            let due = self.start + Duration::from_secs_f64(self.sent as f64 / per_second);
            self.sent += 1;
            let client = request.range % self.pool.config.clients;
            self.pool.send(client, request, due);
        }
        if has_more {
            self.timers.push(Reverse((now + OPEN_LOOP_TICK, client)));
        }
    }

    fn record_completed(&mut self) -> io::Result<()> {
        while let Some(call) = self.pool.next_completed() {
            let now = Instant::now();
            self.completed += 1;
            self.stats.record(&call, now);
            self.source.complete(&call, now);
            self.schedule_next(&call, now)?;
        }
        Ok(())
    }

    fn schedule_next(&mut self, call: &Call, now: Instant) -> io::Result<()> {
        let config = &self.pool.config;
        if let (Some(error), None) = (&call.error, config.error_pause) {
            return Err(io::Error::other(format!("a request failed: {error}")));
        }
        let error_pause = config.error_pause.filter(|_| call.error.is_some());
        let due = match (config.pacing, error_pause) {
            (Pacing::OpenLoop(_), _) => return Ok(()),
            (Pacing::Interval(interval), pause) => {
                (self.last_due[call.client] + interval).max(now + pause.unwrap_or_default())
            }
            (_, Some(pause)) | (Pacing::Pause(pause), None) => now + pause,
            (Pacing::Pipelined(_), None) => {
                self.wake(call.client, now);
                return Ok(());
            }
        };
        self.timers.push(Reverse((due, call.client)));
        Ok(())
    }
}
