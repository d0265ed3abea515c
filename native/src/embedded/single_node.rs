//! Opens a node without peers, for restores and offline reads.

use std::path::Path;
use std::sync::Arc;

use trilith::{Options, Result, Sync};
use trilith_cluster::ring::driver::{Driver, DriverOptions, NoPeers};
use trilith_redis::archive::ArchiveOptions;

use crate::{FileStorage, NativeRuntime};

/// A node without peers.
pub type Node = Driver<FileStorage, NativeRuntime>;

/// Returns the options for a bulk load: no archive, and no fsync per write, as the store is synced once at the end.
pub fn bulk_load_options(options: Options) -> Options {
    Options {
        sync: Sync::No,
        archive: ArchiveOptions::default(),
        ..options
    }
}

/// Opens the node in a directory, or bootstraps a new one there.
///
/// # Errors
/// As [`Driver::open`].
pub async fn open(path: &Path, options: DriverOptions) -> Result<Node> {
    open_in(FileStorage::new(path), options).await
}

/// Opens the node in `storage`, or bootstraps a new one there.
///
/// # Errors
/// As [`Driver::open`].
pub async fn open_in(storage: FileStorage, options: DriverOptions) -> Result<Node> {
    let node = Driver::open(storage, NativeRuntime::new(), Arc::new(NoPeers), options).await?;
    node.catch_up().await;
    Ok(node)
}
