//! The `backup`, `check-archive`, `restore`, `import` and `export` subcommands.
//!
//! Source files are never modified, except by `check-archive --fix`. A new data directory is built under a temporary
//! name and renamed when it is complete.

mod args;
mod backup;
mod bring;
mod check;
mod cluster;
pub(crate) mod connection;
mod destination;
mod export;
mod import;
pub(crate) mod libraries;
pub(crate) mod live;
mod newest;
mod node;
mod part;
mod progress;
mod reading;
mod restore;
mod show;
mod source;

pub use args::{BackupArgs, CheckArchiveArgs, ExportArgs, ImportArgs, RestoreArgs};
pub use backup::backup;
#[doc(hidden)]
pub use backup::fuzz as backup_fuzz;
pub use check::check;
pub use export::export;
pub use import::import;
pub(crate) use reading::Reading;
pub use restore::restore;
