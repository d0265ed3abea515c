//! Client connections over real sockets: authentication, authorisation, pushed messages, and the limits that cause
//! disconnection. Expected replies are those of redis-server 7.0.
#![cfg(unix)]

mod access;
mod alerts;
mod blocking;
mod clients;
mod collections;
mod cross_protocol;
mod databases;
mod dead_data;
mod descriptors;
mod eviction;
mod fixture;
mod hostile;
mod info;
mod latency_probe;
mod many_clients;
mod memory;
mod monitoring;
mod no_loop;
mod output_limits;
mod pause;
mod pubsub;
mod redis_settings;
mod revoked;
mod scripts;
mod settings;
mod startup;
pub mod tls;
mod tracking;
mod transactions;
mod under_attack;
mod unread_replies;
mod users;
