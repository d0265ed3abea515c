//! Backward compatibility: the current programs open the files that released versions wrote (`tests/fixtures/VERSION/`),
//! with all data intact.

mod cluster;
mod fixtures;
mod node;
mod replies;
mod unflushed;
mod upgrade;
