//! The replication layer. Each range of hash slots is a Raft-style replicated log with configurable N, W and R quorums.
//!
//! The protocol does no I/O and has no clock or randomness of its own: each step takes an input and returns effects, which
//! a driver executes. The same code therefore runs over sockets, in a browser and in the simulator. Its correctness rules
//! are numbered in docs/internals/ring.md; comments cite them as "rule 3".
#![cfg_attr(not(feature = "peers"), allow(dead_code, unused_imports))]

pub mod driver;
pub mod effect;
pub mod entry;
pub mod health;
mod ids;
pub mod lineage;
pub mod membership;
pub mod message;
pub mod meta;
pub mod mux;
mod packer;
pub mod placement;
mod quorum;
pub mod replica;
pub mod store;
pub mod trace;

pub use trilith_redis::Mode;

pub use ids::{Index, LogId, META, NodeId, RangeId, RequestId, Term};
pub use quorum::{MAX_REPLICAS, Quorum, Tolerance};
pub use store::{ManifestNodes, RangeStore};

/// Whether this build can talk to other nodes. If not, the linker drops the code behind tests of this constant. That does
/// not work for an `.await`, which needs `#[cfg]`.
const HAS_PEERS: bool = cfg!(feature = "peers");
