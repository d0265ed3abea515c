//! The archive: files that a store writes besides its own, which Redis's tools, and people, can read.
//!
//! It is the second way to restore the data when the store's own files are lost, and the way to move data from and to
//! Redis. Everything here runs on [`Storage`](trilith_store::Storage) alone: the formats, and the files they are kept in.

pub mod aof;
mod appender;
mod crc64;
mod feed;
mod lzf;
pub mod rdb;
mod retain;
mod sparse;
mod timed;

pub(crate) use appender::{Appender, Found};
pub(crate) use feed::{Batch, Feed};
pub use sparse::StringCommands;
pub(crate) use sparse::data_ranges;
pub(crate) use timed::TimedStorage;
pub use trilith_store::archive::*;

/// The field of a snapshot with the entry of each range up to which it has everything, as `range=index,range=index`.
pub const POSITIONS_FIELD: &str = "trilith-at";

/// The field of a snapshot with the name of its cluster's mode. Absent in cluster mode.
pub const MODE_FIELD: &str = "trilith-mode";

/// The field of a snapshot that says that it includes the libraries of functions. Older versions left them out.
pub const LIBRARIES_FIELD: &str = "trilith-functions";
