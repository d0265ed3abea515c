//! Whole stores, through everything that a host can do to them. One program: each would compile the store anew.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod bits;
mod collections;
mod counts;
mod crash;
mod db;
mod errors;
mod full;
mod model;
mod priority;
mod regressions;
mod support;
