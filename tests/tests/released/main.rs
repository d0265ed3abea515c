//! What released versions have written, `tests/fixtures/VERSION/`: today's programs open it, and all of it is there.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod answers;
mod cluster;
mod held;
mod node;
mod unflushed;
mod upgrade;
