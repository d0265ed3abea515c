//! Warns when the TTL of a hash field is sent to a replica that may not support it.
//!
//! Redis 7.0 and 7.2 discard the whole transaction that has such a command, and their primary is not told. Redis 7.4 accepts
//! it, but sends the same handshake, so the replica cannot be rejected.

use memchr::memmem::Finder;
use trilith_session::clients::Origin;

/// Searches the stream of one replica until it has warned.
pub struct FieldTtlWarning(Option<Finder<'static>>);

impl FieldTtlWarning {
    /// For a replica that has shown, or has not, that it supports TTLs on fields.
    pub fn new(is_supported: bool) -> Self {
        Self((!is_supported).then(|| Finder::new(b"\r\n$10\r\nHPEXPIREAT\r\n")))
    }

    /// Checks the next part of the stream.
    pub fn check(&mut self, commands: &[u8], replica: &Origin) {
        if self
            .0
            .take_if(|finder| finder.find(commands).is_some())
            .is_some()
        {
            tracing::warn!(
                %replica,
                "sending the TTL of a hash field to a replica of unknown version; Redis before 7.4 and Valkey before 9 drop \
                 such writes and the rest of their transactions; upgrade the replica if it is that old"
            );
        }
    }
}
