//! Hashes of keys that clients choose: SipHash with a secret from the host, so that collisions cannot be crafted.

use std::hash::{DefaultHasher, Hasher};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Secret(pub u64);

impl Secret {
    pub(crate) fn hash(self, key: &[u8]) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.0);
        hasher.write(key);
        hasher.finish()
    }
}
