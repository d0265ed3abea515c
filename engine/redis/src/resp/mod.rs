//! The Redis protocol: requests as a server reads them, replies as a client does.
//!
//! Both readers take input cut anywhere, in time linear in its length, and never panic.

mod foreign;
mod inline;
mod line;
mod reply;
mod request;

pub use foreign::Foreign;
pub use reply::read_reply;
pub use request::{ProtocolError, RequestLimits, RequestReader, Requests};

/// The version of Redis whose behaviour the server has.
pub const REDIS_VERSION: &str = "8.4.0";
