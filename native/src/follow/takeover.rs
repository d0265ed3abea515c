//! The takeover: fences the source, applies the rest, and records that the target is now the primary copy.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::output::Summary;
use super::{Copier, Feed, FollowArgs, Outcome, catch_up, fence};

/// How soon a withdrawn request lifts the fence.
const WATCH_EVERY: Duration = Duration::from_millis(50);

/// How the source's writes end.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Takeover {
    Fence,
    WritersStopped,
}

impl Takeover {
    pub fn of(args: &FollowArgs) -> Option<Self> {
        args.take_over.then_some(if args.writers_stopped {
            Self::WritersStopped
        } else {
            Self::Fence
        })
    }

    /// Takes over. Returns `None` if the request is withdrawn first. Without a summary, the caller has to lift the fence.
    pub fn run(self, feed: &mut dyn Feed, copier: &mut Copier<'_>) -> Outcome<Option<Summary>> {
        let (began, fence) = (Instant::now(), copier.run.fence.clone());
        if self == Self::WritersStopped {
            let summary = apply_rest(began, None, feed, copier)?;
            if copier.run.wanted() != Some(self) {
                return Ok(None);
            }
            copier.run.folder.finish(summary.clone())?;
            return Ok(Some(summary));
        }
        let undo = fence.raise(&mut copier.source)?;
        fence::check_holds(&mut copier.source)?;
        let text = format!(
            "Writes to the source are now blocked. To allow them again, run on the source: {undo}"
        );
        copier
            .run
            .output
            .event("fenced", &text, json!({ "undo": undo }));
        let summary = while_watching(copier, |copier| apply_rest(began, Some(undo), feed, copier))?;
        if copier.run.wanted().is_none() || !fence.is_up() {
            return Ok(None);
        }
        // Someone else may have changed the setting meanwhile.
        fence::check_holds(&mut copier.source)?;
        let is_kept = fence.keep(|| copier.run.folder.finish(summary.clone()))?;
        Ok(is_kept.then_some(summary))
    }
}

/// Runs `work`, and lifts the fence as soon as the request is withdrawn: `work` may wait minutes for a target that hangs.
fn while_watching<T>(copier: &mut Copier<'_>, work: impl FnOnce(&mut Copier<'_>) -> T) -> T {
    if copier.run.args.take_over {
        return work(copier);
    }
    let (directory, fence) = (
        copier.run.folder.directory.clone(),
        copier.run.fence.clone(),
    );
    thread::scope(|scope| {
        let (_working, done) = mpsc::channel::<()>();
        scope.spawn(move || {
            while done.recv_timeout(WATCH_EVERY) == Err(RecvTimeoutError::Timeout) {
                if directory.requested().is_none() && fence.lift().is_ok() {
                    return;
                }
            }
        });
        work(copier)
    })
}

fn apply_rest(
    began: Instant,
    undo: Option<String>,
    feed: &mut dyn Feed,
    copier: &mut Copier<'_>,
) -> Outcome<Summary> {
    catch_up(feed, copier)?;
    feed.finish(copier)?;
    let keys = copier.target_keys()?;
    // A source that was demoted meanwhile refuses writes too, while its successor accepts them. This comes after the
    // last request to the target, which may hang.
    copier.source.check_is_primary()?;
    Ok(Summary {
        keys,
        source_keys: copier.source.databases()?.values().sum(),
        takeover_ms: began.elapsed().as_millis() as u64,
        skipped: copier.run.folder.state.skipped.clone(),
        incomplete: copier.run.folder.state.incomplete,
        undo,
    })
}
