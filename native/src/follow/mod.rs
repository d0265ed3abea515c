//! `trilith follow`: copies a Redis, Valkey or Trilith (the *source*) to a server (the *target*), until it takes over.
//!
//! A `Feed` tells what changes: the replication stream (`replica`), or keyspace events (`scan`). Wherever the
//! effect of a change is in doubt, its key is copied anew (`copier`). So no command is ever sent twice, and the
//! program may be ended at any moment. The only change to the source is the fence of a takeover.

mod args;
mod changes;
mod copier;
mod directory;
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
mod trouble;

use std::thread::sleep;
use std::time::{Duration, Instant};

pub use args::FollowArgs;
use copier::Copier;
use fence::Fence;
use output::{Output, Summary};
use source::Source;
use state::Folder;
use takeover::Takeover;
use trouble::{Outcome, Trouble};

use crate::operate::Problem;

/// The least time between two measurements of the lag.
const MEASURE_EVERY: Duration = Duration::from_millis(200);
/// A takeover waits until the lag is below this, or no longer falls.
const SHORT_LAG: Duration = Duration::from_secs(1);
/// Between two attempts to connect.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The changes of the source, in their order.
trait Feed {
    /// A position that lies behind every change so far.
    fn mark(&mut self, copier: &mut Copier<'_>) -> Outcome<u64>;

    /// Brings the next changes to the target, or waits a moment for some. Returns the position behind them.
    fn advance(&mut self, copier: &mut Copier<'_>) -> Outcome<u64>;

    /// Copies what the feed does not tell, once the source no longer changes.
    fn finish(&mut self, _copier: &mut Copier<'_>) -> Outcome<()> {
        Ok(())
    }
}

/// What outlasts the connections.
pub(crate) struct Run {
    args: FollowArgs,
    folder: Folder,
    output: Output,
    fence: Fence,
    /// Whether the target's keys are known to be copies, which a full copy may remove.
    owns_target: bool,
    /// The same for its libraries of functions: it had none of its own.
    owns_libraries: bool,
}

impl Run {
    /// The takeover that is asked for at present, by another process or by the command line.
    fn wanted(&self) -> Option<Takeover> {
        let requested = self.folder.directory.requested();
        requested.or(Takeover::of(&self.args))
    }
}

/// Runs `trilith follow` and prints the report.
///
/// # Errors
/// Replication cannot start or continue, or the takeover fails or skips data.
pub fn follow(args: &FollowArgs) -> Result<(), Problem> {
    let mut folder = Folder::open(args)?;
    if args.take_over && !args.writers_stopped {
        fence::check_possible(&mut Source::connect(&args.source)?)?;
    }
    let is_locked = folder.try_lock()?;
    let mut run = Run {
        args: args.clone(),
        fence: Fence::new(&args.source, folder.directory.clone()),
        folder,
        output: Output::new(args.json),
        owns_target: false,
        owns_libraries: false,
    };
    let summary = match is_locked {
        true => run_sessions(&mut run)?,
        false => await_other(&mut run)?,
    };
    run.output.summary(&summary, args)
}

/// Follows until the takeover, and reconnects after failures.
fn run_sessions(run: &mut Run) -> Result<Summary, Problem> {
    if run.folder.state.summary.is_some() {
        // The fence of a complete takeover stays, even if its process was killed before it removed the record.
        run.fence.forget()?;
        if !run.args.allow_flush {
            let what = format!(
                "{} has already taken over from {}",
                run.args.at, run.args.source
            );
            return Err(Problem::failed(
                what,
                "use --allow-flush to delete the target's data and start over",
            ));
        }
        // A process that waits for this one must not mistake the summary for that of its own takeover.
        run.folder.reset()?;
    }
    loop {
        let trouble = match run.fence.lift().and_then(|()| session(run)) {
            Ok(summary) => return Ok(summary),
            Err(trouble) => trouble,
        };
        // If this fails too, the output has said how to lift it, and the next session tries again.
        let _ = run.fence.lift();
        match trouble {
            Trouble::Passing(what) | Trouble::Advised(what, _) if run.owns_target => {
                run.output
                    .note("interrupted", &format!("Interrupted: {what}. Retrying."));
                sleep(RETRY_AFTER);
            }
            trouble => return Err(trouble.into()),
        }
    }
}

/// Has the process that holds the folder take over, and waits for that.
fn await_other(run: &mut Run) -> Result<Summary, Problem> {
    let Some(takeover) = Takeover::of(&run.args) else {
        let what = format!(
            "another trilith follow is using state directory {}",
            run.args.state.display()
        );
        return Err(Problem::failed(
            what,
            "add --take-over to request a takeover from it, or use a different --state",
        ));
    };
    let _request = run.folder.directory.request(takeover)?;
    run.output.note(
        "requested",
        "Takeover requested. The running trilith follow will perform it once it has caught up. Stop this process \
         to cancel.",
    );
    while !run.folder.try_lock()? {
        sleep(Duration::from_millis(10));
    }
    if let Some(summary) = run.folder.state.summary.clone() {
        return Ok(summary);
    }
    run.fence.lift()?;
    Err(Problem::failed(
        "the other trilith follow exited without taking over",
        "check its output and try again",
    ))
}

/// Connects, and follows until the takeover.
fn session(run: &mut Run) -> Outcome<Summary> {
    let mut copier = Copier::connect(run)?;
    let mut feed: Box<dyn Feed> = match replica::Replica::begin(&mut copier)? {
        Some(replica) => Box::new(replica),
        None => Box::new(scan::Events::begin(&mut copier)?),
    };
    let mut lag_before = Duration::MAX;
    loop {
        let began = Instant::now();
        let lag = catch_up(&mut *feed, &mut copier)?;
        copier.run.output.lag("following", lag);
        if let Some(takeover) = copier.run.wanted()
            && (lag < SHORT_LAG || lag >= lag_before)
        {
            if let Some(summary) = takeover.run(&mut *feed, &mut copier)? {
                return Ok(summary);
            }
            copier.run.fence.lift()?;
            copier.run.output.note(
                "withdrawn",
                "Takeover cancelled; still following the source.",
            );
        }
        lag_before = lag;
        while began.elapsed() < MEASURE_EVERY {
            feed.advance(&mut copier)?;
        }
    }
}

/// Brings everything to the target that the source has by now. Returns how long that took: the lag.
fn catch_up(feed: &mut dyn Feed, copier: &mut Copier<'_>) -> Outcome<Duration> {
    let (began, mark) = (Instant::now(), feed.mark(copier)?);
    while feed.advance(copier)? < mark {
        if began.elapsed() > SHORT_LAG {
            copier.run.output.lag("catching up", began.elapsed());
        }
    }
    Ok(began.elapsed())
}
