//! The archive's commands (SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE) and its save points.

mod save_points;

use trilith_redis::command::Reply;
use trilith_store::archive::{JobConflict, JobStart};

use crate::Platform;

pub use save_points::SavePoints;

/// A client command that operates on the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveCommand {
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
    SetSavePoints(SavePoints),
}

/// Executes an archive command, and returns the same reply as Redis.
pub async fn execute<H: Platform>(host: &H, command: ArchiveCommand) -> Reply {
    let (archiver, restart_advice) = (host.store().archiver(), H::RESTART_ADVICE);
    match command {
        ArchiveCommand::Save => match archiver.save().await {
            Ok(Ok(())) => Reply::OK,
            Ok(Err(error)) => Reply::Error(format!("ERR {error}").into()),
            Err(busy) => busy_reply(busy),
        },
        ArchiveCommand::SaveInBackground { scheduled } => match archiver.save_in_background(scheduled) {
            Ok(JobStart::Now) => Reply::Simple("Background saving started".into()),
            Ok(JobStart::Later) => Reply::Simple("Background saving scheduled".into()),
            Err(busy) => busy_reply(busy),
        },
        ArchiveCommand::Rewrite if !archiver.stats().aof.is_enabled => {
            Reply::Error(format!("ERR the AOF is disabled; {restart_advice} with --appendonly yes").into())
        }
        ArchiveCommand::Rewrite => match archiver.rewrite_aof() {
            Ok(JobStart::Now) => Reply::Simple("Background append only file rewriting started".into()),
            Ok(JobStart::Later) => {
                Reply::Simple("Background append only file rewriting scheduled".into())
            }
            Err(_) => Reply::error("ERR Background append only file rewriting already in progress"),
        },
        ArchiveCommand::SetSavePoints(points) => match archiver.set_save_points(points.points(), points.is_auto) {
            true => Reply::OK,
            false => Reply::Error(format!(
                "ERR CONFIG SET failed (possibly related to argument 'save') - the archive is disabled; {restart_advice} \
                 with --save or --appendonly yes"
            ).into()),
        },
        ArchiveCommand::LastSave => {
            Reply::Int(i64::try_from(archiver.stats().rdb.last_s).unwrap_or(i64::MAX))
        }
    }
}

fn busy_reply(busy: JobConflict) -> Reply {
    match busy {
        JobConflict::Saving => Reply::error("ERR Background save already in progress"),
        JobConflict::Rewriting => Reply::error(
            "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order to \
             schedule a BGSAVE whenever possible.",
        ),
    }
}
