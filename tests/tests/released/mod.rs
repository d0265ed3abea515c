//! What released versions have written, `tests/fixtures/VERSION/`: today's programs open it, and all of it is there.

mod answers;
mod cluster;
mod held;
mod node;
mod unflushed;
mod upgrade;
