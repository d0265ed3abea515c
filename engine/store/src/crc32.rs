//! CRC-32, the checksum of the store's files and of the AOF.
//!
//! `crc32fast` uses CPU instructions that WebAssembly lacks, where it would add 16 KiB of incompressible tables to the
//! download. On WebAssembly, the tables are therefore computed on first use.

#[cfg(not(target_family = "wasm"))]
pub use crc32fast::Hasher;
#[cfg(target_family = "wasm")]
pub use portable::Hasher;

/// The checksum of `bytes`.
#[inline]
pub fn hash(bytes: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(bytes);
    hasher.finalize()
}

#[cfg(target_family = "wasm")]
mod portable {
    use std::sync::LazyLock;

    use crc::{CRC_32_ISO_HDLC, Crc, Table};

    type Tables = Crc<u32, Table<16>>;

    static TABLES: LazyLock<Box<Tables>> =
        LazyLock::new(|| Box::new(Tables::new(&CRC_32_ISO_HDLC)));

    /// The checksum of the bytes so far.
    #[derive(Clone, Debug, Default)]
    pub struct Hasher(u32);

    impl Hasher {
        /// Starts a checksum.
        pub fn new() -> Self {
            Self(0)
        }

        /// Resumes from the checksum `crc` of the preceding bytes.
        pub fn new_with_initial(crc: u32) -> Self {
            Self(crc)
        }

        /// Adds bytes.
        pub fn update(&mut self, bytes: &[u8]) {
            // The library reverses the initial value, and inverts the result.
            let mut digest = TABLES.digest_with_initial(!self.0.reverse_bits());
            digest.update(bytes);
            self.0 = digest.finalize();
        }

        /// Returns the checksum.
        pub fn finalize(self) -> u32 {
            self.0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_platform_computes_the_standard_checksum() {
        assert_eq!(hash(b"123456789"), 0xcbf4_3926);
        let bytes: Vec<u8> = (0..=255).collect();
        for at in 0..=bytes.len() {
            let mut hasher = Hasher::new_with_initial(hash(&bytes[..at]));
            hasher.update(&bytes[at..]);
            assert_eq!(hasher.finalize(), 0x2905_8c73);
        }
    }
}
