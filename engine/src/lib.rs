//! An embeddable, ordered key-value store: an in-memory hash table in front of an LSM tree, with a write-ahead log
//! (WAL).
//!
//! Keys and values are byte strings, and keys are ordered bytewise. A [`Db`] supports point reads and writes, atomic
//! batches, compare-and-set, range deletes, TTLs, snapshots, scans in both directions, and online checkpoints.
//!
//! This crate does no I/O and starts no threads. It reads and writes through a [`Storage`] and takes time, randomness
//! and background tasks from a [`Runtime`], so the same code runs on files, in a browser and in a deterministic
//! simulator. **To keep a store in a directory, call `trilith_server::open`** from the `trilith-server` crate, which
//! implements both traits and adds a blocking API.
//!
//! # Where to start
//!
//! - [`Db`]: the async API, with an example.
//! - [`Options`] and [`Sync`]: memory use and durability.
//! - [`Batch`], [`Snapshot`], [`Scan`] and [`Range`]: atomic writes and consistent reads.
//! - [`ErrorKind`]: what can fail, and whether a failed write was applied.
//! - [`storage`] and [`runtime`]: the traits to implement for a new platform.
//!
//! # Stability
//!
//! The stable API consists of the items at the crate root and the [`storage`] and [`runtime`] modules. Modules hidden
//! from this documentation exist for the server and the npm package, and may change in any release.
#![forbid(unsafe_code)]

pub use trilith_store::{
    Batch, Contents, Db, Durability, Error, ErrorKind, Explanation, FaultyStorage, MaybeSend,
    MaybeSync, MemoryStorage, Object, Options, Range, Reader, Result, Runtime, Scan, Snapshot,
    Stats, Storage, Sync, Work, Writer, runtime, storage,
};

#[doc(hidden)]
pub use trilith_cluster::{restore, ring};
#[doc(hidden)]
pub use trilith_redis::{archive, archiver, collection, command, double, resp, slot};
#[cfg(feature = "sim")]
#[doc(hidden)]
pub use trilith_sim as sim;
#[cfg(not(feature = "sim"))]
#[doc(hidden)]
pub use trilith_store::sim;
#[doc(hidden)]
pub use trilith_store::{abort as halt, log, lsm, memory, random, ranges, record, sorted, striped};

/// The store's `db` module, plus the items that released versions exported from it.
#[doc(hidden)]
pub mod db {
    pub use trilith_redis::archiver::RdbPart;
    pub use trilith_store::archive::{JobConflict as Busy, JobStart as Began};
    pub use trilith_store::db::*;
    pub use trilith_store::db::{
        LsmLayout as Anatomy, MemtableInfo as MemtableAnatomy, TableInfo as TableAnatomy,
        VerifyReport as Verified, WarmRestartStats as WarmStats,
    };
    pub use trilith_store::ranges::{
        ApplyInput as Applicable, Changes, Counts, Machine, Records, Span as RangeSpan,
    };
}
