//! RESP parsers: requests for servers, and replies for clients.
//!
//! Both parsers accept input split at any byte, run in linear time, and never panic.

mod foreign;
mod inline;
mod line;
mod reply;
mod request;

pub use foreign::ForeignProtocol;
pub use reply::read_reply;
pub use request::{ProtocolError, RequestLimits, RequestReader, Requests};

/// The Redis version that the server emulates.
pub const REDIS_VERSION: &str = "8.4.0";
