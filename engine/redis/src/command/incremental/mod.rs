//! Work that is too large for one log entry, and that the host does incrementally while other commands continue.

pub(crate) mod build;
pub(crate) mod placeholder;
pub(crate) mod searches;
