//! The Redis front end of a node: parses client requests into commands for the driver, and encodes the replies.
//!
//! The native server and the npm package both serve their clients with this crate. Each implements [`Platform`] and
//! [`Host`], creates one [`Shared`], starts its [`lifecycle`], and runs a [`Connection`] for every client. Nothing here
//! opens a socket or starts a task.
#![forbid(unsafe_code)]
#![cfg_attr(
    target_family = "wasm",
    allow(clippy::arc_with_non_send_sync, reason = "nothing is `Send` on wasm")
)]

pub mod access;
pub mod announcements;
pub mod archive;
pub mod broadcast;
pub mod command_stats;
mod config;
mod connection;
pub mod consistency;
mod debug;
pub mod eviction;
mod fence;
mod host;
pub mod info;
pub mod leaderless;
pub mod lifecycle;
pub mod live_settings;
mod lolwut;
mod memory;
mod messages;
pub mod peers;
mod platform;
mod protection;
mod replicas;
mod replication;
mod script_state;
pub mod scripting;
mod shared;
pub mod stale_ranges;
pub mod stats;
pub mod units;
mod wait;

use trilith_redis::command::Reply;

#[doc(hidden)]
pub use replicas::{Handshake, acknowledged_offset};

pub use connection::Connection;
pub use host::{Backpressure, Host, Stream};
pub use platform::Platform;
pub use shared::{Registration, Shared};

/// Returns an error reply with the code `ERR`.
fn error_reply(text: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {text}").into())
}
