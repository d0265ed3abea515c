//! Opens the data directory of a stopped node.

pub(crate) mod node;
pub(crate) mod provenance;
pub(crate) mod read_only;

use std::path::Path;

use crate::tools::error::CliError;

/// The memory budget with which the store is opened.
pub(super) const MEMORY_BYTES: u64 = 256 << 20;

pub(super) fn check_directory(path: &Path) -> Result<(), CliError> {
    if !path.join("META").is_file() {
        return Err(CliError::failed(
            format!("{} is not a Trilith data directory", path.display()),
            "specify the directory that was passed to trilith serve --data",
        ));
    }
    Ok(())
}
