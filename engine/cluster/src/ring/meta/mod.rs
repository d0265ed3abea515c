//! The meta range, which stores the cluster map: members, replica placement and cluster settings.
//!
//! The meta range does not control other ranges directly: each range's own log holds its membership, and the range's leader
//! moves that membership towards the placement table, one change at a time ([`mover`]). The meta range uses majority
//! quorums on up to five nodes, and is always fsynced. Every node keeps the newest [`ClusterMap`] that it has received.

mod encoding;
mod map;
pub mod mover;
mod proposal;
mod replacement;
mod state;
#[cfg(test)]
mod tests;

pub use map::{Address, ClusterMap, MemberInfo, MoveSettings, OLDEST_SEMANTICS, ReadMode};
pub use proposal::{CompareAndSwap, LibraryChange, Proposal, ProposalError, UserChange};
pub use replacement::Replacements;
pub use state::{apply_entry, decode_map, encode_map, encode_proposal};
