//! How the store of a node is opened.

use std::time::Duration;

use trilith::archive::ArchiveOptions;
use trilith::{Options, Sync};

use super::config::{AppendFsync, Config};

/// Segments of the log follow the memory budget between these.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
const SEGMENT_BYTES_MAX: u64 = 64 << 20;

/// How a store is opened.
pub(super) fn store_options(config: &Config) -> Options {
    Options {
        sync: match config.appendfsync {
            AppendFsync::Always => Sync::Always,
            AppendFsync::Everysec => Sync::EverySecond,
            AppendFsync::No => Sync::No,
        },
        memory_bytes: usize::try_from(config.memory).unwrap_or(usize::MAX),
        // What a restart replays is up to a segment more than was in memory.
        segment_bytes: (config.memory / 8).clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
        archive: ArchiveOptions {
            stall_timeout: Some(config.stall_timeout),
            ..config.archive.options()
        },
        warm_restart_every: (config.warm_restart > 0)
            .then(|| Duration::from_secs(config.warm_restart)),
        ..Options::default()
    }
}
