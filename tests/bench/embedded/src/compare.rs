//! Runs each workload on every engine in turn for several rounds, and reports the medians.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use trilith_server::tools::bench::command::{SizeArgs, progress_bar, scratch_dir};
use trilith_server::tools::bench::{PhaseReport, Workload, report};

use crate::child::{EngineProcess, Setup};
use crate::engines::Engine;

/// Comparison of the engines under the same workloads.
#[derive(Clone, Debug, clap::Args)]
pub struct CompareArgs {
    /// Engines to compare; the first is the baseline.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "LIST",
        default_value = "trilith,rocksdb,fjall,redb"
    )]
    pub engines: Vec<Engine>,

    /// Workloads, in execution order.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "LIST",
        default_value = "fillrandom,overwrite,readrandom,readmissing,readseq,seekrandom"
    )]
    pub workloads: Vec<Workload>,

    /// Thread counts, with one full comparison for each.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "LIST",
        default_value = "1,4"
    )]
    pub threads: Vec<usize>,

    /// Number of runs of each workload on each engine.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,

    /// Separate byte counts for WAL and SSTable writes. They slow RocksDB down, so measure throughput in another run.
    #[arg(long)]
    pub statistics: bool,

    #[command(flatten)]
    pub size: SizeArgs,

    /// Directory for the stores, which are removed at the end [default: a new directory].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,

    /// JSON output, with one line for the median run of each workload and engine.
    #[arg(long)]
    pub json: bool,
}

/// The report of the median run, by workload index and engine index.
type Medians = BTreeMap<(usize, usize), PhaseReport>;

pub fn run(args: &CompareArgs) -> Result<(), String> {
    if args.engines.is_empty() || args.rounds == 0 {
        return Err("there has to be an engine and a round".into());
    }
    let directory = args.data.clone().unwrap_or_else(|| scratch_dir("peers"));
    let result = args.threads.iter().try_for_each(|&threads| {
        let medians = measure(args, &directory, threads)?;
        if args.json {
            print_json(&medians)
        } else {
            print_tables(args, threads, &medians);
            Ok(())
        }
    });
    remove_dirs(&directory, &args.engines);
    result
}

/// Removes the engines' directories, and their parent if it is then empty.
fn remove_dirs(directory: &Path, engines: &[Engine]) {
    for engine in engines {
        let _ = std::fs::remove_dir_all(directory.join(engine.to_string()));
    }
    let _ = std::fs::remove_dir(directory);
}

fn measure(args: &CompareArgs, directory: &Path, threads: usize) -> Result<Medians, String> {
    let mut options = args.size.options();
    options.detailed_statistics = args.statistics;
    let mut processes = Vec::new();
    for &engine in &args.engines {
        processes.push(EngineProcess::start(&Setup {
            engine,
            directory: directory.join(engine.to_string()),
            options: options.clone(),
            settings: args.size.settings(),
        })?);
    }
    let limits = args.size.limits(threads);
    let total_runs = args.workloads.len() * args.rounds * args.engines.len();
    let bar = progress_bar(total_runs as u64, "comparing");
    let mut medians = Medians::new();
    for (row, &workload) in args.workloads.iter().enumerate() {
        let mut runs = vec![Vec::new(); processes.len()];
        for _ in 0..args.rounds {
            for (process, runs) in processes.iter_mut().zip(&mut runs) {
                if process.engine.can_read() || is_write_only(workload) {
                    runs.push(process.run(workload, limits)?);
                }
                bar.inc(1);
            }
        }
        for (column, runs) in runs.into_iter().enumerate() {
            if let Some(median) = median(runs) {
                check_hit_count(&median);
                medians.insert((row, column), median);
            }
        }
    }
    bar.finish_and_clear();
    Ok(medians)
}

fn is_write_only(workload: Workload) -> bool {
    workload.has_writes() && !workload.is_mixed()
}

/// Warns if a read workload found the wrong number of keys, which invalidates its throughput.
fn check_hit_count(report: &PhaseReport) {
    use Workload::{ReadHot, ReadMissing, ReadRandom, YcsbC};
    let expected = match report.workload {
        ReadRandom | ReadHot | YcsbC => report.operations,
        ReadMissing => 0,
        _ => return,
    };
    if report.found != expected {
        eprintln!(
            "{} found {} instead of {expected} keys in {}",
            report.target, report.found, report.workload
        );
    }
}

/// Returns the run with the median throughput. Its other metrics are not medians.
fn median(mut runs: Vec<PhaseReport>) -> Option<PhaseReport> {
    runs.sort_by(|a, b| a.operations_per_second.total_cmp(&b.operations_per_second));
    let middle = runs.len() / 2;
    runs.into_iter().nth(middle)
}

fn print_json(medians: &Medians) -> Result<(), String> {
    for report in medians.values() {
        let line = serde_json::to_string(report).map_err(|error| error.to_string())?;
        println!("{line}");
    }
    Ok(())
}

fn print_tables(args: &CompareArgs, threads: usize, medians: &Medians) {
    let size = &args.size;
    println!(
        "{threads} thread(s), {} keys of {} bytes, values of {}, memory {}, sync {:?}, medians of {}",
        size.keys,
        size.key_bytes,
        size.value_bytes,
        report::format_bytes(size.memory),
        size.sync,
        args.rounds
    );
    let title = "operations a second, and the first engine's as a multiple";
    print_table(args, medians, title, |current, first| {
        let rate = current.operations_per_second;
        let ratio = first.operations_per_second / rate;
        Some(format!("{rate:.0} ({ratio:.2}x)"))
    });
    print_table(args, medians, "p50 / p99 / p99.99 in us", |current, _| {
        let latency = current.latency?;
        let (p50, p99, p99_99) = (latency.p50_us, latency.p99_us, latency.p99_99_us);
        Some(format!("{p50:.1} / {p99:.1} / {p99_99:.0}"))
    });
    let title = "write amplification (without the log), on disk, settled in";
    print_table(args, medians, title, |current, _| {
        let total = current.write_amplification()?;
        let tables = current.table_write_amplification();
        let tables = tables.map_or_else(|| "-".to_owned(), |tables| format!("{tables:.2}"));
        let disk = report::format_bytes(current.disk_bytes);
        let seconds = current.quiesce_seconds;
        Some(format!("{total:.2} ({tables}) {disk} {seconds:.1}s"))
    });
    let title = "longest gap in ms, peak resident memory";
    print_table(args, medians, title, |current, _| {
        let peak = report::format_bytes(current.peak_resident_bytes);
        Some(format!("{:.0} {peak}", current.longest_gap_ms))
    });
}

fn print_table(
    args: &CompareArgs,
    medians: &Medians,
    title: &str,
    cell: impl Fn(&PhaseReport, &PhaseReport) -> Option<String>,
) {
    println!("\n{title}");
    print!("{:<17}", "");
    for engine in &args.engines {
        print!("{engine:>28}");
    }
    println!();
    for (row, workload) in args.workloads.iter().enumerate() {
        let cells = (0..args.engines.len())
            .map(|column| {
                let current = medians.get(&(row, column))?;
                cell(current, medians.get(&(row, 0)).unwrap_or(current))
            })
            .collect::<Vec<_>>();
        if cells.iter().all(Option::is_none) {
            continue;
        }
        print!("{workload:<17}");
        for cell in cells {
            print!("{:>28}", cell.as_deref().unwrap_or("-"));
        }
        println!();
    }
    println!();
}
