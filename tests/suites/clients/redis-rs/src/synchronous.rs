//! The synchronous client: a thread and a connection for each worker.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use redis::cluster::{ClusterClient, ClusterConnection, cluster_pipe};
use redis::cluster_routing::RoutingInfo;
use redis::{Cmd, Commands, FromRedisValue, RedisResult, Value as Reply};
use serde_json::Value;

use crate::ledger::{Ledger, verify_report};
use crate::{Client, WORKER_COUNT, checks, client, value_of};

const NAME: &str = "redis-rs-sync";

/// Client under test that uses redis-rs's blocking cluster connections.
pub struct SyncClient {
    addresses: Vec<String>,
    client: ClusterClient,
    ledgers: Vec<Arc<Mutex<Ledger>>>,
    workers: Vec<JoinHandle<()>>,
}

impl SyncClient {
    /// Connects, or panics.
    pub fn connect(addresses: &[&str]) -> Self {
        Self {
            addresses: addresses
                .iter()
                .map(|&address| address.to_owned())
                .collect(),
            client: client(addresses),
            ledgers: Vec::new(),
            workers: Vec::new(),
        }
    }

    fn connection(&self) -> ClusterConnection {
        self.client
            .get_connection()
            .expect("the cluster is reachable")
    }
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().expect("no worker panics")
}

fn run_worker(
    connection: &mut ClusterConnection,
    worker: usize,
    prefix: &str,
    ledger: &Mutex<Ledger>,
) {
    for number in 0_u64.. {
        if lock(ledger).is_stopping {
            return;
        }
        let key = format!("{prefix}:{worker}:{number}");
        let result = connection.set(&key, value_of(&key));
        let mut succeeded = lock(ledger).record_write(worker, &key, result);
        if succeeded {
            let read = connection.get(&key);
            succeeded = lock(ledger).record_read(worker, &key, read);
        }
        sleep(Duration::from_millis(if succeeded { 10 } else { 20 }));
    }
}

impl Client for SyncClient {
    fn plain(&mut self) -> Value {
        checks::run(NAME, "pipe", &self.addresses, &mut self.connection())
    }

    fn start_load(&mut self, phase: &str) {
        let ledger = Arc::new(Mutex::new(Ledger::new()));
        self.ledgers.push(Arc::clone(&ledger));
        for worker in 0..WORKER_COUNT {
            let (mut connection, ledger) = (self.connection(), Arc::clone(&ledger));
            let prefix = format!("{NAME}:{phase}");
            self.workers.push(spawn(move || {
                run_worker(&mut connection, worker, &prefix, &ledger)
            }));
        }
        while !lock(&ledger).has_started() {
            sleep(Duration::from_millis(10));
        }
    }

    fn stop_load(&mut self) -> Value {
        let ledger = self.ledgers.last().expect("workers were started");
        lock(ledger).stop();
        for worker in self.workers.drain(..) {
            worker.join().expect("no worker panics");
        }
        lock(ledger).report()
    }

    fn verify(&mut self) -> Value {
        let mut connection = self.connection();
        let keys = self
            .ledgers
            .iter()
            .flat_map(|ledger| lock(ledger).acknowledged.clone());
        verify_report(keys.map(|key| (key.clone(), connection.get(key))).collect())
    }
}

impl checks::Sender for ClusterConnection {
    fn send(&mut self, command: Cmd) -> RedisResult<Reply> {
        command.query(self)
    }

    fn send_to(&mut self, command: Cmd, routing: RoutingInfo) -> RedisResult<Reply> {
        self.route_command(&command, routing)
    }

    fn pipeline(&mut self, commands: &[Cmd]) -> RedisResult<Vec<Reply>> {
        let mut pipeline = cluster_pipe();
        for command in commands {
            pipeline.add_command(command.clone());
        }
        let replies: Reply = pipeline.query(self)?;
        Ok(Vec::from_redis_value(replies)?)
    }
}
