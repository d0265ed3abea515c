//! What a node does for connections, over real sockets: who is let in, what they may do, what they are told without having
//! asked, and what it takes to be cut off. Replies are those of redis-server 7.0.
#![cfg(unix)]

mod access;
mod alerts;
mod blocking;
mod clients;
mod collections;
mod crowd;
mod databases;
mod dead_data;
mod descriptors;
mod eviction;
mod foreign;
mod hostile;
mod info;
mod memory;
mod messages;
mod neighbour;
mod no_loop;
mod output_limits;
mod pause;
pub mod private;
mod redis_settings;
mod revoked;
mod scripts;
mod settings;
mod siege;
mod startup;
mod tracking;
mod transactions;
pub mod trial;
mod unread_replies;
mod users;
mod watching;
