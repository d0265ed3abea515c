//! Runs a workload of the [catalog](super::catalog), with one batch in flight on each connection.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use trilith_tests::{Client, Reply};

use super::batch::{ItemOrder, RequestBatch, Values};
use super::catalog::Workload;
use super::{Config, Generator, Request, Source, Stats};

pub const CONNECTIONS: usize = 50;

const FILL_ITERATIONS_PER_BATCH: usize = 32;

/// The clients of one workload on one server.
pub struct WorkloadClients {
    generator: Generator,
    batches: Batches,
    items: u64,
    /// The digest of the workload's script.
    sha: String,
}

impl WorkloadClients {
    /// Spreads the connections evenly over `addresses`, and writes the workload's data set.
    pub fn prepare(addresses: &[SocketAddr], workload: &Workload, keys: u64) -> io::Result<Self> {
        let mut sha = String::new();
        if let Some(script) = workload.script {
            for &address in addresses {
                sha = load_script(address, script)?;
            }
        }
        let items = keys.div_ceil(workload.keys_per_item);
        let config = Config {
            clients: CONNECTIONS,
            ..Config::default()
        };
        let mut generator = Generator::connect(addresses, config)?;
        let mut batches = Batches {
            batch: RequestBatch::new(workload.fill, FILL_ITERATIONS_PER_BATCH, items, &sha)?,
            values: Values::new(items),
            order: ItemOrder::Sequential,
            remaining: items.div_ceil(FILL_ITERATIONS_PER_BATCH as u64),
        };
        generator.run(&mut batches)?;
        (batches.order, batches.remaining) = (ItemOrder::Random, u64::MAX);
        let mut clients = Self {
            generator,
            batches,
            items,
            sha,
        };
        clients.set_iteration(workload.iteration, workload.iterations_per_batch)?;
        Ok(clients)
    }

    /// Replaces the commands that the clients repeat, `per_batch` times in each round trip.
    pub fn set_iteration(&mut self, commands: &[&str], per_batch: usize) -> io::Result<()> {
        self.batches.batch = RequestBatch::new(commands, per_batch, self.items, &self.sha)?;
        Ok(())
    }

    pub fn run(&mut self, duration: Duration) -> io::Result<Stats> {
        self.generator.run_for(&mut self.batches, duration)
    }
}

struct Batches {
    batch: RequestBatch,
    values: Values,
    order: ItemOrder,
    remaining: u64,
}

impl Source for Batches {
    fn next(&mut self, _client: usize) -> Option<Request<'_>> {
        self.remaining = self.remaining.checked_sub(1)?;
        Some(Request {
            commands: self.batch.commands(),
            bytes: self.batch.update(&mut self.values, self.order).into(),
            range: 0,
            id: 0,
        })
    }
}

/// Loads a script, and returns its SHA-1 digest.
fn load_script(address: SocketAddr, script: &str) -> io::Result<String> {
    match Client::connect(address)?.call(&["SCRIPT", "LOAD", script])? {
        Reply::Bulk(sha) => Ok(String::from_utf8_lossy(&sha).into_owned()),
        other => Err(io::Error::other(format!("SCRIPT LOAD: {other:?}"))),
    }
}
