//! `trilith bench reopen`: measures the time to the first reply after `kill -9`, with all keys loaded and the memtables
//! full, for the embedded store and for the server.
//!
//! Separate processes fill and reopen the store, so that no in-process cache is warm and the kill is real. Only child
//! processes are killed, through their handles.

use std::any::Any;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command as ChildCommand, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use trilith::{Db, Options, Stats};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::{Consistency, DriverOptions, StartMode};
use trilith_redis::command::{Command, Condition, Expiry, Reply, Set};

use super::command::{clear_dir, parse_bytes, scratch_dir};
use super::error_text;
use super::keys::{Permutation, Random, mix, write_key};
use super::process::{disk_bytes, peak_resident_bytes_of};
use super::report::format_bytes;
use super::values::ValuePool;
use crate::embedded::single_node::{Node, open_in};
use crate::output::try_println;
use crate::{FileStorage, NativeRuntime, block_on};

/// The number of puts between two checks of the memtable sizes.
const BATCH_SIZE: usize = 128;
/// The fraction of the maximum memtable size that counts as full. A node freezes a memtable at 75% of the maximum, or later.
const FULL_FRACTION: f64 = 0.7;
const SERVER_TIMEOUT: Duration = Duration::from_secs(60);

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
    pub of: Vec<StoreKind>,

    /// Data directory, which must be empty and is deleted afterwards. Defaults to a new temporary directory.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,

    /// The task of a child process that the benchmark starts.
    #[arg(long = "step", value_name = "STEP", value_enum, hide = true)]
    child_task: Option<ChildTask>,
}

/// The kind of store to reopen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum StoreKind {
    /// Embedded store: time to open it and read one key.
    Embedded,
    /// Server: time from process start to the first GET reply.
    Server,
}

impl StoreKind {
    fn name(self) -> &'static str {
        match self {
            Self::Embedded => "embedded",
            Self::Server => "server",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum ChildTask {
    Fill,
    Open,
}

/// Runs `trilith bench reopen`.
pub fn run(args: &ReopenArgs) -> Result<(), String> {
    match (args.child_task, &args.of[..], &args.data) {
        (Some(ChildTask::Fill), &[kind], Some(data)) => return fill_and_wait(args, kind, data),
        (Some(ChildTask::Open), _, Some(data)) => return open_embedded(args, data),
        _ => {}
    }
    try_println!(
        "keys: {}, key size: {} B, value size: {} B, memory: {}",
        args.keys,
        args.key_bytes,
        args.value_bytes,
        format_bytes(args.memory)
    )?;
    for &kind in &args.of {
        let path = args.data.clone().unwrap_or_else(|| scratch_dir("reopen"));
        if args.data.is_some() && disk_bytes(&path) > 0 {
            return Err(format!(
                "data directory {} is not empty; pass an empty directory to --data",
                path.display()
            ));
        }
        clear_dir(&path)?;
        let measured = (1..=args.rounds).try_for_each(|round| measure(args, kind, round, &path));
        let removed = clear_dir(&path).and_then(|()| fs::remove_dir(&path).map_err(error_text));
        measured.and(removed)?;
    }
    Ok(())
}

fn measure(args: &ReopenArgs, kind: StoreKind, round: u32, data: &Path) -> Result<(), String> {
    let mut filler = spawn_child(args, ChildTask::Fill, kind, data)?;
    let memtables = filler.read_line()?;
    let fill_peak_bytes = filler.kill();
    let wal_bytes = wal_bytes(data);
    let (elapsed, reopen_peak_bytes) = match kind {
        StoreKind::Embedded => {
            let mut opener = spawn_child(args, ChildTask::Open, kind, data)?;
            let elapsed = opener.read_line()?.parse::<f64>().map_err(error_text)?;
            (elapsed, opener.kill())
        }
        StoreKind::Server => {
            let started = Instant::now();
            let server = ServerProcess::start(args, data)?;
            get(server.address, &middle_key(args))?;
            (started.elapsed().as_secs_f64(), server.process.kill())
        }
    };
    try_println!(
        "{}, round {round}: first reply after {:.0} ms; {memtables}; WAL: {}; peak resident memory: {} while filling, {} \
         after restart",
        kind.name(),
        elapsed * 1000.0,
        format_bytes(wal_bytes),
        format_bytes(fill_peak_bytes),
        format_bytes(reopen_peak_bytes),
    )?;
    Ok(())
}

/// Writes all keys if they are missing. Then blocks flushes, as a slow disk would, and overwrites keys until one memtable
/// is frozen and the active one is full. Returns a description of the memtables.
async fn fill<M: FillTarget>(
    args: &ReopenArgs,
    store: &M,
    storage: &FileStorage,
) -> Result<String, String> {
    let permutation = Permutation::new(args.keys, mix(args.memory));
    let values = ValuePool::new(args.value_bytes, mix(args.keys));
    let mut rng = Random::new(mix(args.keys));
    let mut position = values.start(&mut rng);
    let mut pair = |number| {
        let mut key = Vec::new();
        write_key(number, args.key_bytes, &mut key);
        let value = Bytes::copy_from_slice(values.next(&mut position));
        (Bytes::from(key), value)
    };
    if store.stats().seq < args.keys {
        for start in (0..args.keys).step_by(BATCH_SIZE) {
            let end = args.keys.min(start + BATCH_SIZE as u64);
            let pairs = (start..end).map(|index| pair(permutation.at(index)));
            store.put(pairs.collect()).await?;
        }
    }
    store.flush().await?;
    storage.stall_table_creation();
    let mut largest = 0;
    loop {
        let pairs = (0..BATCH_SIZE).map(|_| pair(rng.below(args.keys)));
        store.put(pairs.collect()).await?;
        let stats = store.stats();
        let (active, frozen) = (stats.memtable_bytes, stats.frozen_memtables);
        largest = active.max(largest);
        if frozen > 0 && active as f64 >= FULL_FRACTION * largest as f64 {
            let active = format_bytes(active as u64);
            return Ok(format!(
                "frozen memtables: {frozen}; active memtable: {active}"
            ));
        }
    }
}

/// The operations that `fill` needs of an embedded store or a node.
trait FillTarget {
    async fn put(&self, pairs: Vec<(Bytes, Bytes)>) -> Result<(), String>;
    async fn flush(&self) -> Result<(), String>;
    fn stats(&self) -> Stats;
}

impl FillTarget for Db<FileStorage, NativeRuntime> {
    async fn put(&self, pairs: Vec<(Bytes, Bytes)>) -> Result<(), String> {
        for (key, value) in pairs {
            Db::put(self, &key, &value).await.map_err(error_text)?;
        }
        Ok(())
    }

    async fn flush(&self) -> Result<(), String> {
        Db::flush(self).await.map_err(error_text)
    }

    fn stats(&self) -> Stats {
        Db::stats(self)
    }
}

impl FillTarget for Node {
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
        match replies.iter().find(|reply| **reply != Reply::OK) {
            Some(reply) => Err(format!("SET failed: {reply:?}")),
            None => Ok(()),
        }
    }

    async fn flush(&self) -> Result<(), String> {
        self.store().db().flush().await.map_err(error_text)
    }

    fn stats(&self) -> Stats {
        self.store().db().stats()
    }
}

fn fill_and_wait(args: &ReopenArgs, kind: StoreKind, data: &Path) -> Result<(), String> {
    let storage = FileStorage::new(data);
    let options = options(args);
    let filled = block_on(async {
        match kind {
            StoreKind::Embedded => {
                let store = Db::open(storage.clone(), NativeRuntime::new(), options).await;
                let store = store.map_err(error_text)?;
                let memtables = fill(args, &store, &storage).await?;
                Ok::<_, String>((Box::new(store) as Box<dyn Any>, memtables))
            }
            StoreKind::Server => {
                let node = open_in(storage.clone(), node_options(options)).await;
                let node = node.map_err(error_text)?;
                let memtables = fill(args, &node, &storage).await?;
                Ok((Box::new(node) as Box<dyn Any>, memtables))
            }
        }
    })?;
    try_println!("{}", filled.1)?;
    wait_to_be_killed()
}

/// The store options, which match the server's.
fn options(args: &ReopenArgs) -> Options {
    Options {
        memory_bytes: usize::try_from(args.memory).unwrap_or(usize::MAX),
        ..Options::default()
    }
}

/// The options of a node that bootstraps a single-node cluster, as a server does by default.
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
    let started = Instant::now();
    let store = crate::open_with(data, options(args)).map_err(error_text)?;
    let found = store.get(&middle_key(args)).map_err(error_text)?;
    let elapsed = started.elapsed();
    if found.is_none() {
        return Err("a key written before the kill is missing after reopening".into());
    }
    try_println!("{}", elapsed.as_secs_f64())?;
    wait_to_be_killed()
}

/// A child process running this program, killed on drop.
struct Process {
    child: Child,
    output: Option<BufReader<std::process::ChildStdout>>,
}

impl Process {
    fn start(command: &mut ChildCommand) -> Result<Self, String> {
        let mut child = command.stdin(Stdio::null()).spawn().map_err(error_text)?;
        let output = child.stdout.take().map(BufReader::new);
        Ok(Self { child, output })
    }

    fn read_line(&mut self) -> Result<String, String> {
        let mut line = String::new();
        if let Some(output) = &mut self.output {
            output.read_line(&mut line).map_err(error_text)?;
        }
        if line.is_empty() {
            return Err("benchmark subprocess exited unexpectedly".into());
        }
        Ok(line.trim().to_owned())
    }

    /// Kills the process with SIGKILL, and returns its peak resident set size in bytes.
    fn kill(self) -> u64 {
        peak_resident_bytes_of(self.child.id())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn middle_key(args: &ReopenArgs) -> Vec<u8> {
    let mut key = Vec::new();
    write_key(args.keys / 2, args.key_bytes, &mut key);
    key
}

fn spawn_child(
    args: &ReopenArgs,
    task: ChildTask,
    kind: StoreKind,
    data: &Path,
) -> Result<Process, String> {
    let task = match task {
        ChildTask::Fill => "fill",
        ChildTask::Open => "open",
    };
    let mut command = ChildCommand::new(std::env::current_exe().map_err(error_text)?);
    command
        .args(["bench", "reopen", "--step", task, "--of", kind.name()])
        .arg("--data")
        .arg(data)
        .args(["--keys", &args.keys.to_string()])
        .args(["--key-bytes", &args.key_bytes.to_string()])
        .args(["--value-bytes", &args.value_bytes.to_string()])
        .args(["--memory", &args.memory.to_string()])
        .stdout(Stdio::piped());
    Process::start(&mut command)
}

struct ServerProcess {
    process: Process,
    address: SocketAddr,
}

impl ServerProcess {
    fn start(args: &ReopenArgs, data: &Path) -> Result<Self, String> {
        // Choose a free port in advance, so that the client can connect before the server has printed its port.
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(error_text)?;
        let address = free.local_addr().map_err(error_text)?;
        drop(free);
        let mut command = ChildCommand::new(std::env::current_exe().map_err(error_text)?);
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

/// Sends GET for an existing key, retrying the connection until the server accepts it.
fn get(address: SocketAddr, key: &[u8]) -> Result<(), String> {
    let started = Instant::now();
    let mut stream = loop {
        match TcpStream::connect(address) {
            Ok(stream) => break stream,
            Err(error) if started.elapsed() > SERVER_TIMEOUT => return Err(error_text(error)),
            Err(_) => std::thread::sleep(Duration::from_millis(1)),
        }
    };
    let configured = stream.set_read_timeout(Some(SERVER_TIMEOUT));
    configured.map_err(error_text)?;
    let mut request = format!("*2\r\n$3\r\nGET\r\n${}\r\n", key.len()).into_bytes();
    request.extend_from_slice(key);
    request.extend_from_slice(b"\r\n");
    stream.write_all(&request).map_err(error_text)?;
    let mut reply = String::new();
    let read = BufReader::new(stream).take(16).read_line(&mut reply);
    read.map_err(error_text)?;
    if !reply.starts_with('$') || reply.starts_with("$-1") {
        return Err(format!("unexpected reply to GET after restart: {reply:?}"));
    }
    Ok(())
}

fn wal_bytes(data: &Path) -> u64 {
    let entries = fs::read_dir(data).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.path().extension().is_some_and(|ext| ext == "segment"))
        .filter_map(|entry| Some(entry.metadata().ok()?.len()))
        .sum()
}

fn wait_to_be_killed() -> ! {
    loop {
        std::thread::park();
    }
}
