//! The state of Redis clients: users, transactions, subscriptions and tracking. It performs no I/O, starts no tasks,
//! and reads time and randomness through its [`Host`] only.
//!
//! A host creates one [`Hub`], gives it its users ([`Hub::set_users`]), and registers a [`pubsub::KeyEvents`] watcher
//! with its store. It creates a [`Client`] for each connection, and for each request:
//!
//! 1. calls [`Client::authorize`], if [`Hub::attention`] asks for it;
//! 2. within MULTI, passes the request to [`Client::enqueue`];
//! 3. otherwise runs a store command itself, after [`Client::track`], and passes any other command to
//!    [`Client::answer`], whose [`Answer`] says what is left to do.
//!
//! When the client's [`clients::Outbox`] wakes it, the host sends what [`Client::deliver`] writes.
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "there is one thread, and what is shared need not be Send there (MaybeSend)"
    )
)]

pub mod access;
mod attention;
mod client;
pub mod clients;
mod command_id;
pub mod databases;
mod hash;
mod hub;
pub mod monitor;
pub mod pubsub;
#[cfg(test)]
mod tests;
mod tracking;
pub mod transaction;

pub use attention::{Attention, Cause};
pub use client::{Answer, Client, Replies, waits_for_replies};
pub use command_id::CommandId;
pub use hub::{Host, Hub, Settings};
pub use tracking::{PendingReads, TrackedKeys};
