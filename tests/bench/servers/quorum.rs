//! Measures the write latency of one closed-loop client for each choice of N, W and R.

use std::io;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use trilith_store::random::Random;
use trilith_tests::{ClusterOptions, ServerOptions};

use crate::metrics::{BenchOutput, Latencies, format_ms, format_thousands};
use crate::options::{Appendfsync, Quorum};
use crate::progress::Progress;
use crate::router::Router;
use crate::table::Table;

/// One client, a closed loop of SETs, three nodes.
#[derive(clap::Args)]
pub struct Options {
    /// How long each row is measured
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,

    /// The rows, each N,W,R
    #[arg(long, num_args = 1.., default_values = ["3,1,1", "3,2,2", "3,3,1", "3,1,3"])]
    rows: Vec<Quorum>,

    /// Syncing, one or more
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "everysec,always"
    )]
    appendfsync: Vec<Appendfsync>,

    /// Keys written to
    #[arg(long, default_value_t = 10_000)]
    keys: u64,

    /// Bytes of a value
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
}

/// How long the client runs before it is measured.
const WARM_UP: Duration = Duration::from_secs(1);

const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let progress = Progress::new(options.appendfsync.len() * options.rows.len());
    let mut table = Table::new(&[
        "N W R",
        "appendfsync",
        "p50",
        "p99",
        "p99.9",
        "longest",
        "writes/s",
        "redirects",
        "in circles",
    ]);
    let mut rows = Vec::new();
    for &policy in &options.appendfsync {
        for &quorum in &options.rows {
            progress.set_message(format!("{} under {}", quorum.name(), policy.name()));
            let measurement = measure(options, policy, quorum)?;
            let latencies = &measurement.latencies;
            let rate = latencies.count() as f64 / measurement.seconds;
            table.add_row(vec![
                quorum.name(),
                policy.name().into(),
                format_ms(latencies.quantile_ms(0.5)),
                format_ms(latencies.quantile_ms(0.99)),
                format_ms(latencies.quantile_ms(0.999)),
                format_ms(latencies.max_ms()),
                format_thousands(rate),
                measurement.redirects.to_string(),
                measurement.redirect_loops.to_string(),
            ]);
            rows.push(json_row(policy, quorum, &measurement, rate));
            progress.advance();
        }
    }
    Ok(BenchOutput {
        text: table.text(),
        json: json!({"quorum": rows}),
    })
}

fn json_row(policy: Appendfsync, quorum: Quorum, measurement: &Measurement, rate: f64) -> Value {
    json!({
        "n": quorum.n,
        "w": quorum.w,
        "r": quorum.r,
        "appendfsync": policy.name(),
        "latency": measurement.latencies.json(),
        "writes_per_second": rate,
        "redirects": measurement.redirects,
        "redirected_in_circles": measurement.redirect_loops,
    })
}

/// The results of one row. Only the redirect counts include the warm-up.
struct Measurement {
    latencies: Latencies,
    seconds: f64,
    redirects: u64,
    redirect_loops: u64,
}

/// Measures one row on a new cluster.
fn measure(options: &Options, policy: Appendfsync, quorum: Quorum) -> io::Result<Measurement> {
    let directory = tempfile::tempdir()?;
    let cluster = ClusterOptions::default()
        .quorum(quorum.n, quorum.w, quorum.r)
        .server(ServerOptions::default().appendfsync(policy.name()))
        .start(directory.path())?;
    let nodes: Vec<_> = cluster
        .running()
        .into_iter()
        .map(|node| cluster.address(node))
        .collect();
    let mut router = Router::connect(&nodes, REPLY_TIMEOUT)?;
    let mut random = Random::new(1);
    let value = vec![b'v'; options.value_bytes];
    let mut run_for = |time: Duration| -> io::Result<(Latencies, f64)> {
        let mut latencies = Latencies::new();
        let start = Instant::now();
        while start.elapsed() < time {
            let key = format!("key:{}", random.below(options.keys));
            let sent = Instant::now();
            router.set(key.as_bytes(), &value)?;
            latencies.record(sent.elapsed());
        }
        Ok((latencies, start.elapsed().as_secs_f64()))
    };
    run_for(WARM_UP)?;
    let (latencies, seconds) = run_for(Duration::from_secs_f64(options.seconds))?;
    let (redirects, redirect_loops) = router.redirects();
    Ok(Measurement {
        latencies,
        seconds,
        redirects,
        redirect_loops,
    })
}
