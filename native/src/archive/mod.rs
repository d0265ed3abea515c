//! The `backup`, `check-archive`, `restore`, `import` and `export` subcommands.
//!
//! Source files are never modified, except by `check-archive --fix`. A new data directory is built under a temporary
//! name and renamed when it is complete.

pub(crate) mod alone;
#[cfg(feature = "operate")]
mod args;
#[cfg(feature = "operate")]
mod backup;
#[cfg(feature = "operate")]
mod bring;
#[cfg(feature = "operate")]
mod check;
#[cfg(feature = "operate")]
mod cluster;
#[cfg(feature = "operate")]
pub(crate) mod connection;
#[cfg(feature = "operate")]
mod destination;
#[cfg(feature = "operate")]
mod export;
pub(crate) mod folder;
#[cfg(feature = "operate")]
mod import;
#[cfg(feature = "operate")]
pub(crate) mod libraries;
#[cfg(feature = "operate")]
pub(crate) mod live;
#[cfg(feature = "operate")]
mod newest;
#[cfg(feature = "operate")]
mod node;
#[cfg(feature = "operate")]
mod part;
#[cfg(feature = "operate")]
mod progress;
#[cfg(feature = "operate")]
mod reading;
#[cfg(feature = "operate")]
mod restore;
#[cfg(feature = "operate")]
mod show;
#[cfg(feature = "operate")]
mod source;
pub mod time;

#[cfg(feature = "operate")]
pub use args::{BackupArgs, CheckArchiveArgs, ExportArgs, ImportArgs, RestoreArgs};
#[cfg(feature = "operate")]
pub use backup::backup;
#[cfg(feature = "operate")]
#[doc(hidden)]
pub use backup::fuzz as backup_fuzz;
#[cfg(feature = "operate")]
pub use check::check;
#[cfg(feature = "operate")]
pub use export::export;
#[cfg(feature = "operate")]
pub use import::import;
#[cfg(feature = "operate")]
pub(crate) use reading::Reading;
#[cfg(feature = "operate")]
pub use restore::restore;
