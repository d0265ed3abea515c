//! The CRC-64 checksum of RDB files and `DUMP` payloads.

use std::sync::LazyLock;

use crc::{CRC_64_REDIS, Crc, Table};

type Tables = Crc<u64, Table<16>>;

/// Computed on first use, because constant tables would add 32 KiB of incompressible data to the browser's download.
static CRC: LazyLock<Box<Tables>> = LazyLock::new(|| Box::new(Tables::new(&CRC_64_REDIS)));

/// Extends the checksum `crc` (initially 0) with `bytes`.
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
