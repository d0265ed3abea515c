//! The `backup`, `check-archive`, `restore`, `import` and `export` subcommands.
//!
//! Source files are never modified, except by `check-archive --fix`. A new data directory is built under a temporary
//! name and renamed when it is complete.

mod args;
mod backup;
mod check_archive;
mod cluster;
pub(crate) mod connection;
mod destination;
mod export;
mod import;
pub(crate) mod libraries;
mod load_job;
mod newest;
mod node;
mod progress;
mod provenance;
mod read_only;
mod report;
mod restore;
pub(crate) mod server_sink;
mod source;

pub use args::{BackupArgs, CheckArchiveArgs, ExportArgs, ImportArgs, RestoreArgs};
pub use backup::backup;
#[doc(hidden)]
pub use backup::fuzz as backup_fuzz;
pub use check_archive::check;
pub use export::export;
pub use import::import;
pub(crate) use read_only::ReadOnlyDir;
pub use restore::restore;
