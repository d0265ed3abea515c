//! The archive with Redis's own programs: what we write is read by them, and what they write by us.

mod backup;
mod cluster;
mod commands;
mod errors;
mod export;
pub mod files;
mod from_redis;
mod functions;
mod keys;
pub mod live;
mod map;
mod memory;
mod newest;
mod read_only;
mod recovery;
mod seconds;
mod to_redis;
mod tools;
pub mod types;
