//! A ring that is driven from outside, step by step: for a page that shows it, and for trying to break it.
//!
//! The nodes are those of the server: each is a [`Driver`](trilith_cluster::ring::driver::Driver) over a store of its own. Their
//! clock, network and disks are the simulator's. Time passes only when the caller advances it ([`Ring::advance`]). Each
//! change to the ring is an [`Action`], and all of them make a [`Script`] that repeats the run: the same options and
//! the same script give the same trace, on any platform. Observing changes nothing: [`Ring::check`], [`Ring::inspect`],
//! [`Ring::frame`] and the trace may be asked for at any moment.
//!
//! ```
//! use trilith_sim::live::{Action, Ring, RingOptions};
//! let mut ring = Ring::open(RingOptions::default())?;
//! ring.advance(1_000_000);
//! ring.act("kill 2".parse()?)?;
//! ring.act("ask 1 0/0 SET user:001 Alex".parse()?)?;
//! ring.advance(2_000_000);
//! assert_eq!(ring.take_answers()[0].reply, trilith_redis::command::Reply::OK);
//! assert!(ring.check().green);
//! # Ok::<(), trilith_store::Error>(())
//! ```

mod action;
mod clients;
mod events;
mod frame;
mod inspect;
mod leaderships;
mod membership;
mod operate;
mod options;
mod packets;
mod record;
mod ring;
mod script;
#[cfg(test)]
mod tests;
mod traffic;
mod verdict;

pub use action::{Action, Load, Number, Pattern};
pub use clients::Answer;
pub use events::{COLUMNS, kinds};
pub use inspect::{
    ArchiveView, CopyView, HashTableView, LogView, NodeView, RunningView, Setting, TableView,
};
pub use options::{MACHINES_MOST, RingOptions};
pub use packets::{MessageView, PacketView};
pub use ring::Ring;
pub use script::Script;
pub use verdict::{Finding, Verdict};

/// Kinds of messages; a kind's code is its index in this list.
pub fn message_kinds() -> &'static [&'static str] {
    &packets::KINDS
}
