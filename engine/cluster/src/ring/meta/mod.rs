//! The meta range: which nodes are members, where replicas belong, and the cluster's settings.
//!
//! It decides nothing about any other range: each range's own log holds its members, and its leader moves it towards
//! the table, one change at a time ([`mover`]). Meta is replicated by majority on up to five nodes and always synced;
//! every node keeps the newest [`Map`] it has heard of.

mod encoding;
mod map;
pub mod mover;
mod replacement;
mod state;

pub use map::{
    Address, LibraryChange, Map, MemberInfo, Moving, OLDEST_SEMANTICS, Proposal, Refused,
    Replacement, UserChange,
};
pub use replacement::Replacements;
pub use state::{apply_entry, decode_map, encode_map, encode_proposal};
