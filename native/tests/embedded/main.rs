//! Tests of the store on real files, threads and time. They share one binary, so that the store is compiled only once.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a test failure")]

mod files;
mod fixtures;
mod in_place;
mod model;
mod soak;
