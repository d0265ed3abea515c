//! The takeover: fences the source, applies the remaining writes, and records that the target is now the primary.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::output::Summary;
use super::{ChangeFeed, Copier, FollowArgs, FollowResult, catch_up, fence};

/// How often to check for a withdrawn takeover request, which lifts the fence.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The method by which writes to the source are stopped.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Takeover {
    Fence,
    WritersStopped,
}

impl Takeover {
    pub fn from_args(args: &FollowArgs) -> Option<Self> {
        args.take_over.then_some(match args.writers_stopped {
            true => Self::WritersStopped,
            false => Self::Fence,
        })
    }

    /// Performs the takeover. Returns `None` if the request is withdrawn first. Unless a summary is returned, the caller
    /// must lift the fence.
    pub fn run(
        self,
        feed: &mut dyn ChangeFeed,
        copier: &mut Copier<'_>,
    ) -> FollowResult<Option<Summary>> {
        let (start, fence) = (Instant::now(), copier.run.fence.clone());
        if self == Self::WritersStopped {
            let summary = apply_remaining(start, None, feed, copier)?;
            if copier.run.requested_takeover() != Some(self) {
                return Ok(None);
            }
            copier.run.state_file.finish(summary.clone())?;
            return Ok(Some(summary));
        }
        let undo = fence.raise(&mut copier.source)?;
        fence::check_effective(&mut copier.source)?;
        let text = format!(
            "Writes to the source are now blocked. To allow them again, run on the source: {undo}"
        );
        let fields = json!({ "undo": undo });
        copier.run.output.event("fenced", &text, fields);
        let summary = with_withdrawal_monitor(copier, |copier| {
            apply_remaining(start, Some(undo), feed, copier)
        })?;
        if copier.run.requested_takeover().is_none() || !fence.is_up() {
            return Ok(None);
        }
        // Another client may have changed the setting in the meantime.
        fence::check_effective(&mut copier.source)?;
        let commit = || copier.run.state_file.finish(summary.clone());
        Ok(fence.make_permanent(commit)?.then_some(summary))
    }
}

/// Runs `work`, and lifts the fence as soon as the takeover request is withdrawn, because `work` may block for minutes on
/// an unresponsive target.
fn with_withdrawal_monitor<T>(
    copier: &mut Copier<'_>,
    work: impl FnOnce(&mut Copier<'_>) -> T,
) -> T {
    if copier.run.args.take_over {
        return work(copier);
    }
    let directory = copier.run.state_file.directory.clone();
    let fence = copier.run.fence.clone();
    thread::scope(|scope| {
        let (_done_sender, done) = mpsc::channel::<()>();
        scope.spawn(move || {
            while done.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if directory.pending_request().is_none() && fence.lift().is_ok() {
                    return;
                }
            }
        });
        work(copier)
    })
}

fn apply_remaining(
    start: Instant,
    undo: Option<String>,
    feed: &mut dyn ChangeFeed,
    copier: &mut Copier<'_>,
) -> FollowResult<Summary> {
    catch_up(feed, copier)?;
    feed.finish(copier)?;
    let keys = copier.target_key_count()?;
    // A source that was demoted in the meantime also rejects writes, while its successor accepts them. This check must
    // follow the last request to the target, which may hang.
    copier.source.check_is_primary()?;
    Ok(Summary {
        keys,
        source_keys: copier.source.databases()?.values().sum(),
        takeover_ms: start.elapsed().as_millis() as u64,
        skipped: copier.run.state_file.state.skipped.clone(),
        incomplete: copier.run.state_file.state.incomplete,
        undo,
    })
}
