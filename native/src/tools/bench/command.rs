//! The command line, data directory and output of `trilith bench`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::driver::{RunLimits, Session, Settings};
use super::error_text;
use super::report::{PhaseReport, format_bytes};
use super::target::{OpenFn, Sync, Target, TargetOptions};
use super::workload::Workload;
use crate::output::try_println;

/// Benchmark the storage engine with db_bench and YCSB workloads.
#[derive(Clone, Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BenchArgs {
    /// The benchmarks that are not workloads of an embedded store.
    #[command(subcommand)]
    pub command: Option<BenchCommand>,

    /// Comma-separated workloads, run in the order given: fillseq, fillrandom, overwrite, readrandom, readhot,
    /// readmissing, readseq, seekrandom, readwhilewriting, ycsb-a to ycsb-f, deleterandom. Fill workloads start from
    /// an empty store; the others fill it first if needed.
    #[arg(
        long,
        value_name = "LIST",
        value_delimiter = ',',
        default_value = "fillseq,fillrandom,overwrite,readrandom,readhot,readmissing,readseq,seekrandom,readwhilewriting"
    )]
    pub workloads: Vec<Workload>,

    /// Number of threads that run each workload.
    #[arg(long, default_value_t = 1)]
    pub threads: usize,

    /// Options for the size of the workload.
    #[command(flatten)]
    pub sizes: SizeArgs,

    /// Data directory. Defaults to a new directory in `./target` if that exists, otherwise in the system temporary
    /// directory. A new or empty directory is deleted afterwards unless `--keep` is set. To reuse a kept store, pass
    /// the same key count and sizes, and no fill workload.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,

    /// Keep the data directory after the run.
    #[arg(long)]
    pub keep: bool,

    /// Print one JSON object per workload.
    #[arg(long)]
    pub json: bool,
}

/// The subcommands of `trilith bench`: benchmarks that need a node or child processes.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum BenchCommand {
    /// Measure the time to first reply when restarting after `kill -9` with full memtables.
    Reopen(super::reopen::ReopenArgs),
    /// Benchmark LPUSH, LRANGE, RPOP, SADD, HSET, ZADD and ZPOPMIN on an in-process node.
    Collections(super::collections::CollectionsArgs),
}

/// Options for the size of the workload, shared with tests/bench/embedded.
#[derive(Clone, Debug, clap::Args)]
pub struct SizeArgs {
    /// Number of keys in the data set.
    #[arg(long, default_value_t = 1_000_000)]
    pub keys: u64,

    /// Key size in bytes.
    #[arg(long, default_value_t = 16)]
    pub key_bytes: usize,

    /// Value size in bytes. Values compress to about half their size.
    #[arg(long, default_value_t = 100)]
    pub value_bytes: usize,

    /// Operations per workload, across all threads. Defaults to `--keys`. Ignored by fills and readseq.
    #[arg(long, visible_alias = "reads")]
    pub operations: Option<u64>,

    /// Time limit in seconds for each workload except fills. Without `--operations`, workloads run until the limit;
    /// readseq and deleterandom also stop when they run out of keys.
    #[arg(long)]
    pub seconds: Option<f64>,

    /// Memory budget for memtables, caches, filters and indexes, in bytes or with a unit (512MiB, 1G).
    #[arg(long, visible_alias = "budget", value_name = "BYTES", default_value = "512MiB", value_parser = parse_bytes)]
    pub memory: u64,

    /// Durability of each write. `--sync` without a value means `always`.
    #[arg(long, value_name = "WHEN", default_value = "written", default_missing_value = "always", num_args = 0..=1)]
    pub sync: Sync,

    /// Random seed for keys, values and operations.
    #[arg(long, default_value_t = 42)]
    pub seed: u64,

    /// Count a stall when no operation completes for this many milliseconds.
    #[arg(long, default_value_t = 100)]
    pub stall_window_ms: u64,

    /// Limit background writes to this many bytes per second.
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub compaction_rate: Option<u64>,
}

impl SizeArgs {
    /// Returns the settings for a `Session`.
    #[must_use]
    pub fn settings(&self) -> Settings {
        Settings {
            keys: self.keys,
            key_bytes: self.key_bytes,
            value_bytes: self.value_bytes,
            seed: self.seed,
            stall_window_ms: self.stall_window_ms,
        }
    }

    /// Returns the thread count and limits for each workload.
    #[must_use]
    pub fn limits(&self, threads: usize) -> RunLimits {
        RunLimits {
            threads,
            operations: self.operations,
            seconds: self.seconds,
        }
    }

    /// Returns the options for opening the store.
    #[must_use]
    pub fn options(&self) -> TargetOptions {
        TargetOptions {
            sync: self.sync,
            memory_bytes: self.memory,
            detailed_statistics: true,
            compaction_bytes_per_second: self.compaction_rate,
        }
    }
}

/// Parses a size such as `4096`, `64k`, `512MiB` or `1G`. Units are powers of 1024.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let shift = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        unit => {
            return Err(format!(
                "unknown size unit {unit:?}; expected B, KiB, MiB, GiB or TiB"
            ));
        }
    };
    let number = digits.parse::<u64>().map_err(error_text)?;
    let bytes = number.checked_mul(1 << shift);
    bytes.ok_or_else(|| format!("size {text} is too large"))
}

/// Runs `trilith bench`.
pub fn run(args: &BenchArgs, open: &OpenFn<'_>) -> Result<(), String> {
    match &args.command {
        Some(BenchCommand::Reopen(args)) => return super::reopen::run(args),
        Some(BenchCommand::Collections(args)) => return super::collections::run(args),
        None => {}
    }
    let dir = BenchDir::choose(args)?;
    let result = Bench::new(args, open, &dir).and_then(|mut bench| bench.run());
    dir.remove();
    result
}

struct Bench<'a> {
    args: &'a BenchArgs,
    open: &'a OpenFn<'a>,
    dir: &'a BenchDir,
    session: Session,
    target: Option<Box<dyn Target>>,
    /// Whether the store holds every key.
    is_filled: bool,
}

impl<'a> Bench<'a> {
    fn new(args: &'a BenchArgs, open: &'a OpenFn<'a>, dir: &'a BenchDir) -> Result<Self, String> {
        Ok(Self {
            args,
            open,
            dir,
            session: Session::new(args.sizes.settings())?,
            target: None,
            is_filled: dir.has_existing_store,
        })
    }

    fn run(&mut self) -> Result<(), String> {
        if !self.args.json {
            self.print_heading()?;
        }
        for workload in self.args.workloads.clone() {
            if !workload.is_fill() && !self.is_filled {
                self.run_phase(Workload::FillRandom, "prefill")?;
            }
            let report = self.run_phase(workload, workload.name())?;
            self.is_filled = workload != Workload::DeleteRandom;
            self.print(&report)?;
        }
        let peak = super::process::peak_resident_bytes();
        if !self.args.json && peak > 0 {
            try_println!("peak resident memory: {}", format_bytes(peak))?;
        }
        Ok(())
    }

    fn run_phase(
        &mut self,
        workload: Workload,
        label: &'static str,
    ) -> Result<PhaseReport, String> {
        let path = &self.dir.path;
        if workload.is_fill() {
            if self.dir.has_existing_store {
                return Err(not_empty_error(path));
            }
            self.target = None;
            clear_dir(path)?;
        }
        let target = match &mut self.target {
            Some(target) => target,
            none => none.insert((self.open)(path, &self.args.sizes.options())?),
        };
        let limits = self.args.sizes.limits(self.args.threads);
        let bar = progress_bar(self.session.operations(workload, &limits), label);
        let mut progress = |done| bar.set_position(done);
        let session = &self.session;
        let report = session.run(&**target, path, workload, &limits, &mut progress);
        bar.finish_and_clear();
        self.is_filled = true;
        report
    }

    fn print_heading(&self) -> Result<(), String> {
        let size = &self.args.sizes;
        try_println!(
            "keys: {}, key size: {} B, value size: {} B, threads: {}, memory: {}, sync: {:?}",
            size.keys,
            size.key_bytes,
            size.value_bytes,
            self.args.threads,
            format_bytes(size.memory),
            size.sync
        )?;
        try_println!("{}", PhaseReport::heading())
    }

    fn print(&self, report: &PhaseReport) -> Result<(), String> {
        if self.args.json {
            let line = serde_json::to_string(report).map_err(error_text)?;
            try_println!("{line}")?;
        } else {
            try_println!("{}", report.line())?;
            for note in report.notes() {
                try_println!("                 {note}")?;
            }
        }
        Ok(())
    }
}

/// Creates a workload's progress bar, which is hidden if stderr is not a terminal.
#[must_use]
pub fn progress_bar(operations: u64, label: &'static str) -> ProgressBar {
    let bar = match operations {
        u64::MAX => ProgressBar::no_length(),
        _ => ProgressBar::new(operations),
    };
    bar.set_draw_target(ProgressDrawTarget::stderr());
    let template = "{msg:<16} {wide_bar} {human_pos}/{human_len} {per_sec} {eta}";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_message(label);
    bar.enable_steady_tick(Duration::from_millis(250));
    bar
}

fn not_empty_error(dir: &Path) -> String {
    format!(
        "cannot run a fill workload in {}: the directory is not empty; pass an empty directory to --data",
        dir.display()
    )
}

/// The data directory of the benchmarked store.
struct BenchDir {
    path: PathBuf,
    has_existing_store: bool,
    should_remove: bool,
}

impl BenchDir {
    fn choose(args: &BenchArgs) -> Result<Self, String> {
        let path = args.data.clone().unwrap_or_else(|| scratch_dir("bench"));
        let occupied = fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_some());
        if occupied && args.workloads.iter().any(|workload| workload.is_fill()) {
            return Err(not_empty_error(&path));
        }
        fs::create_dir_all(&path)
            .map_err(|error| format!("cannot create directory {}: {error}", path.display()))?;
        Ok(Self {
            should_remove: !args.keep && !occupied,
            has_existing_store: occupied,
            path,
        })
    }

    fn remove(&self) {
        if self.should_remove {
            // Leftover files are harmless, so a failure is ignored.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Returns a directory path unique to this process. It is under `./target` if that exists, so that the benchmark runs on
/// the working disk and not on a tmpfs.
#[must_use]
pub fn scratch_dir(label: &str) -> PathBuf {
    let target = Path::new("target");
    let parent = match target.is_dir() {
        true => target.to_owned(),
        false => std::env::temp_dir(),
    };
    parent.join(format!("trilith-{label}-{}", std::process::id()))
}

/// Empties a directory, creating it if necessary.
pub fn clear_dir(dir: &Path) -> Result<(), String> {
    let describe =
        |error: std::io::Error| format!("cannot clear directory {}: {error}", dir.display());
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(describe(error)),
        _ => {}
    }
    fs::create_dir_all(dir).map_err(describe)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::tools::bench::model::Model;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        bench: BenchArgs,
    }

    fn bench(label: &str, options: &[&str]) -> (PathBuf, Result<(), String>) {
        let dir = scratch_dir(label);
        let data = dir.to_string_lossy().into_owned();
        let argv = ["bench", "--keys", "100", "--json", "--data", &data];
        let args = CommandLine::parse_from(argv.iter().chain(options)).bench;
        let open = |_: &Path, _: &TargetOptions| Ok(Box::<Model>::default() as Box<dyn Target>);
        let result = run(&args, &open);
        (dir, result)
    }

    #[test]
    fn the_data_directory_is_removed_after_a_run() {
        let (dir, result) = bench("test-clean", &["--workloads", "fillseq,readrandom"]);
        assert_eq!(result, Ok(()));
        assert!(!dir.exists());
    }

    #[test]
    fn existing_files_are_never_removed() {
        let dir = scratch_dir("test-occupied");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("letter"), "dear").unwrap();
        for workloads in [
            "fillseq",
            "readrandom,fillrandom",
            "readrandom",
            "deleterandom,readrandom",
        ] {
            let (_, result) = bench("test-occupied", &["--workloads", workloads]);
            assert_eq!(result.is_ok(), workloads == "readrandom", "{workloads}");
            assert!(dir.join("letter").exists(), "{workloads}");
        }
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn a_bare_sync_flag_means_always() {
        let parse =
            |argv: &[&str]| CommandLine::try_parse_from(argv).map(|line| line.bench.sizes.sync);
        assert_eq!(parse(&["bench"]).unwrap(), Sync::Written);
        assert_eq!(parse(&["bench", "--sync"]).unwrap(), Sync::Always);
        assert_eq!(parse(&["bench", "--sync", "no"]).unwrap(), Sync::No);
        assert!(parse(&["bench", "--sync", "never"]).is_err());
    }

    #[test]
    fn byte_counts_have_units_of_1024() {
        assert_eq!(parse_bytes("4096"), Ok(4096));
        assert_eq!(parse_bytes("512MiB"), Ok(512 << 20));
        assert_eq!(parse_bytes("2g"), Ok(2 << 30));
        assert!(parse_bytes("12 parsecs").is_err());
        assert!(parse_bytes("99999999999t").is_err());
    }
}
