//! Integration tests of the store. They form one binary, because each separate binary would compile the store again.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod bit_flips;
mod collections;
mod crash;
mod db;
mod errors;
mod full_disk;
mod key_counts;
mod model;
mod priority;
mod regressions;
mod support;
