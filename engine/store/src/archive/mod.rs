//! The options, statistics and file names of a node's archive. They are part of the store's interface; the archive itself
//! is written by an implementation of [`ApplyHook`](crate::ranges::ApplyHook).

mod options;
mod stats;

use crate::storage::Object;

pub use options::{ArchiveOptions, Fsync, SavePoint};
pub use stats::{AofStats, ArchiveStats, JobConflict, JobStart, JobStats, RdbStats};

/// The suffix of an incomplete archive file. [`Storage::replace`](crate::Storage::replace) gives the file its final name
/// once it is complete and synced.
pub const TEMP_SUFFIX: &str = ".draft";

/// The name of the RDB snapshot.
pub const RDB_FILE: &str = "dump.rdb";

/// The name of the file that lists the files of the AOF.
pub const AOF_MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";

/// Returns the temporary archive file that is renamed to `name` once it is complete.
///
/// ```
/// assert_eq!(trilith_store::archive::temp_file_for("dump.rdb").to_string(), "archive dump.rdb.draft");
/// ```
pub fn temp_file_for(name: &str) -> Object {
    Object::Archive(format!("{name}{TEMP_SUFFIX}").into())
}
