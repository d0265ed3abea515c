//! Code needed only for rolling upgrades. Each module names the last release that needs it.
//!
//! Elsewhere, the driver only checks `Cluster::semantics` to avoid sending what an older member cannot decode.

pub mod follower;
