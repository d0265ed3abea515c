//! Warns when the TTL of a hash field is sent to a replica that may not support it.
//!
//! Redis 7.0 and 7.2 exit on a snapshot that has such a TTL, and discard a whole transaction that sets one, without
//! notifying their primary. Redis 7.4 accepts both, but sends the same handshake, so the replica cannot be rejected.

use memchr::memmem::Finder;
use trilith_session::clients::Origin;

use crate::replicas::Handshake;

/// Scans the stream to one replica for hash field TTLs, and warns once.
pub struct FieldTtlWarning(Option<Finder<'static>>);

impl FieldTtlWarning {
    pub fn new(handshake: &Handshake) -> Self {
        // Only Redis 8 and Valkey 9 reveal a version, and both support TTLs on fields.
        let is_needed = handshake.rdb_version.is_none() && !handshake.is_snapshot_only;
        Self(is_needed.then(|| Finder::new(b"\r\n$10\r\nHPEXPIREAT\r\n")))
    }

    /// Checks the next part of the stream.
    pub fn check(&mut self, commands: &[u8], replica: &Origin) {
        if (self.0.as_ref()).is_some_and(|finder| finder.find(commands).is_some()) {
            self.warn(replica);
        }
    }

    /// Logs the warning, at most once.
    pub fn warn(&mut self, replica: &Origin) {
        if self.0.take().is_some() {
            tracing::warn!(
                %replica,
                "sending the TTL of a hash field to a replica of unknown version; Redis before 7.4 and Valkey before 9 exit \
                 on such a snapshot, and drop such writes and the rest of their transactions; upgrade the replica if it is \
                 that old"
            );
        }
    }
}
