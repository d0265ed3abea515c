//! `trilith follow`: replicates a Redis, Valkey or Trilith server (the *source*) to a Trilith server (the *target*), until
//! the target takes over.
//!
//! A `ChangeFeed` reports changes: the replication stream (`replica`), or keyspace events (`scan`). Whenever the effect of
//! a change is uncertain, its key is copied again (`copier`). No command is therefore sent twice, and the program can be
//! stopped at any time. The only change to the source is the fence of a takeover.

mod args;
mod changes;
mod copier;
mod directory;
mod error;
mod failover;
mod fence;
mod fields;
#[doc(hidden)]
pub mod fuzz;
mod output;
mod receiver;
mod replica;
mod scan;
mod snapshot;
mod source;
mod spool;
mod state;
mod takeover;

use std::thread::sleep;
use std::time::{Duration, Instant};

pub use args::FollowArgs;
use copier::Copier;
use error::{FollowError, FollowResult};
use fence::Fence;
use output::{Output, Summary};
use source::Source;
use state::StateFile;
use takeover::Takeover;

use crate::tools::error::CliError;

/// The minimum interval between measurements of the lag.
const LAG_INTERVAL: Duration = Duration::from_millis(200);
/// A takeover waits until the lag is below this threshold, or stops falling.
const LAG_THRESHOLD: Duration = Duration::from_secs(1);
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// An ordered stream of the source's changes.
trait ChangeFeed {
    /// Returns a position that follows all changes that the source has made so far.
    fn barrier(&mut self, copier: &mut Copier<'_>) -> FollowResult<u64>;

    /// Applies the next changes to the target, waiting briefly if there are none. Returns the position reached.
    fn advance(&mut self, copier: &mut Copier<'_>) -> FollowResult<u64>;

    /// Copies the data that the feed does not report, once the source has stopped changing.
    fn finish(&mut self, _copier: &mut Copier<'_>) -> FollowResult<()> {
        Ok(())
    }
}

/// The state of `trilith follow` that survives reconnections.
pub(crate) struct FollowRun {
    args: FollowArgs,
    state_file: StateFile,
    output: Output,
    fence: Fence,
    /// Whether the target's keys are known to have come from the source, so that a full copy may remove them.
    owns_target: bool,
    /// Whether a full copy may also remove the target's function libraries, because the target had none of its own.
    owns_libraries: bool,
}

impl FollowRun {
    /// Returns the takeover that is currently requested, by another process or on the command line.
    fn requested_takeover(&self) -> Option<Takeover> {
        let requested = self.state_file.directory.pending_request();
        requested.or(Takeover::from_args(&self.args))
    }
}

/// Runs `trilith follow` and prints the report.
///
/// # Errors
/// Replication cannot start or continue, or the takeover fails or skips data.
pub fn follow(args: &FollowArgs) -> Result<(), CliError> {
    let mut state_file = StateFile::open(args)?;
    if args.take_over && !args.writers_stopped {
        fence::check_supported(&mut Source::connect(&args.source)?)?;
    }
    let is_locked = state_file.try_lock()?;
    let mut run = FollowRun {
        args: args.clone(),
        fence: Fence::new(&args.source, state_file.directory.clone()),
        state_file,
        output: Output::new(args.json),
        owns_target: false,
        owns_libraries: false,
    };
    let summary = match is_locked {
        true => run_sessions(&mut run)?,
        false => delegate_takeover(&mut run)?,
    };
    run.output.summary(&summary, args)
}

/// Follows until the takeover, and reconnects after failures.
fn run_sessions(run: &mut FollowRun) -> Result<Summary, CliError> {
    if run.state_file.state.summary.is_some() {
        // A completed takeover keeps its fence. Remove the undo record, in case the process was killed before it did so.
        run.fence.remove_record()?;
        if !run.args.allow_flush {
            let FollowArgs { at, source, .. } = &run.args;
            return Err(CliError::failed(
                format!("{at} has already taken over from {source}"),
                "use --allow-flush to delete the target's data and start over",
            ));
        }
        // Clear the old summary, or a process that requests a takeover from this one would mistake it for the result.
        run.state_file.reset()?;
    }
    loop {
        let error = match run.fence.lift().and_then(|()| run_session(run)) {
            Ok(summary) => return Ok(summary),
            Err(error) => error,
        };
        // If this fails too, the output already explains how to lift the fence, and the next session retries.
        let _ = run.fence.lift();
        match error {
            FollowError::Transient(message) | FollowError::TransientWithRemedy(message, _)
                if run.owns_target =>
            {
                let text = format!("Interrupted: {message}. Retrying.");
                run.output.message("interrupted", &text);
                sleep(RECONNECT_DELAY);
            }
            error => return Err(error.into()),
        }
    }
}

/// Requests a takeover from the process that has locked the state directory, and waits for it to complete.
fn delegate_takeover(run: &mut FollowRun) -> Result<Summary, CliError> {
    let Some(takeover) = Takeover::from_args(&run.args) else {
        let dir = run.args.state.display();
        return Err(CliError::failed(
            format!("another trilith follow is using state directory {dir}"),
            "add --take-over to request a takeover from it, or use a different --state",
        ));
    };
    let _request = run.state_file.directory.request(takeover)?;
    run.output.message(
        "requested",
        "Takeover requested. The running trilith follow will perform it once it has caught up. Stop this process \
         to cancel.",
    );
    while !run.state_file.try_lock()? {
        sleep(Duration::from_millis(10));
    }
    if let Some(summary) = run.state_file.state.summary.clone() {
        return Ok(summary);
    }
    run.fence.lift()?;
    Err(CliError::failed(
        "the other trilith follow exited without taking over",
        "check its output and try again",
    ))
}

/// Connects, and follows until the takeover.
fn run_session(run: &mut FollowRun) -> FollowResult<Summary> {
    let mut copier = Copier::connect(run)?;
    let mut feed: Box<dyn ChangeFeed> = match replica::ReplicaFeed::begin(&mut copier)? {
        Some(replica) => Box::new(replica),
        None => Box::new(scan::ScanFeed::begin(&mut copier)?),
    };
    let mut previous_lag = Duration::MAX;
    loop {
        let start = Instant::now();
        let lag = catch_up(&mut *feed, &mut copier)?;
        copier.run.output.lag("following", lag);
        if let Some(takeover) = copier.run.requested_takeover()
            && (lag < LAG_THRESHOLD || lag >= previous_lag)
        {
            if let Some(summary) = takeover.run(&mut *feed, &mut copier)? {
                return Ok(summary);
            }
            copier.run.fence.lift()?;
            let text = "Takeover cancelled; still following the source.";
            copier.run.output.message("withdrawn", text);
        }
        previous_lag = lag;
        while start.elapsed() < LAG_INTERVAL {
            feed.advance(&mut copier)?;
        }
    }
}

/// Applies all changes that the source has made so far. Returns the time taken, which is the lag.
fn catch_up(feed: &mut dyn ChangeFeed, copier: &mut Copier<'_>) -> FollowResult<Duration> {
    let (start, barrier) = (Instant::now(), feed.barrier(copier)?);
    while feed.advance(copier)? < barrier {
        if start.elapsed() > LAG_THRESHOLD {
            copier.run.output.lag("catching up", start.elapsed());
        }
    }
    Ok(start.elapsed())
}
