//! Opens a data directory as a single node, for the tools.

use std::path::Path;

use trilith::{ErrorKind, Options};
use trilith_cluster::ring::driver::{DriverOptions, StartMode};
use trilith_cluster::ring::{Mode, Quorum};

use crate::FileStorage;
pub use crate::embedded::single_node::Node;
use crate::embedded::single_node::{self, bulk_load_options};
use crate::server::cpu_count;
use crate::server::failure::Failure;
use crate::tools::error::CliError;

/// The address that a restored node records until `trilith serve` announces its real one.
const PLACEHOLDER_ADDRESS: &str = "127.0.0.1:6379";

/// Opens a data directory as a single node, or bootstraps one there in `mode`.
pub async fn open(path: &Path, memory: u64, mode: Mode) -> Result<Node, CliError> {
    open_in(FileStorage::new(path), path, memory, mode).await
}

/// Opens `storage` as a single node. `path` is used in error messages.
pub async fn open_in(
    storage: FileStorage,
    path: &Path,
    memory: u64,
    mode: Mode,
) -> Result<Node, CliError> {
    let store = bulk_load_options(Options {
        memory_bytes: usize::try_from(memory).unwrap_or(usize::MAX),
        segment_bytes: (memory / 8).clamp(1 << 20, 64 << 20),
        ..Options::default()
    });
    let to_cli_error = |error: trilith::Error| open_error(&error, path);
    let quorum = Quorum::new(3, 2, 2).map_err(to_cli_error)?;
    let options = DriverOptions {
        store,
        mode,
        shards: cpu_count(),
        ..DriverOptions::new(PLACEHOLDER_ADDRESS, StartMode::Bootstrap { quorum })
    };
    let opened = single_node::open_in(storage, options).await;
    opened.map_err(to_cli_error)
}

/// Converts a failure to open the store. The hints mention no flags, because these differ between tools.
fn open_error(error: &trilith::Error, path: &Path) -> CliError {
    let failure = Failure::from_open(error, path);
    // Replace the server's hints for these two errors, which mention its `--data` flag.
    let hint = match error.kind() {
        ErrorKind::Locked => "stop that process, or specify another directory",
        ErrorKind::Invalid => "check that this is the data directory of a Trilith node",
        _ => return CliError::from_failure(failure),
    };
    CliError::failed(failure.message, hint)
}
