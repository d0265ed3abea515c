//! Tests of loading Redis's commands, truncated files and points in time.

mod commands;
mod coverage;
mod elements;
mod long_strings;
mod point_in_time;
mod recovery;
mod skipped_keys;
mod torn_tails;
mod types;
