//! Kill points for crash tests.
//!
//! `TRILITH_KILL_AT=commit:3` in the environment kills the process with SIGKILL in the middle of its third commit, so no
//! buffers are flushed, and no destructors or handlers run. An external kill would rarely land between two stages of a
//! commit. Without the variable, kill points do nothing.

use std::io::Write;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use trilith::Object;

use crate::embedded::sys;

const ENV_VAR: &str = "TRILITH_KILL_AT";

/// The points at which the process can be killed, named as in the environment variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KillPoint {
    /// Halfway through a write to an SSTable by a flush.
    Flush,
    /// Halfway through a write to an SSTable by a compaction.
    Compaction,
    /// Halfway through a write to the WAL.
    Log,
    /// A WAL segment has been created, and is still empty.
    Rotation,
    /// META.new is written and synced, but has not replaced META.
    Prepare,
    /// META has been replaced, but the directory is not synced.
    Commit,
    /// After a file or directory was moved while installing a recovered or restored store.
    Swap,
}

struct KillPlan {
    point: KillPoint,
    remaining: AtomicU64,
}

static PLAN: LazyLock<Option<KillPlan>> =
    LazyLock::new(|| std::env::var(ENV_VAR).ok().and_then(|text| parse(&text)));

fn parse(text: &str) -> Option<KillPlan> {
    let (name, count) = text.split_once(':')?;
    let point = match name {
        "flush" => KillPoint::Flush,
        "compaction" => KillPoint::Compaction,
        "log" => KillPoint::Log,
        "rotation" => KillPoint::Rotation,
        "prepare" => KillPoint::Prepare,
        "commit" => KillPoint::Commit,
        "exchange" => KillPoint::Swap,
        _ => return None,
    };
    let remaining = AtomicU64::new(count.parse().ok()?);
    Some(KillPlan { point, remaining })
}

/// Kills the process if this is the planned occurrence of `point`.
#[inline]
pub(super) fn hit(point: KillPoint) {
    if is_due(point) {
        die(point);
    }
}

/// Called before `bytes` are written to `object`. If the planned kill falls within this write, passes half of the bytes to
/// `write` and kills the process.
#[inline]
pub(super) fn hit_write(object: &Object, bytes: &[u8], write: impl FnOnce(&[u8])) {
    if PLAN.is_none() {
        return;
    }
    if let Some(point) = point_of(object)
        && is_due(point)
    {
        write(&bytes[..bytes.len() / 2]);
        die(point);
    }
}

/// Returns the kill point for a write. For SSTables, the thread's name distinguishes flushes from compactions.
fn point_of(object: &Object) -> Option<KillPoint> {
    match object {
        Object::Segment(_) => Some(KillPoint::Log),
        Object::Table(_) => match thread::current().name()? {
            "trilith-flush" => Some(KillPoint::Flush),
            "trilith-compact" => Some(KillPoint::Compaction),
            _ => None,
        },
        Object::Archive(_) => None,
    }
}

/// Counts an occurrence of `point`, and returns whether it is the planned one.
fn is_due(point: KillPoint) -> bool {
    match &*PLAN {
        Some(plan) if plan.point == point => plan.remaining.fetch_sub(1, Ordering::Relaxed) == 1,
        _ => false,
    }
}

fn die(point: KillPoint) -> ! {
    // The parent test expects this message. Standard error is unbuffered, so `writeln!` would write it in pieces, and another
    // thread's line on standard output could come between them.
    let _result = std::io::stderr().write_all(format!("killed at {point:?}\n").as_bytes());
    sys::kill_this_process()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_a_point_and_a_count() {
        let plan = parse("commit:3").unwrap();
        assert_eq!(plan.point, KillPoint::Commit);
        assert_eq!(plan.remaining.into_inner(), 3);
        for text in ["", "commit", "commit:", "commit:x", "lunch:1"] {
            assert!(parse(text).is_none(), "{text:?}");
        }
    }
}
