//! A node that is alone: one that is being restored, or that is only read from.

use std::path::Path;

use std::sync::Arc;
use trilith::Result;
use trilith::archive::ArchiveOptions;
use trilith::ring::driver::{Driver, DriverOptions, NoPeers};
use trilith::{Options, Sync};

use crate::{FileStorage, NativeRuntime};

/// A node without others.
pub type Node = Driver<FileStorage, NativeRuntime>;

/// How a store is opened for loading: it is synced once, at the end, and keeps no archive meanwhile.
pub fn to_be_loaded(options: Options) -> Options {
    Options {
        sync: Sync::No,
        archive: ArchiveOptions::default(),
        ..options
    }
}

/// Opens the node in a directory, or founds one there.
///
/// # Errors
/// As [`Driver::open`].
pub async fn open(path: &Path, options: DriverOptions) -> Result<Node> {
    open_in(FileStorage::new(path), options).await
}

/// Opens the node in a storage, or founds one there.
///
/// # Errors
/// As [`Driver::open`].
pub async fn open_in(storage: FileStorage, options: DriverOptions) -> Result<Node> {
    let node = Driver::open(storage, NativeRuntime::new(), Arc::new(NoPeers), options).await?;
    node.catch_up().await;
    Ok(node)
}
