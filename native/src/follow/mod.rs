//! `trilith follow`: copies a running Redis or Valkey (the *source*) to a server (the *target*), until it takes over.
//!
//! A `Feed` tells what changes: the replication stream (`replica`), or keyspace events (`scan`). Wherever the
//! effect of a change is in doubt, its key is copied anew (`copier`). So no command is ever sent twice, and the
//! program may be ended at any moment. The only change to the source is the fence of a takeover.

mod args;
mod changes;
mod copier;
mod output;
mod receiver;
mod replica;
mod scan;
mod snapshot;
mod source;
mod spool;
mod state;
mod trouble;

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

pub use args::FollowArgs;
use copier::Copier;
use output::Output;
use source::Source;
use state::{Folder, Takeover};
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
    fn mark(&mut self, source: &mut Source) -> Outcome<u64>;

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
    /// Whether the target's keys are known to be copies, which a full copy may remove.
    owns_target: bool,
}

/// Does what the command line asks for, and prints how it goes.
///
/// # Errors
/// What was being done, to what, and what to do next.
pub fn follow(args: &FollowArgs) -> Result<(), Problem> {
    let mut folder = Folder::open(args)?;
    if args.take_over && !args.writers_stopped {
        Source::connect(&args.source)?.check_fence()?;
    }
    let output = Output::new(args.json);
    if !folder.try_lock()? {
        return await_other(args, folder, output);
    }
    folder.request(Takeover::of(args))?;
    if folder.state.summary.is_some() && !args.allow_flush {
        let what = format!("{} has taken over from {} already.", args.at, args.source);
        return Err(Problem::failed(
            what,
            "To discard what it holds and begin again, give --allow-flush",
        ));
    }
    let mut run = Run {
        args: args.clone(),
        folder,
        output,
        owns_target: false,
    };
    loop {
        match session(&mut run) {
            Err(Trouble::Passing(what)) if run.owns_target => {
                run.output
                    .note("interrupted", &format!("{what} Trying again."));
                sleep(RETRY_AFTER);
            }
            ended => return Ok(ended?),
        }
    }
}

/// Has the process that holds the folder take over, and prints what came of it.
fn await_other(args: &FollowArgs, mut folder: Folder, mut output: Output) -> Result<(), Problem> {
    if !args.take_over {
        let what = format!("Another trilith follow runs on {}.", args.state.display());
        return Err(Problem::failed(
            what,
            "Add --take-over to have it take over, or name another --state",
        ));
    }
    folder.request(Takeover::of(args))?;
    output.note(
        "requested",
        "The running trilith follow takes over once it has caught up.",
    );
    while !folder.try_lock()? {
        sleep(Duration::from_millis(10));
    }
    let ended = || {
        Problem::failed(
            "It has ended without taking over.",
            "See what it has said, and try again",
        )
    };
    output.summary(folder.state.summary.as_ref().ok_or_else(ended)?, args);
    Ok(())
}

/// Connects, and follows until the takeover.
fn session(run: &mut Run) -> Outcome<()> {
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
        if let Some(takeover) = copier.run.folder.requested()
            && (lag < SHORT_LAG || lag >= lag_before)
        {
            return take_over(takeover, &mut *feed, &mut copier);
        }
        lag_before = lag;
        while began.elapsed() < MEASURE_EVERY {
            feed.advance(&mut copier)?;
        }
    }
}

/// Brings everything to the target that the source has by now. Returns how long that took: the lag.
fn catch_up(feed: &mut dyn Feed, copier: &mut Copier<'_>) -> Outcome<Duration> {
    let (began, mark) = (Instant::now(), feed.mark(&mut copier.source)?);
    while feed.advance(copier)? < mark {
        if began.elapsed() > SHORT_LAG {
            copier.run.output.lag("catching up", began.elapsed());
        }
    }
    Ok(began.elapsed())
}

fn take_over(takeover: Takeover, feed: &mut dyn Feed, copier: &mut Copier<'_>) -> Outcome<()> {
    let began = Instant::now();
    let fence = (takeover == Takeover::Fence)
        .then(|| copier.source.fence())
        .transpose()?;
    if let Some(fence) = &fence {
        let text = format!(
            "The source refuses writes from now on. This lets it take them again: {}",
            fence.undo()
        );
        copier
            .run
            .output
            .event("fenced", &text, json!({ "undo": fence.undo() }));
    }
    catch_up(feed, copier)?;
    feed.finish(copier)?;
    let summary = output::Summary {
        keys: copier.target_keys()?,
        source_keys: copier.source.databases()?.values().sum(),
        takeover_ms: began.elapsed().as_millis() as u64,
        skipped: copier.run.folder.state.skipped.clone(),
        undo: fence.as_ref().map(source::Fence::undo),
    };
    let Run {
        folder,
        output,
        args,
        ..
    } = &mut *copier.run;
    folder.finish(summary.clone())?;
    if let Some(fence) = fence {
        fence.keep();
    }
    output.summary(&summary, args);
    Ok(())
}
