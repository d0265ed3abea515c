//! The options of a ring. Together with its actions, they determine the whole run.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::setup::{parse_sync_policy, sync_name};
use trilith_cluster::ring::driver::{DriverOptions, StartMode};
use trilith_cluster::ring::{Quorum, replica};
use trilith_store::db::{self, Sync};
use trilith_store::{Error, ErrorKind, Result};

/// The maximum number of machines in a ring, including removed ones.
pub const MAX_MACHINES: usize = 32;
const MAX_INITIAL_NODES: u32 = 16;
const MIN_MEMORY_BYTES: u32 = 1 << 20;
/// The browser has to allocate this much for each node.
const MAX_MEMORY_BYTES: u32 = 256 << 20;
const MIN_MEMTABLE_BYTES: u32 = 4 << 10;

/// The size of a WAL segment. It is small so that segments rotate often.
const SEGMENT_BYTES: u64 = 256 << 10;
/// The interval between snapshots, if the archive is enabled.
const SAVE_INTERVAL: Duration = Duration::from_secs(300);

/// The initial configuration of a [`Ring`](super::Ring).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingOptions {
    /// The number of nodes that bootstrap the cluster.
    pub nodes: u32,
    /// N, W and R.
    pub quorum: Quorum,
    /// The seed of all random choices.
    pub seed: u64,
    /// The WAL sync policy.
    pub sync: Sync,
    /// The memory budget of each node's store.
    pub memory_bytes: u32,
    /// The size at which a memtable is frozen. The default is small, so that flushes can be observed.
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

pub(super) fn invalid(context: &'static str, detail: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, context, detail)
}

impl RingOptions {
    pub(super) fn driver_options(&self) -> DriverOptions {
        let mut store = db::Options {
            sync: self.sync,
            memory_bytes: self.memory_bytes as usize,
            memtable_bytes: Some(self.memtable_bytes as usize),
            segment_bytes: SEGMENT_BYTES,
            ..db::Options::default()
        };
        store.archive.aof = self.archive;
        store.archive.save_every = self.archive.then_some(SAVE_INTERVAL);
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
    /// `Invalid`, with a description of the invalid option.
    pub fn check(&self) -> Result<()> {
        let reject = |detail: String| Err(invalid("creating a simulated cluster", detail));
        if !(1..=MAX_INITIAL_NODES).contains(&self.nodes) {
            return reject(format!(
                "the number of nodes must be 1 to {MAX_INITIAL_NODES}, got {}",
                self.nodes
            ));
        }
        let n = u32::from(self.quorum.replica_count());
        if n > self.nodes {
            return reject(format!(
                "replication factor {n} needs {n} nodes, got {}",
                self.nodes
            ));
        }
        if !(MIN_MEMORY_BYTES..=MAX_MEMORY_BYTES).contains(&self.memory_bytes) {
            return reject(format!(
                "memory per node must be {MIN_MEMORY_BYTES} to {MAX_MEMORY_BYTES} bytes, got {}",
                self.memory_bytes
            ));
        }
        if !(MIN_MEMTABLE_BYTES..=self.memory_bytes / 8).contains(&self.memtable_bytes) {
            return reject(format!(
                "memtable size must be from {MIN_MEMTABLE_BYTES} bytes to 1/8 of the memory per node, got {}",
                self.memtable_bytes
            ));
        }
        Ok(())
    }
}

impl fmt::Display for RingOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, quorum, seed) = (self.nodes, self.quorum, self.seed);
        write!(f, "nodes={nodes} quorum={quorum} seed={seed}")?;
        let defaults = Self::default();
        if self.sync != defaults.sync {
            write!(f, " sync={}", sync_name(self.sync))?;
        }
        if self.memory_bytes != defaults.memory_bytes {
            write!(f, " memory={}", self.memory_bytes)?;
        }
        if self.memtable_bytes != defaults.memtable_bytes {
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
        for option in text.split_ascii_whitespace() {
            let error = || invalid("reading a script", format!("invalid option {option:?}"));
            let (name, value) = option.split_once('=').ok_or_else(error)?;
            match name {
                "nodes" => options.nodes = value.parse().map_err(|_| error())?,
                "quorum" => options.quorum = parse_quorum(value.split(',')).ok_or_else(error)?,
                "seed" => options.seed = value.parse().map_err(|_| error())?,
                "sync" => options.sync = parse_sync_policy(value).ok_or_else(error)?,
                "memory" => options.memory_bytes = value.parse().map_err(|_| error())?,
                "memtable" => options.memtable_bytes = value.parse().map_err(|_| error())?,
                "archive" => options.archive = value == "yes",
                _ => return Err(error()),
            }
        }
        options.check()?;
        Ok(options)
    }
}

/// Parses N, W and R.
pub(super) fn parse_quorum<'a>(mut fields: impl Iterator<Item = &'a str>) -> Option<Quorum> {
    let mut next = || fields.next()?.parse().ok();
    let (n, w, r) = (next()?, next()?, next()?);
    Quorum::new(n, w, r).ok()
}
