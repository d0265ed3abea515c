//! Trilith's engine: a hash table in memory over an LSM tree over a ring of nodes.
//!
//! The crate does not depend on an operating system. It gets bytes from a [`Storage`] and time,
//! randomness and tasks from a [`Runtime`], so the same code runs under tokio over files, in a web
//! page over IndexedDB and in a deterministic simulator.
//!
//! The root items, [`storage`] and [`runtime`] are the stable interface. The other modules serve the server and the
//! npm package, and may change.

pub use trilith_store::{
    Batch, Contents, Db, Durability, Error, ErrorKind, Explanation, FaultyStorage, MaybeSend,
    MaybeSync, MemoryStorage, Object, Options, Range, Reader, Result, Runtime, Scan, Snapshot,
    Stats, Storage, Sync, Work, Writer, runtime, storage,
};

#[doc(hidden)]
pub use trilith_cluster::{restore, ring};
#[doc(hidden)]
pub use trilith_redis::{archive, archiver, collection, command, double, resp, slot};
#[doc(hidden)]
pub use trilith_sim as sim;
#[doc(hidden)]
pub use trilith_store::{halt, log, lsm, memory, random, ranges, record, sorted, striped};

/// The store's own module, with the items that released versions had there.
#[doc(hidden)]
pub mod db {
    pub use trilith_redis::archiver::RdbPart;
    pub use trilith_store::archive::{Began, Busy};
    pub use trilith_store::db::*;
    pub use trilith_store::ranges::{
        Applicable, Changes, Counts, Machine, Records, Span as RangeSpan,
    };
}
