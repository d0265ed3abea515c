//! Tests redis-rs's asynchronous or synchronous cluster client with its default options: `trilith-redis-rs ADDRESSES
//! async|sync`. The test runner's README describes the commands and responses.

mod asynchronous;
mod checks;
mod recorder;
mod synchronous;

use std::io::{BufRead, stdin};

use serde_json::{Value, json};

const WORKER_COUNT: usize = 4;

/// A client that executes the test runner's commands.
trait Client {
    /// Runs the feature checks (the runner's `plain` command), and returns their results.
    fn run_checks(&mut self) -> Value;
    /// Starts workers that write keys and read them back, and waits until they are running.
    fn start_load(&mut self, phase: &str);
    /// Stops the workers.
    fn stop_load(&mut self) -> Value;
    /// Reads back all acknowledged writes.
    fn verify(&mut self) -> Value;
}

fn run_commands(client: &mut dyn Client) {
    for line in stdin().lock().lines().map_while(Result::ok) {
        let response = match line.split_once(' ').unwrap_or((&line, "")) {
            ("plain", _) => client.run_checks(),
            ("load", phase) => {
                client.start_load(phase);
                json!({})
            }
            ("end", _) => client.stop_load(),
            ("verify", _) => client.verify(),
            _ => panic!("unknown command {line:?}"),
        };
        println!("{response}");
    }
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [addresses, mode] = arguments.as_slice() else {
        panic!("usage: trilith-redis-rs ADDRESSES async|sync");
    };
    let addresses: Vec<&str> = addresses.split(',').collect();
    match mode.as_str() {
        "async" => run_commands(&mut asynchronous::AsyncClient::connect(&addresses)),
        "sync" => run_commands(&mut synchronous::SyncClient::connect(&addresses)),
        _ => panic!("unknown mode {mode:?}"),
    }
}

fn client(addresses: &[&str]) -> redis::cluster::ClusterClient {
    let addresses = addresses
        .iter()
        .map(|address| format!("redis://{address}/"));
    let builder = redis::cluster::ClusterClient::builder(addresses);
    let builder = match std::env::var("RESP").as_deref() {
        Ok("2") => builder.use_protocol(redis::ProtocolVersion::RESP2),
        Ok("3") => builder.use_protocol(redis::ProtocolVersion::RESP3),
        _ => builder,
    };
    builder.build().expect("the addresses are valid")
}

/// Returns a value that is unique to `key`.
fn value_of(key: &str) -> String {
    format!("value of {key}")
}
