//! `trilith verify`.

use std::path::PathBuf;

use super::{MEMORY_BYTES, check_directory};
use crate::archive::Reading;
use crate::block_on;
use crate::operate::{Problem, count, put_out};

const NOTES: &str = "\
    The exit code is 0 if the data directory is intact, and 1 if it is corrupt or cannot be read.";

/// Verify all checksums and invariants in the data directory of a stopped node.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = NOTES)]
pub struct VerifyArgs {
    /// Data directory of a stopped node.
    #[arg(
        value_name = "DIR",
        default_value = "trilith-data",
        env = "TRILITH_DATA"
    )]
    pub data: PathBuf,

    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Runs `trilith verify` and prints the report.
///
/// # Errors
/// The data directory is corrupt, in use or unreadable.
pub fn verify(args: &VerifyArgs) -> Result<(), Problem> {
    let shown = args.data.display();
    let (verified, mode) = block_on(async {
        check_directory(&args.data)?;
        let reading = Reading::of(&args.data)?;
        let node = reading.open(MEMORY_BYTES).await?;
        let verified = node.store().db().verify().await;
        let (mode, closed) = (node.mode(), node.close().await);
        let fail = |error: trilith::Error| {
            Problem::failed(
                format!("cannot read {shown}: {error}"),
                "check the disk and permissions",
            )
        };
        let verified = verified.map_err(fail)?;
        closed.map_err(fail)?;
        Ok::<_, Problem>((verified, mode))
    })?;
    let problems: Vec<String> = verified.problems.iter().map(ToString::to_string).collect();
    if args.json {
        put_out(
            serde_json::json!({
                "sound": verified.is_sound(),
                "mode": mode,
                "tables": verified.tables,
                "values_files": verified.values_files,
                "segments": verified.segments,
                "records": verified.records,
                "entries": verified.entries,
                "problems": problems,
            })
            .to_string(),
        )?;
    } else {
        let verdict = if verified.is_sound() {
            "intact"
        } else {
            "corrupt"
        };
        put_out(format!(
            "Checked {} in {}, {}, and {} in {}.\nThe store is in {mode} mode, and is {verdict}.",
            count(verified.records, "record"),
            count(verified.tables as u64, "SSTable"),
            count(verified.values_files as u64, "value file"),
            count(verified.entries, "log record"),
            count(verified.segments as u64, "WAL segment")
        ))?;
    }
    if verified.is_sound() {
        return Ok(());
    }
    Err(Problem::failed(
        format!("{shown} is corrupt: {}", problems.join("; ")),
        format!(
            "in a multi-node cluster, replace this node; on a single node, run trilith serve --data {shown} \
             --recover-from-archive=verify"
        ),
    ))
}
