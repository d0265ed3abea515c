//! Measures how long reads over [dead data](trilith_tests::dead_data), and then its sweep, delay another client's writes.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use trilith_tests::dead_data::{Context, DataSize, cases, load};
use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::metrics::{BenchOutput, format_ms};
use crate::table::Table;

const REPLY_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause after loading, in which flushes and compactions finish.
const QUIESCE_TIME: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct Options {
    /// Server binary [default: TRILITH_BIN]
    program: Option<PathBuf>,
    /// Fields in each of four hashes, keys that expire, and keys that are deleted. Other collections get a tenth
    #[arg(long, default_value_t = 2_000_000)]
    count: usize,
    /// Run only the requests that contain this text
    #[arg(long, default_value = "")]
    only: String,
    /// Further options of the server, such as --mode standalone
    #[arg(last = true)]
    server_options: Vec<String>,
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let directory = tempfile::tempdir()?;
    let mut server = ServerOptions::default().appendfsync("everysec");
    if let Some(program) = &options.program {
        server = server.program(program);
    }
    let server =
        (server.arguments(&options.server_options)).start(&directory.path().join("store"))?;
    let (mut reader, mut writer) = (connect(&server)?, connect(&server)?);
    let size = DataSize {
        fields: options.count,
        value_bytes: 8,
        keys: options.count,
        elements: options.count / 10,
    };
    load(&mut reader, size)?;
    std::thread::sleep(QUIESCE_TIME);

    let mut rows = Vec::new();
    // CLUSTER is unavailable in standalone mode.
    let has_cluster = Context::Alone.run(&mut reader, "CLUSTER INFO").is_ok();
    let is_selected = |case: &&String| {
        case.contains(&options.only) && (has_cluster || !case.starts_with("CLUSTER"))
    };
    for case in cases().iter().filter(is_selected) {
        let mut row = Row::new(case);
        for context in Context::ALL
            .into_iter()
            .filter(|context| context.allows(case))
        {
            row.measure(context, &mut writer, || {
                context.run(&mut reader, case).map(drop)
            })?;
        }
        rows.push(row);
    }
    let mut row = Row::new("(the sweep)");
    row.measure(Context::Alone, &mut writer, || sweep(&mut reader))?;
    rows.push(row);
    Ok(report(&rows))
}

fn connect(server: &Server) -> io::Result<Client> {
    Client::connect_with_timeouts(server.address(), REPLY_TIMEOUT, REPLY_TIMEOUT)
}

/// Enables active expiry, and waits until it has removed nothing for a second.
fn sweep(client: &mut Client) -> io::Result<()> {
    client.call(&["DEBUG", "SET-ACTIVE-EXPIRE", "1"])?;
    let mut before = Vec::new();
    loop {
        std::thread::sleep(Duration::from_secs(1));
        let Reply::Bulk(info) = client.call(&["INFO", "stats"])? else {
            return Err(io::Error::other("INFO has failed"));
        };
        let info = String::from_utf8_lossy(&info);
        let counters = info.lines().filter(|line| line.starts_with("expired_"));
        let counters: Vec<String> = counters.map(String::from).collect();
        if counters == std::mem::replace(&mut before, counters.clone()) {
            return Ok(());
        }
    }
}

/// The results of one request.
struct Row {
    request: String,
    /// The writer's longest wait in each context, in milliseconds.
    delays: [Option<f64>; Context::ALL.len()],
    /// The request's longest duration in any context.
    duration_ms: f64,
}

impl Row {
    fn new(request: &str) -> Self {
        Self {
            request: request.to_owned(),
            delays: Default::default(),
            duration_ms: 0.0,
        }
    }

    /// Runs `work` while `writer` sends writes back to back.
    fn measure(
        &mut self,
        context: Context,
        writer: &mut Client,
        work: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let is_done = AtomicBool::new(false);
        let (elapsed, longest) = std::thread::scope(|scope| {
            let writes = scope.spawn(|| write_until(writer, &is_done));
            let start = Instant::now();
            let elapsed = work().map(|()| start.elapsed());
            is_done.store(true, Relaxed);
            (elapsed, writes.join().expect("the writer does not panic"))
        });
        self.duration_ms = self.duration_ms.max(elapsed?.as_secs_f64() * 1e3);
        self.delays[context as usize] = Some(longest?.as_secs_f64() * 1e3);
        Ok(())
    }

    fn worst_ms(&self) -> f64 {
        self.delays.into_iter().flatten().fold(0.0, f64::max)
    }
}

/// Writes until `is_done` is set, and returns the highest latency. The key is in the same range as the collections.
fn write_until(writer: &mut Client, is_done: &AtomicBool) -> io::Result<Duration> {
    let mut longest = Duration::ZERO;
    loop {
        let start = Instant::now();
        if let Reply::Error(error) = writer.call(&["INCR", "{d}writes"])? {
            return Err(io::Error::other(format!("a write has failed: {error}")));
        }
        longest = longest.max(start.elapsed());
        if is_done.load(Relaxed) {
            return Ok(longest);
        }
    }
}

fn report(rows: &[Row]) -> BenchOutput {
    let mut table = Table::new(&[
        "Writer's delay",
        "alone",
        "pipeline",
        "MULTI",
        "script",
        "request took",
    ]);
    for row in rows {
        let times = row.delays.into_iter().chain([Some(row.duration_ms)]);
        let cells = times.map(|ms| ms.map_or_else(String::new, format_ms));
        table.add_row([row.request.clone()].into_iter().chain(cells).collect());
    }
    let worst_ms = rows.iter().map(Row::worst_ms).fold(0.0, f64::max);
    let json = |row: &Row| json!({ "request": row.request, "delays_ms": row.delays, "took_ms": row.duration_ms });
    BenchOutput {
        text: format!("{}\nLongest delay: {}\n", table.text(), format_ms(worst_ms)),
        json: json!({ "longest_delay_ms": worst_ms, "requests": Vec::from_iter(rows.iter().map(json)) }),
    }
}
