//! Static properties of commands: their keys, flags, ACL categories, routing and documentation.

pub(crate) mod categories;
mod classify;
pub(crate) mod introspect;
pub(crate) mod key_positions;
pub(crate) mod routing;
pub(crate) mod spec;
pub(crate) mod storage_full;
pub(crate) mod subcommands;
mod usage;
