//! Opens a data directory as a single node, for the tools.

use std::path::Path;

use trilith::ring::driver::{DriverOptions, StartMode};
use trilith::ring::{Mode, Quorum};
use trilith::{ErrorKind, Options};

use crate::FileStorage;
pub use crate::alone::Node;
use crate::alone::{self, to_be_loaded};
use crate::failure::Failure;
use crate::operate::Problem;
use crate::server::processors;

/// What a node that is restored tells others until it is served: serving it tells its real address.
const ADDRESS: &str = "127.0.0.1:6379";

/// Opens a directory as a node that is alone, or makes one there in `mode`.
pub async fn open(path: &Path, memory: u64, mode: Mode) -> Result<Node, Problem> {
    open_in(FileStorage::new(path), path, memory, mode).await
}

/// Opens a storage as a node that is alone; `path` is what errors name.
pub async fn open_in(
    storage: FileStorage,
    path: &Path,
    memory: u64,
    mode: Mode,
) -> Result<Node, Problem> {
    let store = to_be_loaded(Options {
        memory_bytes: usize::try_from(memory).unwrap_or(usize::MAX),
        segment_bytes: (memory / 8).clamp(1 << 20, 64 << 20),
        ..Options::default()
    });
    let of_open = |error: trilith::Error| not_opened(&error, path);
    let quorum = Quorum::new(3, 2, 2).map_err(of_open)?;
    let options = DriverOptions {
        store,
        mode,
        shards: processors(),
        ..DriverOptions::new(ADDRESS, StartMode::Bootstrap { quorum })
    };
    alone::open_in(storage, options).await.map_err(of_open)
}

/// The remedies name no options: each tool has its own.
fn not_opened(error: &trilith::Error, path: &Path) -> Problem {
    let failure = Failure::of_open(error, path);
    // The server's advice for these two names its flag --data.
    let remedy = match error.kind() {
        ErrorKind::Locked => "stop that process, or specify another directory",
        ErrorKind::Invalid => "check that this is the data directory of a Trilith node",
        _ => return Problem::of(failure),
    };
    Problem::failed(failure.what, remedy)
}
