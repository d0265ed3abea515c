//! The options of a ring. With the actions on it, they determine the whole run.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::setup::{sync_name, sync_named};
use trilith_cluster::ring::driver::{DriverOptions, StartMode};
use trilith_cluster::ring::{Quorum, replica};
use trilith_store::db::{self, Sync};
use trilith_store::{Error, ErrorKind, Result};

/// Machines that there may be in all, those that are gone included.
pub const MACHINES_MOST: usize = 32;
/// Nodes that a ring may start with.
const MAX_NODES: u32 = 16;
/// The least memory of a store.
const MIN_MEMORY: u32 = 1 << 20;
/// The most memory of a store: a page holds that much for each node.
const MAX_MEMORY: u32 = 256 << 20;
/// The smallest memtable.
const MIN_MEMTABLE: u32 = 4 << 10;

/// Bytes of a segment of the log: small, so that segments come and go.
const SEGMENT_BYTES: u64 = 256 << 10;
/// How often a snapshot is written, if there is an archive.
const SAVE_EVERY: Duration = Duration::from_secs(300);

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingOptions {
    /// Nodes that found the cluster.
    pub nodes: u32,
    /// N, W and R.
    pub quorum: Quorum,
    /// The seed of all random choices.
    pub seed: u64,
    /// When an entry counts as durable.
    pub sync: Sync,
    /// Memory of each node's store.
    pub memory_bytes: u32,
    /// Size at which a memtable is frozen: small, so that flushes can be watched.
    pub memtable_bytes: u32,
    /// Whether each node writes append-only files and snapshots.
    pub archive: bool,
}

impl Default for RingOptions {
    fn default() -> Self {
        Self {
            nodes: 5,
            quorum: Quorum::new(3, 2, 2).unwrap_or(Quorum::SINGLE),
            seed: 1,
            sync: Sync::Always,
            memory_bytes: 4 << 20,
            memtable_bytes: 64 << 10,
            archive: false,
        }
    }
}

pub(super) fn invalid(doing: &'static str, detail: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, doing, detail)
}

impl RingOptions {
    /// The options of each node's driver.
    pub(super) fn driver(&self) -> DriverOptions {
        let mut store = db::Options {
            sync: self.sync,
            memory_bytes: self.memory_bytes as usize,
            memtable_bytes: Some(self.memtable_bytes as usize),
            segment_bytes: SEGMENT_BYTES,
            ..db::Options::default()
        };
        store.archive.aof = self.archive;
        store.archive.save_every = self.archive.then_some(SAVE_EVERY);
        let contacts = Vec::new();
        DriverOptions {
            store,
            ring: replica::Options {
                trace: true,
                ..replica::Options::default()
            },
            ..DriverOptions::new("", StartMode::Join { contacts })
        }
    }

    /// Checks that a ring can be opened with these options.
    ///
    /// # Errors
    /// `Invalid`, with what is wrong.
    pub fn check(&self) -> Result<()> {
        let wrong = |detail: String| Err(invalid("creating a simulated cluster", detail));
        if !(1..=MAX_NODES).contains(&self.nodes) {
            return wrong(format!(
                "the number of nodes must be 1 to {MAX_NODES}, got {}",
                self.nodes
            ));
        }
        let n = u32::from(self.quorum.replicas());
        if n > self.nodes {
            return wrong(format!(
                "replication factor {n} needs {n} nodes, got {}",
                self.nodes
            ));
        }
        if !(MIN_MEMORY..=MAX_MEMORY).contains(&self.memory_bytes) {
            return wrong(format!(
                "memory per node must be {MIN_MEMORY} to {MAX_MEMORY} bytes, got {}",
                self.memory_bytes
            ));
        }
        if !(MIN_MEMTABLE..=self.memory_bytes / 8).contains(&self.memtable_bytes) {
            return wrong(format!(
                "memtable size must be from {MIN_MEMTABLE} bytes to 1/8 of the memory per node, got {}",
                self.memtable_bytes
            ));
        }
        Ok(())
    }
}

impl fmt::Display for RingOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "nodes={} quorum={} seed={}",
            self.nodes, self.quorum, self.seed
        )?;
        let usual = Self::default();
        if self.sync != usual.sync {
            write!(f, " sync={}", sync_name(self.sync))?;
        }
        if self.memory_bytes != usual.memory_bytes {
            write!(f, " memory={}", self.memory_bytes)?;
        }
        if self.memtable_bytes != usual.memtable_bytes {
            write!(f, " memtable={}", self.memtable_bytes)?;
        }
        if self.archive {
            write!(f, " archive=yes")?;
        }
        Ok(())
    }
}

impl FromStr for RingOptions {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut options = Self::default();
        for word in text.split_ascii_whitespace() {
            let wrong = || invalid("reading a script", format!("invalid option {word:?}"));
            let (name, value) = word.split_once('=').ok_or_else(wrong)?;
            match name {
                "nodes" => options.nodes = value.parse().map_err(|_| wrong())?,
                "quorum" => options.quorum = quorum_of(value.split(',')).ok_or_else(wrong)?,
                "seed" => options.seed = value.parse().map_err(|_| wrong())?,
                "sync" => options.sync = sync_named(value).ok_or_else(wrong)?,
                "memory" => options.memory_bytes = value.parse().map_err(|_| wrong())?,
                "memtable" => options.memtable_bytes = value.parse().map_err(|_| wrong())?,
                "archive" => options.archive = value == "yes",
                _ => return Err(wrong()),
            }
        }
        options.check()?;
        Ok(options)
    }
}

/// N, W and R from their digits.
pub(super) fn quorum_of<'a>(mut words: impl Iterator<Item = &'a str>) -> Option<Quorum> {
    let mut next = || words.next()?.parse().ok();
    let (n, w, r) = (next()?, next()?, next()?);
    Quorum::new(n, w, r).ok()
}
