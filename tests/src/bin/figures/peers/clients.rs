//! Clients for what redis-benchmark cannot do: mixed commands, random ranks, and commands that depend on replies.

use std::io;
use std::net::SocketAddr;
use std::thread::scope;
use std::time::Instant;

use trilith::random::Random;
use trilith_tests::{Client, Reply};

use super::Options;
use super::report::Speed;
use crate::figures::Latencies;

/// Elements of one command that fills a server.
pub const AT_ONCE: u64 = 100;

/// Elements that are sent in one piece when a server is filled.
const FILL_BATCH: u64 = 2_000;

/// What a client repeats.
pub type Script = fn(&mut Caller, &mut Random, &Options) -> io::Result<()>;

/// A connection that counts its commands and times its batches.
pub struct Caller {
    client: Client,
    commands: u64,
    latencies: Latencies,
}

impl Caller {
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        Ok(Self {
            client: Client::connect(address)?,
            commands: 0,
            latencies: Latencies::new(),
        })
    }

    /// Sends commands, their words separated by blanks, in one piece. Fails if a reply is an error.
    pub fn call(&mut self, lines: impl IntoIterator<Item = String>) -> io::Result<Vec<Reply>> {
        let lines: Vec<String> = lines.into_iter().collect();
        let commands: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
        let sent = Instant::now();
        let replies = self.client.pipeline(&commands)?;
        self.latencies.record(sent.elapsed());
        self.commands += commands.len() as u64;
        for (words, reply) in commands.iter().zip(&replies) {
            if let Reply::Error(error) = reply {
                return Err(io::Error::other(format!("{}: {error}", words[0])));
            }
        }
        Ok(replies)
    }
}

/// Runs a script on `count` connections for one turn, at least once on each. Every server gets the same choices.
pub fn run(
    address: SocketAddr,
    count: u16,
    script: Script,
    round: usize,
    options: &Options,
) -> io::Result<Speed> {
    let callers = (0..count).map(|_| Caller::connect(address));
    let mut callers = callers.collect::<io::Result<Vec<_>>>()?;
    let start = Instant::now();
    let repeat = |caller: &mut Caller, seed| -> io::Result<()> {
        let mut random = Random::new(seed);
        while caller.commands == 0 || start.elapsed() < options.turn() {
            script(caller, &mut random, options)?;
        }
        Ok(())
    };
    scope(|scope| {
        let seeded = callers.iter_mut().zip((round as u64) << 16..);
        let threads: Vec<_> = seeded
            .map(|(caller, seed)| scope.spawn(move || repeat(caller, seed)))
            .collect();
        let ended = |_| io::Error::other("a client ended");
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(ended)?)
    })?;
    let seconds = start.elapsed().as_secs_f64();
    let commands = callers.iter().map(|caller| caller.commands).sum();
    let mut latencies = Latencies::new();
    callers
        .iter()
        .for_each(|caller| latencies.add(&caller.latencies));
    Ok(Speed {
        commands,
        per_second: commands as f64 / seconds,
        p99_ms: latencies.quantile(0.99),
    })
}

/// Writes `count` elements, by commands that begin with `head` and have the `words` of `at_once` elements each.
pub fn fill(
    address: SocketAddr,
    head: &str,
    at_once: u64,
    count: u64,
    words: impl Fn(u64) -> String,
) -> io::Result<()> {
    let mut caller = Caller::connect(address)?;
    for from in (0..count).step_by(FILL_BATCH as usize) {
        let elements: Vec<String> = (from..count.min(from + FILL_BATCH)).map(&words).collect();
        caller.call(
            elements
                .chunks(at_once as usize)
                .map(|some| format!("{head} {}", some.join(" "))),
        )?;
    }
    Ok(())
}

/// A value of which half compresses away.
pub fn value(seed: u64, options: &Options) -> String {
    let mut random = Random::new(seed);
    let mut value = String::with_capacity(options.value_bytes + 16);
    while value.len() < options.value_bytes.div_ceil(2) {
        value += &format!("{:016x}", random.next());
    }
    value.truncate(options.value_bytes.div_ceil(2));
    value.extend_from_within(..options.value_bytes / 2);
    value
}
