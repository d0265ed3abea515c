//! What exists only for rolling upgrades. Each module names the last release that needs it.
//!
//! Elsewhere the driver only withholds what an older member cannot decode, and asks `Cluster::semantics` for that.

pub mod follower;
