//! Loads AOF files, RDB snapshots and backups into a data directory or a server, for `restore` and `import`.
//!
//! Source files are never modified, except by `check-archive --fix`. A new data directory is built under a temporary
//! name and renamed when it is complete.

pub(super) mod destination;
pub(super) mod job;
mod newest;
pub(super) mod report;
pub(super) mod source;
