//! The state of Redis clients: users, transactions, subscriptions and tracking. It performs no I/O, starts no tasks,
//! and reads time and randomness through its [`Host`] only.
//!
//! A host creates one [`Hub`], loads its users ([`Hub::set_users`]), and registers the listener from [`pubsub::KeyEvents`]
//! with its store. It creates a [`Client`] for each connection, and for each request:
//!
//! 1. calls [`Client::authorize`], if [`Hub::prechecks`] requires it;
//! 2. within MULTI, passes the request to [`Client::enqueue`];
//! 3. otherwise runs a store command itself, after [`Client::track`], and passes any other command to
//!    [`Client::handle`], which returns the [`HostAction`] to perform.
//!
//! When the client's [`clients::Outbox`] wakes the connection, the host sends the output of [`Client::deliver`].
#![forbid(unsafe_code)]
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "wasm32 is single-threaded, so shared state need not be Send (MaybeSend)"
    )
)]

pub mod access;
mod client;
pub mod clients;
mod command_id;
pub mod databases;
mod hash;
mod hub;
pub mod monitor;
mod prechecks;
pub mod pubsub;
#[cfg(test)]
mod tests;
mod tracking;
pub mod transaction;

use trilith_redis::command::Reply;

pub use client::{Client, HostAction, ReplyMode, waits_for_replies};
pub use command_id::CommandId;
pub use hub::{Host, Hub, Settings};
pub use prechecks::{Precheck, Prechecks};
pub use tracking::{PendingReads, TrackedKeys};

fn map_reply(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    let pair = |(name, value)| (Reply::fixed(name), value);
    Reply::Map(fields.into_iter().map(pair).collect())
}
