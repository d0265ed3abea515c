//! The synchronous client: a thread and a connection for each worker.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use redis::cluster::{ClusterClient, ClusterConnection, cluster_pipe};
use redis::cluster_routing::RoutingInfo;
use redis::{Cmd, Commands, FromRedisValue, RedisResult, Value as Reply};
use serde_json::Value;

use crate::recorder::{Recorder, verify_report};
use crate::{Client, WORKER_COUNT, checks, client, value_of};

const NAME: &str = "redis-rs-sync";

/// Client under test that uses redis-rs's blocking cluster connections.
pub struct SyncClient {
    addresses: Vec<String>,
    client: ClusterClient,
    recorders: Vec<Arc<Mutex<Recorder>>>,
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
            recorders: Vec::new(),
            workers: Vec::new(),
        }
    }

    fn connection(&self) -> ClusterConnection {
        self.client
            .get_connection()
            .expect("the cluster is reachable")
    }
}

fn lock(recorder: &Mutex<Recorder>) -> MutexGuard<'_, Recorder> {
    recorder.lock().expect("no worker panics")
}

fn run_worker(
    connection: &mut ClusterConnection,
    worker: usize,
    prefix: &str,
    recorder: &Mutex<Recorder>,
) {
    for number in 0_u64.. {
        if lock(recorder).is_stopping {
            return;
        }
        let key = format!("{prefix}:{worker}:{number}");
        let result = connection.set(&key, value_of(&key));
        let mut succeeded = lock(recorder).record_write(worker, &key, result);
        if succeeded {
            let read = connection.get(&key);
            succeeded = lock(recorder).record_read(worker, &key, read);
        }
        sleep(Duration::from_millis(if succeeded { 10 } else { 20 }));
    }
}

impl Client for SyncClient {
    fn run_checks(&mut self) -> Value {
        checks::run(NAME, "pipe", &self.addresses, &mut self.connection())
    }

    fn start_load(&mut self, phase: &str) {
        let recorder = Arc::new(Mutex::new(Recorder::new()));
        self.recorders.push(Arc::clone(&recorder));
        for worker in 0..WORKER_COUNT {
            let (mut connection, recorder) = (self.connection(), Arc::clone(&recorder));
            let prefix = format!("{NAME}:{phase}");
            self.workers.push(spawn(move || {
                run_worker(&mut connection, worker, &prefix, &recorder)
            }));
        }
        while !lock(&recorder).has_started() {
            sleep(Duration::from_millis(10));
        }
    }

    fn stop_load(&mut self) -> Value {
        let recorder = self.recorders.last().expect("workers were started");
        lock(recorder).stop();
        for worker in self.workers.drain(..) {
            worker.join().expect("no worker panics");
        }
        lock(recorder).report()
    }

    fn verify(&mut self) -> Value {
        let mut connection = self.connection();
        let keys = self
            .recorders
            .iter()
            .flat_map(|recorder| lock(recorder).acknowledged.clone());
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
