//! `trilith bench collections`: commands on lists, sets, hashes and sorted sets, run by a node in this process.

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use trilith::Options;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Command, Parsed, parse};

use super::command::{clear_dir, parse_bytes, scratch_dir};
use super::error_text;
use super::keys::mix;
use super::reopen::node_options;
use super::report::format_bytes;
use crate::block_on;
use crate::embedded::single_node::{Node, open};
use crate::output::try_println;

/// A command's name, its key prefix, and a function from an element's number to the remaining arguments.
type Workload = (&'static str, &'static str, fn(u64) -> String);

/// Ordered so that each command finds the elements that it reads or removes.
const WORKLOADS: [Workload; 7] = [
    ("LPUSH", "list", |number| format!("{number:016}")),
    ("LRANGE", "list", |_| "0 9".into()),
    ("RPOP", "list", |_| String::new()),
    ("SADD", "set", |number| format!("{number:016}")),
    ("HSET", "hash", |number| {
        format!("{number:016} {number:016}")
    }),
    ("ZADD", "zset", |number| {
        format!("{} {number:016}", mix(number) >> 32)
    }),
    ("ZPOPMIN", "zset", |_| String::new()),
];

/// Benchmark commands on collections.
#[derive(Clone, Debug, clap::Args)]
pub struct CollectionsArgs {
    /// Number of collections of each type.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub keys: u32,

    /// Number of 16-byte elements per collection.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub elements: u32,

    /// Number of commands per batch.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    pub pipeline: u16,

    /// Memory budget, in bytes or with a unit (512MiB, 1G).
    #[arg(long, value_name = "BYTES", default_value = "512MiB", value_parser = parse_bytes)]
    pub memory: u64,
}

/// Runs `trilith bench collections`.
pub fn run(args: &CollectionsArgs) -> Result<(), String> {
    let CollectionsArgs {
        keys,
        elements,
        pipeline,
        memory,
    } = *args;
    try_println!(
        "collections: {keys}, elements each: {elements}, batch size: {pipeline}, memory: {}",
        format_bytes(memory)
    )?;
    try_println!("command        ops/s  batch p50 us  batch p99 us")?;
    let path = scratch_dir("collections");
    clear_dir(&path)?;
    let measured = block_on(measure_all(args, &path));
    measured.and(std::fs::remove_dir_all(&path).map_err(error_text))
}

async fn measure_all(args: &CollectionsArgs, path: &Path) -> Result<(), String> {
    let options = Options {
        memory_bytes: usize::try_from(args.memory).unwrap_or(usize::MAX),
        ..Options::default()
    };
    let opened = open(path, node_options(options)).await;
    let node = opened.map_err(error_text)?;
    for workload in WORKLOADS {
        measure(args, &node, workload).await?;
    }
    node.close().await.map_err(error_text)
}

/// Runs one command per element, and prints the result line. Building the commands is not timed.
async fn measure(args: &CollectionsArgs, node: &Node, workload: Workload) -> Result<(), String> {
    let (name, prefix, make_args) = workload;
    let keys = u64::from(args.keys);
    let count = keys * u64::from(args.elements);
    let mut latencies = Histogram::<u64>::new(3).map_err(error_text)?;
    let mut total = Duration::ZERO;
    for from in (0..count).step_by(args.pipeline.into()) {
        let numbers = from..count.min(from + u64::from(args.pipeline));
        let batch = numbers.map(|number| {
            let (key, rest) = (number % keys, make_args(number));
            parse_command(&format!("{name} {prefix}:{key} {rest}"))
        });
        let batch = batch.collect::<Result<_, _>>()?;
        let start = Instant::now();
        let replies = node.execute(batch, Consistency::default()).await;
        let elapsed = start.elapsed();
        if let Some(error) = replies.iter().find(|reply| reply.is_error()) {
            return Err(format!("{name} failed: {error:?}"));
        }
        total += elapsed;
        let elapsed_ns = elapsed.as_nanos() as u64;
        latencies.record(elapsed_ns).map_err(error_text)?;
    }
    let per_second = count as f64 / total.as_secs_f64();
    let [p50, p99] = [0.5, 0.99].map(|quantile| latencies.value_at_quantile(quantile) as f64 / 1e3);
    try_println!("{name:<8}{per_second:>12.0}{p50:>14.1}{p99:>14.1}")?;
    Ok(())
}

fn parse_command(line: &str) -> Result<Command, String> {
    let to_bytes = |arg: &str| Bytes::copy_from_slice(arg.as_bytes());
    let mut args: Vec<Bytes> = line.split_whitespace().map(to_bytes).collect();
    match parse(&mut args) {
        Ok(Parsed::Store(command)) => Ok(command),
        _ => Err(format!(
            "cannot benchmark {line:?}: not a valid data command"
        )),
    }
}
