//! `trilith verify`.

use std::path::PathBuf;

use super::{MEMORY_BYTES, check_directory};
use crate::archive::Reading;
use crate::block_on;
use crate::operate::{Problem, put_out};

/// Read all that a node has stored, and say whether every checksum and every invariant holds.
///
/// No node may run on the directory. The exit code is 0 if all is well.
#[derive(Clone, Debug, clap::Args)]
pub struct VerifyArgs {
    /// The node's directory.
    #[arg(
        value_name = "DIR",
        default_value = "trilith-data",
        env = "TRILITH_DATA"
    )]
    pub data: PathBuf,

    /// Answer in JSON.
    #[arg(long)]
    pub json: bool,
}

/// Does what the command line asks for, and prints what came of it.
///
/// # Errors
/// What is damaged, or why the directory cannot be read.
pub fn verify(args: &VerifyArgs) -> Result<(), Problem> {
    let shown = args.data.display();
    let verified = block_on(async {
        check_directory(&args.data)?;
        let reading = Reading::of(&args.data)?;
        let node = reading.open(MEMORY_BYTES).await?;
        let verified = node.store().db().verify().await;
        let closed = node.close().await;
        let fail = |error: trilith::Error| {
            Problem::failed(
                format!("{shown} cannot be read: {error}."),
                "Look at the disk, and at the permissions",
            )
        };
        let verified = verified.map_err(fail)?;
        closed.map_err(fail)?;
        Ok::<_, Problem>(verified)
    })?;
    let problems: Vec<String> = verified.problems.iter().map(ToString::to_string).collect();
    if args.json {
        put_out(
            serde_json::json!({
                "sound": verified.is_sound(),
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
        put_out(format!(
            "Read {} records in {} tables, {} files of large values, and {} entries in {} segments of the log.",
            verified.records,
            verified.tables,
            verified.values_files,
            verified.entries,
            verified.segments
        ))?;
    }
    if verified.is_sound() {
        return Ok(());
    }
    Err(Problem::failed(
        format!("{shown} is damaged: {}.", problems.join("; ")),
        "Replace the node if its cluster has others, or recover it: trilith serve --recover-from-archive",
    ))
}
