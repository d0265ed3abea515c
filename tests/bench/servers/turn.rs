//! One server's timed run in one round of a comparison, and the ratios between servers.
//!
//! Throughput is never compared across rounds, because the machine's speed changes between them.

use std::io;
use std::time::Duration;

use serde_json::{Value, json};
use trilith_tests::process::processor_time;

use crate::deployment::Deployment;
use crate::load::WorkloadClients;
use crate::metrics::median;
use crate::programs::{Program, turn_order};

/// The measurements of one turn.
#[derive(Clone)]
pub struct Turn {
    pub commands: u64,
    pub seconds: f64,
    /// The p99 round-trip time of a batch.
    pub p99_ms: f64,
    /// The server's processor time, until it was idle again.
    pub server_seconds: f64,
    /// The part of the work that a Trilith node does serially, in its applier. 0 for other servers.
    pub apply_seconds: f64,
    pub generator_seconds: f64,
}

impl Turn {
    /// Runs the clients for `duration`. With `awaits_idle`, the background work that follows counts as processor time.
    pub fn run(
        clients: &mut WorkloadClients,
        server: &Deployment,
        duration: Duration,
        awaits_idle: bool,
    ) -> io::Result<Self> {
        let own_pid = std::process::id();
        let (server_before, own_before) = (server.processor_time()?, processor_time(own_pid)?);
        let apply_before = server.apply_seconds()?;
        let stats = clients.run(duration)?;
        let generator_time = processor_time(own_pid)?.saturating_sub(own_before);
        if awaits_idle {
            server.await_idle()?;
        }
        let server_time = server.processor_time()?.saturating_sub(server_before);
        Ok(Self {
            commands: stats.commands,
            seconds: stats.elapsed.as_secs_f64(),
            p99_ms: stats.latencies.quantile_ms(0.99),
            server_seconds: server_time.as_secs_f64(),
            apply_seconds: server.apply_seconds()? - apply_before,
            generator_seconds: generator_time.as_secs_f64(),
        })
    }

    pub fn per_second(&self) -> f64 {
        self.commands as f64 / self.seconds
    }

    pub fn json(&self) -> Value {
        json!({
            "commands": self.commands,
            "per_second": self.per_second(),
            "p99_ms": self.p99_ms,
            "processor_seconds": self.server_seconds,
            "apply_seconds": self.apply_seconds,
            "generator_processor_seconds": self.generator_seconds,
        })
    }
}

/// The turns of all servers, indexed by server and round. The first server is Trilith.
pub struct Turns(pub Vec<Vec<Turn>>);

impl Turns {
    /// Runs `rounds` rounds, in each of which `run` gives every program a turn. An error starts with the server's name.
    pub fn take(
        programs: &[Program],
        rounds: u16,
        mut run: impl FnMut(usize) -> io::Result<Turn>,
    ) -> io::Result<Self> {
        let mut turns = vec![Vec::new(); programs.len()];
        for index in (0..rounds).flat_map(|round| turn_order(programs.len(), round)) {
            turns[index].push(run(index).map_err(|error| programs[index].annotate_error(&error))?);
        }
        Ok(Self(turns))
    }

    /// Trilith's throughput as a multiple of the fastest of `others`: the lowest median of per-round ratios.
    pub fn throughput_ratio(&self, others: &[usize]) -> f64 {
        let ratio = |&other: &usize| {
            let rounds = self.0[0].iter().zip(&self.0[other]);
            median(rounds.map(|(trilith, peer)| trilith.per_second() / peer.per_second()))
        };
        others.iter().map(ratio).fold(f64::NAN, f64::min)
    }

    /// Trilith's processor time per command as a multiple of the lowest of `others`.
    pub fn processor_ratio(&self, others: &[usize]) -> f64 {
        let others = others.iter().map(|&other| processor_us(&self.0[other]));
        processor_us(&self.0[0]) / others.fold(f64::NAN, f64::min)
    }
}

/// Returns the CPU time per command over all rounds. A median would omit background work that only some turns trigger.
pub fn processor_us(turns: &[Turn]) -> f64 {
    let seconds: f64 = turns.iter().map(|turn| turn.server_seconds).sum();
    let commands: u64 = turns.iter().map(|turn| turn.commands).sum();
    seconds * 1e6 / commands as f64
}

/// Returns the applier's time as a fraction of the processor time, over all rounds.
pub fn serial_share(turns: &[Turn]) -> f64 {
    let sum = |seconds: fn(&Turn) -> f64| turns.iter().map(seconds).sum::<f64>();
    sum(|turn| turn.apply_seconds) / sum(|turn| turn.server_seconds)
}
