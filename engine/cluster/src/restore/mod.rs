//! Restores from the archive, and imports from Redis: reads files of commands and snapshots into a keyspace.
//!
//! [`Log`] is a folder of append-only files: it lists its contents and the time that they cover ([`Log::survey`]), and
//! loads the newest state or that of an earlier second ([`Log::load`]). [`load_rdb`] and [`load_aof`] read one file.
//! The data goes to a [`Sink`]: a node, a client's connection, or a map in a test. Each returns a [`Report`]: what came
//! from which file, what was skipped, and what was torn off. [`Recovery`] chooses, from everything in a node's archive,
//! the files that make the newest state.
//!
//! Files may be Redis's own. Trilith's table of commands then interprets them (`interpret`): unsupported data is an
//! error that names it and its offset, or is counted and skipped. Nothing here changes a file, except for [`mend()`].

mod export;
mod gather;
mod interpret;
mod libraries;
mod load;
mod log;
mod mode;
mod new_node;
mod node;
mod ranges;
mod recovery;
mod repair;
mod report;
mod sink;
mod standing;
mod survey;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use export::{Exported, export_rdb};
pub use gather::Gathered;
pub use interpret::{as_clients_send_it, written_keys};
pub use libraries::Libraries;
pub use load::{Options, load_aof, load_rdb};
pub use log::{Depth, Log};
pub use mode::mode_in;
pub use new_node::NewNode;
pub use ranges::Ranges;
pub use recovery::{PassedOver, Recovery};
pub use repair::{Mended, mend, sound_bytes};
pub use report::{FileReport, Loaded, Progress, Report, Torn, describe_skipped};
pub use sink::{Bulk, Sink};
pub use standing::{Standing, covered_by_all};
pub use survey::{Found, SnapshotCounts, SnapshotFound, Survey, Surveyed, inspect};
