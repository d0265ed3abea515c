//! The options, statistics and file names of a node's archive. They are part of the store's interface; the archive itself
//! is written by whatever implements [`ApplyHook`](crate::ranges::ApplyHook).

mod options;
mod stats;

use crate::storage::Object;

pub use options::{ArchiveOptions, Fsync, SavePoint};
pub use stats::{AofStats, ArchiveStats, Began, Busy, JobStats, RdbStats};

/// The end of the name of a file of the archive that is not complete. A file gets its own name by
/// [`Storage::replace`](crate::Storage::replace) when it is complete and synced.
pub const DRAFT_SUFFIX: &str = ".draft";

/// The name of the snapshot.
pub const DUMP: &str = "dump.rdb";

/// The name of the file that lists the files of the AOF.
pub const AOF_MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";

/// The file of the archive that becomes `name` when it is complete.
///
/// ```
/// # use trilith_store as trilith;
/// assert_eq!(trilith::archive::draft_of("dump.rdb").to_string(), "archive dump.rdb.draft");
/// ```
pub fn draft_of(name: &str) -> Object {
    Object::Archive(format!("{name}{DRAFT_SUFFIX}").into())
}
