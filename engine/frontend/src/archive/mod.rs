//! The archive as the server shows it: its commands and its save points.

mod save_points;

use trilith_redis::command::Reply;
use trilith_store::archive::{JobConflict, JobStart};

use crate::Platform;

pub use save_points::SavePoints;

/// A client command that operates on the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    /// SAVE.
    Save,
    /// BGSAVE.
    SaveInBackground {
        /// Whether to wait for a running AOF rewrite instead of failing (`BGSAVE SCHEDULE`).
        scheduled: bool,
    },
    /// BGREWRITEAOF.
    Rewrite,
    /// LASTSAVE.
    LastSave,
    /// CONFIG SET save.
    SaveAt(SavePoints),
}

/// Carries it out, and answers as Redis does.
pub async fn answer<H: Platform>(host: &H, asked: Asked) -> Reply {
    let (archiver, restart) = (host.store().archiver(), H::RESTART_ADVICE);
    match asked {
        Asked::Save => match archiver.save().await {
            Ok(Ok(())) => Reply::OK,
            Ok(Err(error)) => Reply::Error(format!("ERR {error}").into()),
            Err(busy) => refuse_to_save(busy),
        },
        Asked::SaveInBackground { scheduled } => match archiver.save_in_background(scheduled) {
            Ok(JobStart::Now) => Reply::Simple("Background saving started".into()),
            Ok(JobStart::Later) => Reply::Simple("Background saving scheduled".into()),
            Err(busy) => refuse_to_save(busy),
        },
        Asked::Rewrite if !archiver.stats().aof.is_enabled => {
            Reply::Error(format!("ERR the AOF is disabled; {restart} with --appendonly yes").into())
        }
        Asked::Rewrite => match archiver.rewrite_aof() {
            Ok(JobStart::Now) => Reply::Simple("Background append only file rewriting started".into()),
            Ok(JobStart::Later) => {
                Reply::Simple("Background append only file rewriting scheduled".into())
            }
            Err(_) => Reply::error("ERR Background append only file rewriting already in progress"),
        },
        Asked::SaveAt(points) => match archiver.set_save_points(points.points(), points.is_auto) {
            true => Reply::OK,
            false => Reply::Error(format!(
                "ERR CONFIG SET failed (possibly related to argument 'save') - the archive is disabled; {restart} \
                 with --save or --appendonly yes"
            ).into()),
        },
        Asked::LastSave => {
            Reply::Int(i64::try_from(archiver.stats().rdb.last_s).unwrap_or(i64::MAX))
        }
    }
}

fn refuse_to_save(busy: JobConflict) -> Reply {
    match busy {
        JobConflict::Saving => Reply::error("ERR Background save already in progress"),
        JobConflict::Rewriting => Reply::error(
            "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order to \
             schedule a BGSAVE whenever possible.",
        ),
    }
}
