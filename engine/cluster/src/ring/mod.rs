//! Layer 3: a ring of nodes. Each range of it is a replicated log with quorums by N, W and R.
//!
//! Nothing here does I/O, reads a clock or draws random numbers by itself: a node is stepped with an input and answers
//! with effects, which a driver carries out. So one node runs over sockets, in a page, and in a simulator that tries to
//! break it. The rules that keep it correct are numbered in docs/internals/ring.md; comments refer to them as "rule 3".

pub mod driver;
pub mod effect;
pub mod entry;
pub mod health;
mod ids;
pub mod lineage;
pub mod membership;
pub mod message;
pub mod meta;
pub mod node;
mod packer;
pub mod placement;
mod quorum;
pub mod replica;
pub mod store;
pub mod trace;

pub use trilith_redis::Mode;

pub use ids::{Index, LogId, META, NodeId, RangeId, RequestId, Term};
pub use quorum::{Quorum, REPLICAS_MOST, Tolerance};
pub use store::{Named, RangeStore};
