//! `trilith verify`: checks the data directory of a stopped node for corruption.

use std::path::PathBuf;

use super::data_dir::read_only::ReadOnlyDir;
use super::data_dir::{MEMORY_BYTES, check_directory};
use super::error::CliError;
use super::output::{count, print_line};
use crate::block_on;

const AFTER_HELP: &str = "\
    The exit code is 0 if the data directory is intact, and 1 if it is corrupt or cannot be read.";

/// Verify all checksums and invariants in the data directory of a stopped node.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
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
pub fn verify(args: &VerifyArgs) -> Result<(), CliError> {
    let path = args.data.display();
    let (report, mode) = block_on(async {
        check_directory(&args.data)?;
        let source = ReadOnlyDir::new(&args.data)?;
        let node = source.open(MEMORY_BYTES).await?;
        let report = node.store().db().verify().await;
        let (mode, closed) = (node.mode(), node.close().await);
        let to_cli_error = |error: trilith::Error| {
            CliError::failed(
                format!("cannot read {path}: {error}"),
                "check the disk and permissions",
            )
        };
        let report = report.map_err(to_cli_error)?;
        closed.map_err(to_cli_error)?;
        Ok::<_, CliError>((report, mode))
    })?;
    let problems: Vec<String> = report.problems.iter().map(ToString::to_string).collect();
    let is_intact = report.is_sound();
    if args.json {
        let json = serde_json::json!({
            "sound": is_intact,
            "mode": mode,
            "tables": report.tables,
            "values_files": report.values_files,
            "segments": report.segments,
            "records": report.records,
            "entries": report.entries,
            "problems": problems,
        });
        print_line(json.to_string())?;
    } else {
        let verdict = if is_intact { "intact" } else { "corrupt" };
        print_line(format!(
            "Checked {} in {}, {}, and {} in {}.\nThe store is in {mode} mode, and is {verdict}.",
            count(report.records, "record"),
            count(report.tables as u64, "SSTable"),
            count(report.values_files as u64, "value file"),
            count(report.entries, "log record"),
            count(report.segments as u64, "WAL segment")
        ))?;
    }
    if is_intact {
        return Ok(());
    }
    Err(CliError::failed(
        format!("{path} is corrupt: {}", problems.join("; ")),
        format!(
            "in a multi-node cluster, replace this node; on a single node, run trilith serve --data {path} \
             --recover-from-archive=verify"
        ),
    ))
}
