//! `trilith checkpoint`: copies the data directory of a stopped node.

use std::path::PathBuf;

use super::data_dir::read_only::ReadOnlyDir;
use super::data_dir::{MEMORY_BYTES, check_directory};
use super::error::CliError;
use super::output::print_line;
use crate::block_on;
use crate::embedded::files::staging::StagingDir;
use crate::server::data_dir::node_files;

const AFTER_HELP: &str = "\
    On the same file system, hard links make a checkpoint fast and save disk space.\n\
    To copy a running node or cluster, use trilith backup.";

/// Copy the data directory of a stopped node, using hard links where possible.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct CheckpointArgs {
    /// Data directory of a stopped node.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "trilith-data",
        env = "TRILITH_DATA"
    )]
    pub data: PathBuf,

    /// Checkpoint directory to create. Start it with `trilith serve --data DIR`.
    #[arg(long, value_name = "DIR")]
    pub to: PathBuf,
}

/// Runs `trilith checkpoint` and prints the result.
///
/// # Errors
/// The destination is not empty, the data directory is in use, or the copy fails.
pub fn checkpoint(args: &CheckpointArgs) -> Result<(), CliError> {
    let (from, to) = (args.data.display(), args.to.display());
    block_on(async {
        check_directory(&args.data)?;
        let draft = StagingDir::begin(&args.to).map_err(CliError::from_failure)?;
        let source = ReadOnlyDir::new(&args.data)?;
        let node = source.open(MEMORY_BYTES).await?;
        let created = node.store().db().checkpoint(draft.path()).await;
        let closed = node.close().await;
        let to_cli_error = |error: trilith::Error| {
            CliError::failed(
                format!("cannot create a checkpoint of {from} in {to}: {error}"),
                "check free disk space and permissions",
            )
        };
        created.map_err(to_cli_error)?;
        closed.map_err(to_cli_error)?;
        node_files::copy_all(&args.data, &draft.path()).map_err(|error| {
            CliError::failed(
                format!("cannot copy the cluster map and lineage of {from} to {to}: {error}"),
                "check free disk space and permissions",
            )
        })?;
        draft.commit().map_err(CliError::from_failure)
    })?;
    print_line(format!("Created a checkpoint of {from} in {to}."))
}
