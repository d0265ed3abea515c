//! redis-benchmark, which comes with Redis.

use std::io;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Bytes of the keys of its own tests.
pub const KEY_BYTES: u64 = 16;

/// The `keys` for commands on small collections: there are its cube of them, with up to so many elements.
pub const SMALL: u64 = 20;

pub const HSET: &str = "HSET hash:### # #";
pub const HGET: &str = "HGET hash:### #";
/// New sets for each run: adding a member that is there writes nothing.
pub const SADD: &str = "SADD set@:### #";
pub const ZADD: &str = "ZADD zset:### # #";

/// What it is told.
pub struct Benchmark {
    /// Its tests, such as `set,get`; or a command, with `#` for a number below `keys` and `@` for that of the run.
    pub tests: &'static str,
    /// Requests of each test.
    pub requests: u64,
    pub clients: usize,
    /// Commands that a client sends in one piece.
    pub pipeline: usize,
    /// How many keys it chooses from.
    pub keys: u64,
    pub value_bytes: usize,
}

/// What it says of one test.
pub struct Measured {
    /// SET or GET.
    pub test: String,
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
}

impl Benchmark {
    /// Runs it on one server, or on the cluster that this belongs to: a figure a test, in their order.
    pub fn run(&self, address: SocketAddr, in_cluster: bool) -> io::Result<Vec<Measured>> {
        let mut command = Command::new("redis-benchmark");
        command
            .args(["-h", &address.ip().to_string()])
            .args(["-p", &address.port().to_string()])
            .args(["-n", &self.requests.to_string()])
            .args(["-c", &self.clients.to_string()])
            .args(["-P", &self.pipeline.to_string()])
            .args(["-r", &self.keys.to_string()])
            .args(["-d", &self.value_bytes.to_string()])
            .arg("--csv")
            .stdin(Stdio::null());
        if in_cluster {
            command.arg("--cluster");
        }
        command.args(self.test_arguments());
        let output = command.output()?;
        let out = String::from_utf8_lossy(&output.stdout);
        let measured: Vec<Measured> = out.lines().filter_map(read).collect();
        if output.status.success() && measured.len() == self.tests.split(',').count() {
            return Ok(measured);
        }
        let error = String::from_utf8_lossy(&output.stderr);
        Err(io::Error::other(format!(
            "redis-benchmark, {}: {}\n{out}{error}",
            self.tests, output.status
        )))
    }

    fn test_arguments(&self) -> Vec<String> {
        static RUNS: AtomicU64 = AtomicU64::new(0);
        if !self.tests.contains(' ') {
            return vec!["-t".into(), self.tests.into()];
        }
        let run = RUNS.fetch_add(1, Relaxed).to_string();
        let line = self.tests.replace('#', "__rand_int__").replace('@', &run);
        line.split(' ').map(String::from).collect()
    }

    /// Runs its only test on one server.
    pub fn run_one(&self, address: SocketAddr) -> io::Result<Measured> {
        let mut measured = self.run(address, false)?;
        measured
            .pop()
            .ok_or_else(|| io::Error::other("redis-benchmark was given no test"))
    }
}

/// The name of a test's command.
pub fn command_of(test: &str) -> String {
    test.split(' ').next().unwrap_or(test).to_uppercase()
}

/// One of its lines: `"SET","123.45","avg","min","p50","p95","p99","max"`.
fn read(line: &str) -> Option<Measured> {
    let cells: Vec<&str> = line.split(',').map(|cell| cell.trim_matches('"')).collect();
    let figure = |at: usize| cells.get(at).and_then(|cell| cell.parse().ok());
    Some(Measured {
        test: (*cells.first()?).to_owned(),
        per_second: figure(1)?,
        p50_ms: figure(4)?,
        p99_ms: figure(6)?,
    })
}
