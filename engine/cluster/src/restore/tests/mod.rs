//! Loading of commands as Redis writes them, of files cut anywhere, and of any second.

mod commands;
mod elements;
mod long_strings;
mod others;
mod recovery;
mod seconds;
mod standing;
mod tails;
mod types;
