//! `trilith sim`: runs the simulator, shows its progress, and reports the results.

use std::io::Read;
use std::time::Instant;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use trilith::Sync;
use trilith_cluster::ring::meta::ReadMode;
use trilith_cluster::ring::replica::Mutation;
use trilith_cluster::ring::{Mode, Quorum};
use trilith_sim::live::{Ring, Script, Verdict};
use trilith_sim::{
    FaultKind, Progress, Report, Scenario, Setup, Simulation, TransactionCounts,
    parse_mutation_name, shrink,
};

use crate::output::try_println;
use crate::server::process::allocator::enable_thread_cache;

/// Run a deterministic cluster simulation with fault injection and check the results for consistency.
#[derive(Clone, Debug, clap::Args)]
pub struct SimArgs {
    /// Scenario to run: `storm` injects faults into a cluster of fixed size; `grow` adds, drains and replaces nodes,
    /// and is designed to start with `--nodes 4` or `--nodes 1`.
    #[arg(long, default_value = "storm", value_parser = parse_scenario)]
    pub scenario: Scenario,

    /// Mode of the cluster. In standalone mode it has one range, and clients combine keys of different hash slots.
    #[arg(long, default_value = "cluster", value_parser = parse_mode)]
    pub mode: Mode,

    /// Random seed. The same seed and flags reproduce the same run.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,

    /// Number of runs, with consecutive seeds starting at `--seed`.
    #[arg(long, default_value_t = 1, value_name = "COUNT")]
    pub seeds: u64,

    /// Simulated seconds of client load and faults, not counting the final recovery phase.
    #[arg(long, default_value_t = 20.0)]
    pub seconds: f64,

    /// Number of nodes; `storm` raises it to the replication factor. A single node needs `--n 1 --w 1 --r 1`, and
    /// `--ranges 256` or `--mode standalone` to run scripts.
    #[arg(long, default_value_t = 5)]
    pub nodes: usize,

    /// Replication factor.
    #[arg(long, default_value_t = 3)]
    pub n: u8,

    /// Write quorum.
    #[arg(long, default_value_t = 2)]
    pub w: u8,

    /// Read quorum.
    #[arg(long, default_value_t = 2)]
    pub r: u8,

    /// How leaders confirm reads: `quorum` or `lease`. With leases, the nodes' monotonic clocks drift apart by 1%.
    #[arg(long, default_value = "quorum", value_name = "MODE")]
    pub reads: ReadMode,

    /// Number of ranges, in cluster mode.
    #[arg(long, alias = "arcs", value_name = "RANGES")]
    #[arg(default_value_t = 8)]
    pub ranges: u32,

    /// Number of clients, each with one request in flight at a time.
    #[arg(long, default_value_t = 12)]
    pub clients: u32,

    /// Mean delay between a client's requests, in milliseconds.
    #[arg(long, default_value_t = 40)]
    pub think_ms: u64,

    /// Number of list-based queues, each with a producer and blocking consumers. Odd seeds store them as large
    /// collections.
    #[arg(long, default_value_t = 3)]
    pub queues: u8,

    /// Number of script-based locks, each with its own clients.
    #[arg(long, default_value_t = 1)]
    pub locks: u8,

    /// Number of key groups for multi-key transactions, which clients run by MULTI, with WATCH and as scripts. Each
    /// group is checked for strict serializability.
    #[arg(long, default_value_t = 2, value_name = "GROUPS")]
    pub transactions: u8,

    /// Enable warm restarts: nodes record their hot keys and reload them after a restart.
    #[arg(long)]
    pub warm: bool,

    /// Store most of the expiring values as hash fields with a TTL.
    #[arg(long)]
    pub field_ttls: bool,

    /// Evict keys with a TTL while a node holds more than this; the seed chooses the policy. 0 disables it.
    #[arg(long, default_value_t = 0, value_name = "BYTES")]
    pub max_data: u64,

    /// Faults to inject: `all`, `none`, or a comma-separated list of loss, delay, duplicate, reorder, clog, one-way,
    /// partition, pause, crash, power, bit-rot, state-rot, eio, enospc, slow-disk, clock-jump, clock-skew, clock-step,
    /// disk-swap, members, starve, stall, freeze, link, wipe, replace-after, rollback, clone. Faults that the quorums cannot
    /// tolerate are skipped unless `--beyond` is set.
    #[arg(long, default_value = "all", value_name = "LIST")]
    pub faults: String,

    /// Also inject faults that the quorums cannot tolerate. Lost writes and stale reads are then counted but do not
    /// fail the run.
    #[arg(long)]
    pub beyond: bool,

    /// Exact fault schedule, as printed by `--shrink`, or `none`. Overrides `--faults`.
    #[arg(long, value_name = "FAULTS")]
    pub schedule: Option<String>,

    /// WAL fsync policy: `always` fsyncs before acknowledging a write; `everysec` and `no` do not wait for fsync.
    #[arg(long, default_value = "always", value_parser = parse_sync)]
    pub sync: Sync,

    /// Inject a known protocol bug, such as `elect-by-majority`, to test that the checkers detect it. Requires a
    /// build with the Cargo feature `mutations`, which releases lack.
    #[arg(long, value_name = "NAME", value_parser = parse_mutation)]
    pub mutation: Option<Mutation>,

    /// Stop at the first failing run, minimize it, and print the command that reproduces it.
    #[arg(long)]
    pub shrink: bool,

    /// Replay and check a script recorded by the browser demo: a file name, `-` for standard input, or the script
    /// text. The script sets the seed and options, so all other flags except `--json` are ignored.
    #[arg(long, value_name = "SCRIPT")]
    pub script: Option<String>,

    /// Print one JSON object per run.
    #[arg(long)]
    pub json: bool,
}

fn parse_scenario(text: &str) -> Result<Scenario, String> {
    match text {
        "storm" => Ok(Scenario::Storm),
        "grow" => Ok(Scenario::Grow),
        _ => Err("expected storm or grow".into()),
    }
}

fn parse_mode(text: &str) -> Result<Mode, String> {
    Mode::from_name(text.as_bytes()).ok_or_else(|| "expected cluster or standalone".into())
}

fn parse_sync(text: &str) -> Result<Sync, String> {
    match text {
        "always" => Ok(Sync::Always),
        "everysec" => Ok(Sync::EverySecond),
        "no" => Ok(Sync::No),
        _ => Err("expected always, everysec or no".into()),
    }
}

fn parse_mutation(name: &str) -> Result<Mutation, String> {
    parse_mutation_name(name).ok_or_else(|| {
        let names = Mutation::ALL.map(trilith_sim::mutation_name);
        format!("expected one of: {}", names.join(", "))
    })
}

impl SimArgs {
    fn setup(&self, seed: u64) -> Result<Setup, String> {
        let faults = match self.faults.as_str() {
            "all" => FaultKind::ALL.to_vec(),
            "none" => Vec::new(),
            list => list.split(',').map(str::parse).collect::<Result<_, _>>()?,
        };
        let schedule = match self.schedule.as_deref() {
            None => None,
            Some("none") => Some(Vec::new()),
            Some(list) => Some(list.split(',').map(str::parse).collect::<Result<_, _>>()?),
        };
        Ok(Setup {
            scenario: self.scenario,
            mode: self.mode,
            seed,
            duration_ms: (self.seconds * 1000.0) as u64,
            nodes: self.nodes,
            quorum: Quorum::new(self.n, self.w, self.r).map_err(|error| error.to_string())?,
            reads: self.reads,
            range_count: self.ranges,
            faults,
            beyond_guarantees: self.beyond,
            schedule,
            sync: self.sync,
            mutation: self.mutation,
            clients: self.clients,
            think_ms: self.think_ms,
            queues: self.queues,
            locks: self.locks,
            transactions: self.transactions,
            warm_restarts: self.warm,
            field_ttls: self.field_ttls,
            max_data: self.max_data,
        })
    }
}

/// Runs the simulations. Returns whether all consistency guarantees held.
///
/// # Errors
///
/// Returns a message for invalid arguments.
pub fn run(args: &SimArgs) -> Result<bool, String> {
    enable_thread_cache();
    if let Some(script) = &args.script {
        return replay(script, args.json);
    }
    let mut clean = true;
    let mut total = Report::default();
    for seed in args.seed..args.seed.saturating_add(args.seeds) {
        let setup = args.setup(seed)?;
        setup.check()?;
        let report = run_one(&setup);
        if args.json {
            let line = serde_json::to_string(&report).map_err(|error| error.to_string())?;
            try_println!("{line}")?;
        } else {
            print(&setup, &report)?;
        }
        add(&mut total, &report);
        if !report.is_clean() {
            clean = false;
            if args.shrink {
                shrink_and_print(&setup)?;
                break;
            }
        }
    }
    if args.seeds > 1 && !args.json {
        try_println!(
            "total: {} s simulated in {:.1} s on one core; {} operations, {} acknowledged, {} lost, {} stale",
            total.simulated_seconds as u64,
            total.real_seconds,
            total.operations,
            total.acknowledged,
            total.lost,
            total.stale
        )?;
    }
    Ok(clean)
}

/// The prefix that distinguishes a script's text from a file name.
const SCRIPT_PREFIX: &str = "trilith-ring ";

/// Replays a script. Returns whether all consistency guarantees held.
fn replay(script: &str, json: bool) -> Result<bool, String> {
    let text = match script {
        "-" => {
            let mut text = String::new();
            let read = std::io::stdin().read_to_string(&mut text);
            read.map_err(|error| format!("cannot read the script from standard input: {error}"))?;
            text
        }
        text if text.trim_start().starts_with(SCRIPT_PREFIX) => text.to_owned(),
        file => std::fs::read_to_string(file)
            .map_err(|error| format!("cannot read script {file:?}: {error}"))?,
    };
    let script: Script = text.parse().map_err(|error| format!("{error}"))?;
    let start = Instant::now();
    let mut ring = Ring::replay(&script).map_err(|error| error.to_string())?;
    let verdict = ring.check();
    if json {
        let mut line = serde_json::to_value(&verdict).map_err(|error| error.to_string())?;
        line["seed"] = script.options.seed.into();
        line["traceHash"] = ring.trace_hash().into();
        try_println!("{line}")?;
    } else {
        print_verdict(&script, &verdict, &ring.trace_hash(), start)?;
    }
    Ok(verdict.green || !verdict.has_guarantees)
}

fn print_verdict(
    script: &Script,
    verdict: &Verdict,
    hash: &str,
    start: Instant,
) -> Result<(), String> {
    let summary = match (verdict.green, verdict.has_guarantees, verdict.linearizable) {
        (true, _, Some(true)) => "linearizable",
        (true, ..) => "undecided (linearizability check hit its search limit)",
        (false, true, _) => "VIOLATION",
        (false, false, _) => "inconsistent (allowed by this run's quorums or faults)",
    };
    let seconds = script.end_us as f64 / 1e6;
    try_println!(
        "seed {} ({}): {summary}; {seconds:.1} s simulated at {:.0}x real time; {} operations, {} acknowledged, {} \
         lost, {} stale, {} unknown, {} rejected; trace hash {hash}",
        script.options.seed,
        script.options.quorum,
        seconds / start.elapsed().as_secs_f64().max(1e-9),
        verdict.operations,
        verdict.acknowledged,
        verdict.lost,
        verdict.stale,
        verdict.unknown,
        verdict.rejected,
    )?;
    for finding in verdict.lost_writes.iter().chain(&verdict.stale_reads) {
        try_println!("  {}", finding.text)?;
    }
    for violation in &verdict.violations {
        try_println!("  {}", violation.replace('\n', "\n    "))?;
    }
    if let Some(actions) = &verdict.accepted_risk {
        try_println!("  outside the guarantees: {actions}")?;
    }
    Ok(())
}

fn add(total: &mut Report, report: &Report) {
    total.simulated_seconds += report.simulated_seconds;
    total.real_seconds += report.real_seconds;
    total.operations += report.operations;
    total.acknowledged += report.acknowledged;
    total.lost += report.lost;
    total.stale += report.stale;
}

fn run_one(setup: &Setup) -> Report {
    let bar = ProgressBar::new(setup.duration_ms);
    bar.set_draw_target(ProgressDrawTarget::stderr());
    if let Ok(style) = ProgressStyle::with_template("{msg:<16} {wide_bar} {percent}% {eta}") {
        bar.set_style(style);
    }
    bar.set_message(format!("seed {}", setup.seed));
    let start = Instant::now();
    let mut report =
        Simulation::new(setup.clone()).run(|progress: &Progress| bar.set_position(progress.now_ms));
    report.real_seconds = start.elapsed().as_secs_f64();
    bar.finish_and_clear();
    report
}

fn print(setup: &Setup, report: &Report) -> Result<(), String> {
    let verdict = match (report.is_clean(), report.linearizable) {
        (false, _) => "VIOLATION",
        (true, Some(true)) => "linearizable",
        (true, Some(false)) => "not linearizable (allowed by this run's quorums or faults)",
        (true, None) => "undecided (linearizability check hit its search limit)",
    };
    try_println!(
        "seed {} ({}): {verdict}; {:.1} s simulated at {:.0}x real time; {} operations, {} acknowledged, {} lost, {} \
         stale; {} queue pops, {} lock acquisitions; {} elections, {} snapshots, {} forced recoveries, {} replica \
         mismatches; converged in {} ms; trace hash {}",
        report.seed,
        report.quorum,
        report.simulated_seconds,
        report.simulated_seconds / report.real_seconds.max(1e-9),
        report.operations,
        report.acknowledged,
        report.lost,
        report.stale,
        report.popped,
        report.lock_acquisitions,
        report.elections,
        report.snapshots,
        report.recovered,
        report.mismatches,
        report.recovery_ms,
        report.trace_hash
    )?;
    if setup.transactions > 0 {
        print_transactions(&report.transactions)?;
    }
    let describe = |(kind, count)| format!("{count} {kind}");
    let faults: Vec<String> = report.faults.iter().map(describe).collect();
    if !faults.is_empty() {
        try_println!("  faults: {}", faults.join(", "))?;
    }
    for phase in &report.phases {
        try_println!(
            "  {}: {} of {} replicas moved ({:.1}%; modulo hashing would move {:.1}%), {} bytes in {:.1} s; {} \
             requests failed, {} redirected",
            phase.name,
            phase.moved,
            phase.replicas,
            100.0 * phase.share,
            100.0 * phase.naive_share,
            phase.bytes,
            phase.seconds,
            phase.failed,
            phase.redirected
        )?;
    }
    for violation in &report.violations {
        try_println!("  {}", violation.replace('\n', "\n    "))?;
    }
    if !report.is_clean() {
        try_println!("  replay: {}", setup.command_line())?;
    }
    Ok(())
}

fn print_transactions(counts: &TransactionCounts) -> Result<(), String> {
    let verdict = match counts.anomalies {
        0 => "strictly serializable",
        _ => "not strictly serializable",
    };
    try_println!(
        "  transactions: {verdict}; committed {} by MULTI, {} with WATCH, {} by script and {} single commands; {} \
         aborted, {} rejected, {} unknown; {} audits",
        counts.multi,
        counts.watched,
        counts.scripts,
        counts.plain,
        counts.aborted,
        counts.rejected,
        counts.unknown,
        counts.audits
    )
}

fn shrink_and_print(setup: &Setup) -> Result<(), String> {
    let bar = ProgressBar::new_spinner();
    bar.set_message("shrinking");
    let minimised = shrink(setup, |setup| {
        let faults = setup.schedule.as_ref().map_or(0, Vec::len);
        let ms = setup.duration_ms;
        bar.set_message(format!("shrinking: fails with {faults} faults in {ms} ms"));
        bar.tick();
    });
    bar.finish_and_clear();
    if let Some((setup, report)) = minimised {
        try_println!("minimized run:")?;
        print(&setup, &report)?;
    }
    Ok(())
}
