//! `trilith verify` and `trilith checkpoint`, which work on the data directory of a stopped node.

mod checkpoint;
mod verify;

use std::path::Path;

use crate::operate::CliError;

pub use checkpoint::{CheckpointArgs, checkpoint};
pub use verify::{VerifyArgs, verify};

/// The memory budget with which the store is opened.
const MEMORY_BYTES: u64 = 256 << 20;

fn check_directory(path: &Path) -> Result<(), CliError> {
    if !path.join("META").is_file() {
        return Err(CliError::failed(
            format!("{} is not a Trilith data directory", path.display()),
            "specify the directory that was passed to trilith serve --data",
        ));
    }
    Ok(())
}
