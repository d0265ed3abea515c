//! Tests of command execution: pipelines, transactions, scripts, blocking commands and incrementally written results.

mod atomic;
mod blocking;
mod builds;
pub(crate) mod builds_model;
mod call_encoding;
mod coalescing;
mod confirmations;
mod pipelines;
mod round_trips;
mod scripts;
mod solo_admission;
mod speculation;
mod watches;
mod write_pause;
