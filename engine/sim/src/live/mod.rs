//! An interactive simulated cluster, which the browser demo displays and injects faults into.
//!
//! Each node runs the server's [`Driver`](trilith_cluster::ring::driver::Driver) on its own store, with a simulated clock,
//! network and disk. Time passes only in calls such as [`Ring::advance`]. Each change to the ring is an [`Action`], and the
//! actions form a [`Script`] that replays the run: the same options and script produce the same trace on any platform.
//! Observation never affects the run, so [`Ring::check`], [`Ring::inspect`], [`Ring::frame`] and the trace can be used at
//! any time.
//!
//! ```
//! use trilith_sim::live::{Action, Ring, RingOptions};
//! let mut ring = Ring::open(RingOptions::default())?;
//! ring.advance(1_000_000);
//! ring.act("kill 2".parse()?)?;
//! ring.act("ask 1 0/0 SET user:001 Alex".parse()?)?;
//! ring.advance(2_000_000);
//! assert_eq!(ring.take_replies()[0].reply, trilith_redis::command::Reply::OK);
//! assert!(ring.check().green);
//! # Ok::<(), trilith_store::Error>(())
//! ```

mod action;
mod clients;
mod events;
mod execute;
mod frame;
mod inspect;
mod leaderships;
mod membership;
mod options;
mod packets;
mod recorder;
mod ring;
mod script;
#[cfg(test)]
mod tests;
mod traffic;
mod verdict;

pub use action::{Action, Load, NodeNumber, Pattern};
pub use clients::ClientReply;
pub use events::{COLUMNS, kinds};
pub use inspect::{
    ArchiveView, HashTableView, LogView, NodeView, ReplicaView, RingSettings, RunningView,
    TableView,
};
pub use options::{MAX_MACHINES, RingOptions};
pub use packets::{MessageView, PacketView};
pub use ring::Ring;
pub use script::Script;
pub use verdict::{Finding, Verdict};

/// Returns the names of the message kinds, indexed by code.
pub fn message_kinds() -> &'static [&'static str] {
    &packets::KINDS
}
