//! Measures how long reads over [dead data](trilith_tests::dead_data), and then its sweep, delay another client's writes.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use trilith_tests::dead_data::{Context, DataSize, cases, load};
use trilith_tests::{Client, Reply, ServerOptions};

use crate::load::{Config, Generator, Request};
use crate::metrics::{BenchOutput, format_ms, to_ms};
use crate::table::Table;

const COLUMNS: &str = "Writer's delay | alone | pipeline | MULTI | script | request took";

const REPLY_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause after loading, in which flushes and compactions finish.
const QUIESCE_TIME: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct Options {
    /// Server binary [default: TRILITH_BIN]
    program: Option<PathBuf>,
    /// Number of fields in each of four hashes, of expiring keys and of deleted keys; a tenth of it for other collections
    #[arg(long, default_value_t = 2_000_000)]
    count: usize,
    /// Substring that selects the requests to run
    #[arg(long, default_value = "")]
    only: String,
    /// Additional server options, such as --mode standalone
    #[arg(last = true)]
    server_options: Vec<String>,
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let directory = tempfile::tempdir()?;
    let mut server = ServerOptions::default().appendfsync("everysec");
    server = server.arguments(&options.server_options);
    if let Some(program) = &options.program {
        server = server.program(program);
    }
    let server = server.start(&directory.path().join("store"))?;
    let mut reader = Client::connect_with_timeouts(server.address(), REPLY_TIMEOUT, REPLY_TIMEOUT)?;
    let config = Config {
        timeout: REPLY_TIMEOUT,
        ..Config::default()
    };
    let mut writer = Generator::connect(&[server.address()], config)?;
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
        for context in Context::ALL {
            if context.allows(case) {
                let read = || context.run(&mut reader, case).map(drop);
                row.measure(context, &mut writer, read)?;
            }
        }
        rows.push(row);
    }
    let mut row = Row::new("(the sweep)");
    row.measure(Context::Alone, &mut writer, || sweep(&mut reader))?;
    rows.push(row);
    Ok(report(&rows))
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
        writer: &mut Generator,
        work: impl FnOnce() -> io::Result<()> + Send,
    ) -> io::Result<()> {
        // The key is in the same range as the collections.
        let mut writes = || Some(Request::new(&[b"INCR", b"{d}writes"]));
        let (elapsed, stats) = writer.run_during(&mut writes, || {
            let start = Instant::now();
            work().map(|()| start.elapsed())
        })?;
        self.duration_ms = self.duration_ms.max(to_ms(elapsed));
        self.delays[context as usize] = Some(stats.latencies.max_ms());
        Ok(())
    }

    fn worst_ms(&self) -> f64 {
        self.delays.into_iter().flatten().fold(0.0, f64::max)
    }
}

fn report(rows: &[Row]) -> BenchOutput {
    let mut table = Table::new(COLUMNS);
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
