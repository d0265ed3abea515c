//! The store over real files, threads and time. One program: each would compile the store anew.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod files;
mod fixtures;
mod in_place;
mod model;
mod soak;
