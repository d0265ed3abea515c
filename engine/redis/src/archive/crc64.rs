//! The checksum of RDB files and DUMP payloads.

use crc::{CRC_64_REDIS, Crc, Table};

/// Bytes per step. Each costs 2 KiB of incompressible tables, which a WebAssembly module has to download.
const STRIDE: usize = if cfg!(target_family = "wasm") { 1 } else { 16 };

static CRC: Crc<u64, Table<STRIDE>> = Crc::<u64, Table<STRIDE>>::new(&CRC_64_REDIS);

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
