//! Measures the write latency of one closed-loop client for each choice of N, W and R.

use std::io;
use std::time::Duration;

use serde_json::json;
use trilith_store::random::Random;

use crate::load::{Config, Generator, Request, Stats};
use crate::metrics::{BenchOutput, format_thousands};
use crate::options::{Appendfsync, Quorum};
use crate::progress::Progress;
use crate::table::Table;

const COLUMNS: &str =
    "N W R | appendfsync | p50 | p99 | p99.9 | longest | writes/s | redirects | in circles";

/// Options of the `quorum` benchmark: one closed-loop client that sends SETs to three nodes.
#[derive(clap::Args)]
pub struct Options {
    /// Duration of each measurement
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,

    /// Quorums to measure, each as N,W,R
    #[arg(long, num_args = 1.., default_values = ["3,1,1", "3,2,2", "3,3,1", "3,1,3"])]
    rows: Vec<Quorum>,

    /// Fsync policies, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "everysec,always")]
    appendfsync: Vec<Appendfsync>,

    /// Number of distinct keys
    #[arg(long, default_value_t = 10_000)]
    keys: u64,

    /// Value size in bytes
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
}

/// How long the client runs before it is measured.
const WARM_UP: Duration = Duration::from_secs(1);

const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let progress = Progress::new(options.appendfsync.len() * options.rows.len());
    let mut table = Table::new(COLUMNS);
    let mut rows = Vec::new();
    for &policy in &options.appendfsync {
        for &quorum in &options.rows {
            progress.set_message(format!("{} under {}", quorum.name(), policy.name()));
            let stats = measure(options, policy, quorum)?;
            let rate = stats.commands as f64 / stats.elapsed.as_secs_f64();
            let mut cells = vec![quorum.name(), policy.name().into()];
            cells.extend(stats.latencies.cells());
            cells.push(format_thousands(rate));
            cells.extend([stats.redirects, stats.redirect_loops].map(|count| count.to_string()));
            table.add_row(cells);
            rows.push(json!({
                "n": quorum.n,
                "w": quorum.w,
                "r": quorum.r,
                "appendfsync": policy.name(),
                "latency": stats.latencies.json(),
                "writes_per_second": rate,
                "redirects": stats.redirects,
                "redirected_in_circles": stats.redirect_loops,
            }));
            progress.advance();
        }
    }
    Ok(BenchOutput {
        text: table.text(),
        json: json!({"quorum": rows}),
    })
}

/// Measures one row on a new cluster. Only the redirect counts include the warm-up.
fn measure(options: &Options, policy: Appendfsync, quorum: Quorum) -> io::Result<Stats> {
    let directory = tempfile::tempdir()?;
    let cluster = quorum.cluster().server(policy.server());
    let cluster = cluster.start(directory.path())?;
    let config = Config {
        is_cluster_aware: true,
        timeout: REPLY_TIMEOUT,
        ..Config::default()
    };
    let mut generator = Generator::connect(&cluster.addresses(), config)?;
    let mut random = Random::new(1);
    let value = vec![b'v'; options.value_bytes];
    let mut writes = || {
        let key = format!("key:{}", random.below(options.keys));
        Some(Request::new(&[b"SET", key.as_bytes(), &value]))
    };
    let warm_up = generator.run_for(&mut writes, WARM_UP)?;
    let mut stats = generator.run_for(&mut writes, Duration::from_secs_f64(options.seconds))?;
    stats.redirects += warm_up.redirects;
    stats.redirect_loops += warm_up.redirect_loops;
    Ok(stats)
}
