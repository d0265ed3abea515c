//! The checksum of RDB files and DUMP payloads.

use std::sync::LazyLock;

use crc::{CRC_64_REDIS, Crc, Table};

type Tables = Crc<u64, Table<16>>;

/// Computed at first use, because a page would have to download 32 KiB that do not compress.
static CRC: LazyLock<Box<Tables>> = LazyLock::new(|| Box::new(Tables::new(&CRC_64_REDIS)));

/// The checksum of `bytes` that follow bytes with the checksum `crc` (0 for none).
pub(crate) fn update(crc: u64, bytes: &[u8]) -> u64 {
    // The algorithm is reflected, so the library reverses the initial value.
    let mut digest = CRC.digest_with_initial(crc.reverse_bits());
    digest.update(bytes);
    digest.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_value_does_not_depend_on_where_the_input_is_split() {
        for at in 0..=9 {
            let (head, tail) = b"123456789".split_at(at);
            assert_eq!(update(update(0, head), tail), 0xe9c6_d914_c4b8_d9ca);
        }
    }
}
