//! Hash maps for keys that clients choose: SipHash with a secret from the host, so that collisions cannot be crafted.

use std::hash::{BuildHasher, DefaultHasher, Hasher};

pub(crate) type KeyMap<V> = hashbrown::HashMap<bytes::Bytes, V, Secret>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Secret(pub u64);

impl BuildHasher for Secret {
    type Hasher = DefaultHasher;

    fn build_hasher(&self) -> DefaultHasher {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.0);
        hasher
    }
}
