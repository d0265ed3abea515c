//! The append-only file as Redis 7 lays it out: a manifest, a base file, incremental files.
//!
//! ```text
//! appendonlydir/appendonly.aof.manifest      which files there are, and in which order they are read
//! appendonlydir/appendonly.aof.2.base.rdb    the keyspace when the files behind it were begun (or .aof: as commands)
//! appendonlydir/appendonly.aof.7.incr.aof    commands since, in the order in which they took effect
//! ```
//!
//! Commands are RESP arrays of bulk strings. Lines that begin with `#` are annotations, which Redis ignores:
//!
//! ```text
//! #TS:1700000000                  what follows was applied in this second (Unix time) or later: Redis's own
//! #ATALL:3;0=17,1=9,2=40          the file has every entry of these three ranges up to these indices
//! #AT:1=12                        and by now of this one up to here
//! #BEGIN                          the commands that follow count only if another annotation follows them
//! #GAP:1700000100                 here a change is missing from the commands: until the next base all after it
//!                                 is incomplete
//! #GAPOF:3,17-20                  but only of these ranges
//! ```

pub mod chain;
pub mod checksum;
pub mod encode;
mod front;
pub mod fuzz;
mod line;
pub mod manifest;
mod missing;
pub mod names;
mod number;
mod positions;
mod reader;
mod scan;
#[cfg(test)]
mod tests;

pub use chain::{Chain, Covered};
pub use line::Line;
pub use manifest::{File, Kind, Manifest};
pub use missing::{Missing, ranges_of_line};
pub use positions::Positions;
pub use reader::{Command, Ending, Item, Reader, Tear};
pub use scan::{Gap, Scan, Scanner};
