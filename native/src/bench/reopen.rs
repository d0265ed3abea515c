//! `trilith bench reopen`: how long after `kill -9` the first reply takes, with all keys there and the
//! memtables left full, for the embedded store and for the server.
//!
//! The store is filled and opened by processes of their own, so that nothing is warm and the kill is a
//! real one. Only processes started here are killed, by their handles.

use std::any::Any;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command as ChildCommand, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use trilith::command::{Command, Condition, Expiry, Reply, Set};
use trilith::ring::Quorum;
use trilith::ring::driver::{Consistency, DriverOptions, StartMode};
use trilith::{Db, Options, Stats};

use super::command::{empty, parse_bytes, scratch};
use super::keys::{Permutation, Random, mix, write_key};
use super::process::{disk_bytes, peak_resident_bytes_of};
use super::report::bytes;
use super::values::Values;
use crate::alone::{Node, open_in};
use crate::output::try_println;
use crate::{FileStorage, NativeRuntime, block_on};

/// Puts between two looks at the memtables.
const AT_ONCE: usize = 128;
/// How much of the largest memtable counts as full: a node freezes its own at three quarters of that, or later.
const FULL: f64 = 0.7;
/// How long a server may take to answer.
const PATIENCE: Duration = Duration::from_secs(60);

/// Measure the time to first reply when restarting after `kill -9` with full memtables.
#[derive(Clone, Debug, clap::Args)]
pub struct ReopenArgs {
    /// Number of keys in the data set.
    #[arg(long, default_value_t = 5_000_000)]
    pub keys: u64,

    /// Key size in bytes.
    #[arg(long, default_value_t = 16)]
    pub key_bytes: usize,

    /// Value size in bytes. Values compress to about half their size.
    #[arg(long, default_value_t = 100)]
    pub value_bytes: usize,

    /// Memory budget. Memtables reach their maximum size of 64 MiB with a budget of 576MiB or more.
    #[arg(long, value_name = "BYTES", default_value = "576MiB", value_parser = parse_bytes)]
    pub memory: u64,

    /// Number of times to fill the memtables, kill the process and reopen the store.
    #[arg(long, default_value_t = 3)]
    pub rounds: u32,

    /// Comma-separated list of modes to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "embedded,server"
    )]
    pub of: Vec<Kind>,

    /// Data directory, which must be empty and is deleted afterwards. Defaults to a new temporary directory.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,

    /// What a process that this one starts is to do.
    #[arg(long, value_enum, hide = true)]
    step: Option<StepKind>,
}

/// What is reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// Embedded store: time to open it and read one key.
    Embedded,
    /// Server: time from process start to the first GET reply.
    Server,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Embedded => "embedded",
            Self::Server => "server",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum StepKind {
    Fill,
    Open,
}

/// Runs `trilith bench reopen`.
pub fn run(args: &ReopenArgs) -> Result<(), String> {
    match (args.step, &args.of[..], &args.data) {
        (Some(StepKind::Fill), &[kind], Some(data)) => return fill_held(args, kind, data),
        (Some(StepKind::Open), _, Some(data)) => return open_embedded(args, data),
        _ => {}
    }
    try_println!(
        "keys: {}, key size: {} B, value size: {} B, memory: {}",
        args.keys,
        args.key_bytes,
        args.value_bytes,
        bytes(args.memory)
    )?;
    for &kind in &args.of {
        let path = args.data.clone().unwrap_or_else(|| scratch("reopen"));
        if args.data.is_some() && disk_bytes(&path) > 0 {
            return Err(format!(
                "data directory {} is not empty; pass an empty directory to --data",
                path.display()
            ));
        }
        empty(&path)?;
        let measured = (1..=args.rounds).try_for_each(|round| measure(args, kind, round, &path));
        let removed = empty(&path).and_then(|()| std::fs::remove_dir(&path).map_err(text));
        measured.and(removed)?;
    }
    Ok(())
}

fn measure(args: &ReopenArgs, kind: Kind, round: u32, data: &Path) -> Result<(), String> {
    let mut filling = step(args, StepKind::Fill, kind, data)?;
    let left = filling.line()?;
    let filled_bytes = filling.kill();
    let log = log_bytes(data);
    let (took, opened_bytes) = match kind {
        Kind::Embedded => {
            let mut opening = step(args, StepKind::Open, kind, data)?;
            let took = opening.line()?.parse::<f64>().map_err(text)?;
            (took, opening.kill())
        }
        Kind::Server => {
            let before = Instant::now();
            let server = Serving::start(args, data)?;
            get(server.address, &middle(args))?;
            (before.elapsed().as_secs_f64(), server.process.kill())
        }
    };
    try_println!(
        "{}, round {round}: first reply after {:.0} ms; {left}; WAL: {}; peak resident memory: {} while filling, {} \
         after restart",
        kind.name(),
        took * 1000.0,
        bytes(log),
        bytes(filled_bytes),
        bytes(opened_bytes),
    )?;
    Ok(())
}

/// Puts every key, unless they are there; then, with flushes held up as by a slow disk, overwrites keys
/// until the active memtable is full behind one that waits. Tells what is left in memory.
async fn fill<M: Filled>(
    args: &ReopenArgs,
    store: &M,
    storage: &FileStorage,
) -> Result<String, String> {
    let permutation = Permutation::new(args.keys, mix(args.memory));
    let values = Values::new(args.value_bytes, mix(args.keys));
    let mut random = Random::new(mix(args.keys));
    let mut position = values.start(&mut random);
    let mut pair = |number| {
        let mut key = Vec::new();
        write_key(number, args.key_bytes, &mut key);
        let value = Bytes::copy_from_slice(values.next(&mut position));
        (Bytes::from(key), value)
    };
    if store.stats().seq < args.keys {
        for start in (0..args.keys).step_by(AT_ONCE) {
            let end = args.keys.min(start + AT_ONCE as u64);
            let pairs = (start..end).map(|place| pair(permutation.at(place)));
            store.put(pairs.collect()).await?;
        }
    }
    store.flush().await?;
    storage.hold_tables();
    let mut largest = 0;
    loop {
        let pairs = (0..AT_ONCE).map(|_| pair(random.below(args.keys)));
        store.put(pairs.collect()).await?;
        let stats = store.stats();
        let (active, frozen) = (stats.memtable_bytes, stats.frozen_memtables);
        largest = active.max(largest);
        if frozen > 0 && active as f64 >= FULL * largest as f64 {
            let active = bytes(active as u64);
            return Ok(format!(
                "frozen memtables: {frozen}; active memtable: {active}"
            ));
        }
    }
}

/// What is filled.
trait Filled {
    async fn put(&self, pairs: Vec<(Bytes, Bytes)>) -> Result<(), String>;
    async fn flush(&self) -> Result<(), String>;
    fn stats(&self) -> Stats;
}

impl Filled for Db<FileStorage, NativeRuntime> {
    async fn put(&self, pairs: Vec<(Bytes, Bytes)>) -> Result<(), String> {
        for (key, value) in pairs {
            Db::put(self, &key, &value).await.map_err(text)?;
        }
        Ok(())
    }

    async fn flush(&self) -> Result<(), String> {
        Db::flush(self).await.map_err(text)
    }

    fn stats(&self) -> Stats {
        Db::stats(self)
    }
}

impl Filled for Node {
    async fn put(&self, pairs: Vec<(Bytes, Bytes)>) -> Result<(), String> {
        let set = |(key, value)| {
            Command::Set(Set {
                key,
                value,
                expiry: Expiry::Clear,
                condition: Condition::Always,
                get: false,
            })
        };
        let sets = pairs.into_iter().map(set).collect();
        let replies = self.execute(sets, Consistency::default()).await;
        match replies
            .iter()
            .find(|reply| **reply != Reply::Simple("OK".into()))
        {
            Some(reply) => Err(format!("SET failed: {reply:?}")),
            None => Ok(()),
        }
    }

    async fn flush(&self) -> Result<(), String> {
        self.store().db().flush().await.map_err(text)
    }

    fn stats(&self) -> Stats {
        self.store().db().stats()
    }
}

fn fill_held(args: &ReopenArgs, kind: Kind, data: &Path) -> Result<(), String> {
    let storage = FileStorage::new(data);
    let options = options(args);
    let left = block_on(async {
        match kind {
            Kind::Embedded => {
                let store = Db::open(storage.clone(), NativeRuntime::new(), options).await;
                let store = store.map_err(text)?;
                let left = fill(args, &store, &storage).await?;
                Ok::<_, String>((Box::new(store) as Box<dyn Any>, left))
            }
            Kind::Server => {
                let node = open_in(storage.clone(), node_options(options)).await;
                let node = node.map_err(text)?;
                let left = fill(args, &node, &storage).await?;
                Ok((Box::new(node) as Box<dyn Any>, left))
            }
        }
    })?;
    try_println!("{}", left.1)?;
    wait_for_the_end()
}

/// Those that the server has, too.
fn options(args: &ReopenArgs) -> Options {
    Options {
        memory_bytes: usize::try_from(args.memory).unwrap_or(usize::MAX),
        ..Options::default()
    }
}

/// Those of a node that founds a cluster of its own, as a server does that is told nothing.
pub(super) fn node_options(store: Options) -> DriverOptions {
    let start = StartMode::Bootstrap {
        quorum: Quorum::SINGLE,
    };
    DriverOptions {
        store,
        ..DriverOptions::new(":0", start)
    }
}

fn open_embedded(args: &ReopenArgs, data: &Path) -> Result<(), String> {
    let before = Instant::now();
    let store = crate::open_with(data, options(args)).map_err(text)?;
    let found = store.get(&middle(args)).map_err(text)?;
    let took = before.elapsed();
    if found.is_none() {
        return Err("a key written before the kill is missing after reopening".into());
    }
    try_println!("{}", took.as_secs_f64())?;
    wait_for_the_end()
}

/// Another process of this program. Killed at the latest when it is dropped.
struct Process {
    child: Child,
    output: Option<BufReader<std::process::ChildStdout>>,
}

impl Process {
    fn start(command: &mut ChildCommand) -> Result<Self, String> {
        let mut child = command.stdin(Stdio::null()).spawn().map_err(text)?;
        let output = child.stdout.take().map(BufReader::new);
        Ok(Self { child, output })
    }

    fn line(&mut self) -> Result<String, String> {
        let mut line = String::new();
        if let Some(output) = &mut self.output {
            output.read_line(&mut line).map_err(text)?;
        }
        if line.is_empty() {
            return Err("benchmark subprocess exited unexpectedly".into());
        }
        Ok(line.trim().to_owned())
    }

    /// Kills it as `kill -9` does; the most memory that it had resident.
    fn kill(self) -> u64 {
        peak_resident_bytes_of(self.child.id())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// One of the keys.
fn middle(args: &ReopenArgs) -> Vec<u8> {
    let mut key = Vec::new();
    write_key(args.keys / 2, args.key_bytes, &mut key);
    key
}

fn step(args: &ReopenArgs, step: StepKind, kind: Kind, data: &Path) -> Result<Process, String> {
    let step = match step {
        StepKind::Fill => "fill",
        StepKind::Open => "open",
    };
    let mut command = ChildCommand::new(std::env::current_exe().map_err(text)?);
    command
        .args(["bench", "reopen", "--step", step, "--of", kind.name()])
        .arg("--data")
        .arg(data)
        .args(["--keys", &args.keys.to_string()])
        .args(["--key-bytes", &args.key_bytes.to_string()])
        .args(["--value-bytes", &args.value_bytes.to_string()])
        .args(["--memory", &args.memory.to_string()])
        .stdout(Stdio::piped());
    Process::start(&mut command)
}

/// A server that was started here.
struct Serving {
    process: Process,
    address: SocketAddr,
}

impl Serving {
    fn start(args: &ReopenArgs, data: &Path) -> Result<Self, String> {
        // Free a moment ago: the server must be reachable before it has told its port.
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(text)?;
        let address = free.local_addr().map_err(text)?;
        drop(free);
        let mut command = ChildCommand::new(std::env::current_exe().map_err(text)?);
        command
            .args(["serve", "--http-port", "0", "--log-level", "error"])
            .args(["--port", &address.port().to_string()])
            .args(["--memory", &args.memory.to_string()])
            .arg("--data")
            .arg(data)
            .stdout(Stdio::null());
        let process = Process::start(&mut command)?;
        Ok(Self { process, address })
    }
}

/// Asks for the value of a key that is there.
fn get(address: SocketAddr, key: &[u8]) -> Result<(), String> {
    let before = Instant::now();
    let mut stream = loop {
        match TcpStream::connect(address) {
            Ok(stream) => break stream,
            Err(error) if before.elapsed() > PATIENCE => return Err(text(error)),
            Err(_) => std::thread::sleep(Duration::from_millis(1)),
        }
    };
    stream.set_read_timeout(Some(PATIENCE)).map_err(text)?;
    let mut request = format!("*2\r\n$3\r\nGET\r\n${}\r\n", key.len()).into_bytes();
    request.extend_from_slice(key);
    request.extend_from_slice(b"\r\n");
    stream.write_all(&request).map_err(text)?;
    let mut reply = String::new();
    let head = BufReader::new(stream).take(16).read_line(&mut reply);
    head.map_err(text)?;
    if !reply.starts_with('$') || reply.starts_with("$-1") {
        return Err(format!("unexpected reply to GET after restart: {reply:?}"));
    }
    Ok(())
}

/// Bytes of the log's segments.
fn log_bytes(data: &Path) -> u64 {
    let entries = std::fs::read_dir(data).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.path().extension().is_some_and(|ext| ext == "segment"))
        .filter_map(|entry| Some(entry.metadata().ok()?.len()))
        .sum()
}

fn wait_for_the_end() -> ! {
    loop {
        std::thread::park();
    }
}

pub(super) fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
