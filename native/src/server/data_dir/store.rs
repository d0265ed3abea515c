//! Derives a node's store options from its settings.

use std::time::Duration;

use trilith::{Options, Sync};
use trilith_redis::archive::ArchiveOptions;

use crate::server::config::{AppendFsync, Config};

/// The WAL segment size scales with the memory budget, between these bounds.
const MIN_SEGMENT_BYTES: u64 = 1 << 20;
const MAX_SEGMENT_BYTES: u64 = 64 << 20;

pub(crate) fn store_options(config: &Config) -> Options {
    Options {
        sync: match config.appendfsync {
            AppendFsync::Always => Sync::Always,
            AppendFsync::Everysec => Sync::EverySecond,
            AppendFsync::No => Sync::No,
        },
        memory_bytes: usize::try_from(config.memory).unwrap_or(usize::MAX),
        // A restart replays the unflushed data, plus up to one segment.
        segment_bytes: (config.memory / 8).clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES),
        archive: ArchiveOptions {
            stall_timeout: Some(config.stall_timeout),
            ..config.archive.options()
        },
        warm_restart_every: (config.warm_restart > 0)
            .then(|| Duration::from_secs(config.warm_restart)),
        ..Options::default()
    }
}
