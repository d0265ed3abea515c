//! The asynchronous client: tasks that share one connection.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use redis::cluster_async::ClusterConnection;
use redis::cluster_routing::RoutingInfo;
use redis::{AsyncCommands, Cmd, RedisResult, Value as Reply, pipe};
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::recorder::{Recorder, verify_report};
use crate::{Client, WORKER_COUNT, checks, client, value_of};

const NAME: &str = "redis-rs-async";

/// Client under test that uses redis-rs's asynchronous cluster connection.
pub struct AsyncClient {
    addresses: Vec<String>,
    runtime: Runtime,
    connection: ClusterConnection,
    recorders: Vec<Arc<Mutex<Recorder>>>,
    workers: Vec<JoinHandle<()>>,
}

impl AsyncClient {
    /// Connects, or panics.
    pub fn connect(addresses: &[&str]) -> Self {
        let runtime = Runtime::new().expect("the runtime starts");
        let connection = runtime.block_on(client(addresses).get_async_connection());
        Self {
            addresses: addresses
                .iter()
                .map(|&address| address.to_owned())
                .collect(),
            connection: connection.expect("the cluster is reachable"),
            runtime,
            recorders: Vec::new(),
            workers: Vec::new(),
        }
    }
}

fn lock(recorder: &Mutex<Recorder>) -> MutexGuard<'_, Recorder> {
    recorder.lock().expect("no worker panics")
}

async fn run_worker(
    mut connection: ClusterConnection,
    worker: usize,
    prefix: String,
    recorder: Arc<Mutex<Recorder>>,
) {
    for number in 0_u64.. {
        if lock(&recorder).is_stopping {
            return;
        }
        let key = format!("{prefix}:{worker}:{number}");
        let result = connection.set(&key, value_of(&key)).await;
        let mut succeeded = lock(&recorder).record_write(worker, &key, result);
        if succeeded {
            let read = connection.get(&key).await;
            succeeded = lock(&recorder).record_read(worker, &key, read);
        }
        sleep(Duration::from_millis(if succeeded { 10 } else { 20 })).await;
    }
}

impl Client for AsyncClient {
    fn run_checks(&mut self) -> Value {
        let mut sender = BlockingSender {
            runtime: &self.runtime,
            connection: self.connection.clone(),
        };
        checks::run(NAME, "{pipe}", &self.addresses, &mut sender)
    }

    fn start_load(&mut self, phase: &str) {
        let recorder = Arc::new(Mutex::new(Recorder::new()));
        self.recorders.push(Arc::clone(&recorder));
        for worker in 0..WORKER_COUNT {
            let prefix = format!("{NAME}:{phase}");
            let task = run_worker(
                self.connection.clone(),
                worker,
                prefix,
                Arc::clone(&recorder),
            );
            self.workers.push(self.runtime.spawn(task));
        }
        while !lock(&recorder).has_started() {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn stop_load(&mut self) -> Value {
        let recorder = self.recorders.last().expect("workers were started");
        lock(recorder).stop();
        for worker in self.workers.drain(..) {
            self.runtime.block_on(worker).expect("no worker panics");
        }
        lock(recorder).report()
    }

    fn verify(&mut self) -> Value {
        let keys = self
            .recorders
            .iter()
            .flat_map(|recorder| lock(recorder).acknowledged.clone());
        let mut connection = self.connection.clone();
        self.runtime.block_on(async {
            let mut read = Vec::new();
            for key in keys {
                let value = connection.get(&key).await;
                read.push((key, value));
            }
            verify_report(read)
        })
    }
}

struct BlockingSender<'a> {
    runtime: &'a Runtime,
    connection: ClusterConnection,
}

impl checks::Sender for BlockingSender<'_> {
    fn send(&mut self, command: Cmd) -> RedisResult<Reply> {
        self.runtime
            .block_on(command.query_async(&mut self.connection))
    }

    fn send_to(&mut self, command: Cmd, routing: RoutingInfo) -> RedisResult<Reply> {
        self.runtime
            .block_on(self.connection.route_command(command, routing))
    }

    /// All keys in a pipeline must hash to one slot.
    fn pipeline(&mut self, commands: &[Cmd]) -> RedisResult<Vec<Reply>> {
        let mut pipeline = pipe();
        for command in commands {
            pipeline.add_command(command.clone());
        }
        self.runtime
            .block_on(pipeline.query_async(&mut self.connection))
    }
}
