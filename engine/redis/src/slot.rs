//! Maps a key to its slot, and a slot to its range of the ring.
//!
//! As in Redis Cluster, a slot is the CRC-16/XMODEM of the key or its hash tag, modulo 16384, so cluster-aware clients can
//! route keys themselves. A range is 64 consecutive slots.

/// The number of hash slots.
pub const SLOTS: u16 = 16384;

/// The number of ranges in cluster mode. No [`Mode`](crate::Mode) has more.
pub const RANGE_COUNT: u16 = 256;

const SLOTS_PER_RANGE: u16 = SLOTS / RANGE_COUNT;

/// The slot of a key.
///
/// ```
/// use trilith_redis::slot::slot_of;
/// assert_eq!(slot_of(b"123456789"), 0x31c3);
/// assert_eq!(slot_of(b"{user1000}.following"), slot_of(b"{user1000}.followers"));
/// ```
pub fn slot_of(key: &[u8]) -> u16 {
    crc16(hash_tag(key)) % SLOTS
}

/// The range of a slot in cluster mode.
pub fn range_of_slot(slot: u16) -> u16 {
    slot / SLOTS_PER_RANGE
}

/// The position of a slot on a ring of 2^32 positions.
pub fn hash_space_position(slot: u16) -> u32 {
    u32::from(slot) << 18
}

/// The part between the first `{` and the next `}`, if it is not empty; else the whole key.
fn hash_tag(key: &[u8]) -> &[u8] {
    // Most keys have no brace, and this test is faster than searching for its position.
    let (first, mut others) = split_words(key);
    if !contains_brace(first) && !others.any(contains_brace) {
        return key;
    }
    let Some(open) = key.iter().position(|&byte| byte == b'{') else {
        return key;
    };
    let after_brace = &key[open + 1..];
    match after_brace.iter().position(|&byte| byte == b'}') {
        Some(len) if len > 0 => &after_brace[..len],
        _ => key,
    }
}

/// Slicing-by-8 tables: `TABLES[n]` holds the CRC contribution of a byte that is followed by `n` more bytes, so eight
/// lookups can run in parallel.
#[cfg(not(target_family = "wasm"))]
static TABLES: Tables = tables();
/// Computed on first use, to save browsers 4 KiB of incompressible download.
#[cfg(target_family = "wasm")]
static TABLES: std::sync::LazyLock<Box<Tables>> = std::sync::LazyLock::new(|| Box::new(tables()));

type Tables = [[u16; 256]; STRIDE];

const STRIDE: usize = 8;

const fn tables() -> Tables {
    let mut tables = [[0; 256]; STRIDE];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut trailing_bytes = 0;
        while trailing_bytes < STRIDE {
            let mut bit = 0;
            while bit < 8 {
                crc = if crc & 0x8000 == 0 {
                    crc << 1
                } else {
                    crc << 1 ^ 0x1021
                };
                bit += 1;
            }
            tables[trailing_bytes][byte] = crc;
            trailing_bytes += 1;
        }
        byte += 1;
    }
    tables
}

/// Splits `bytes` into big-endian 64-bit words. Returns the first, padded with leading zeros, and the rest.
#[inline]
fn split_words(bytes: &[u8]) -> (u64, impl Iterator<Item = u64>) {
    let (head, others) = bytes.as_rchunks::<STRIDE>();
    let first = match bytes.first_chunk() {
        Some(&first) => u64::from_be_bytes(first).unbounded_shr(64 - 8 * head.len() as u32),
        None => (head.iter()).fold(0, |word, &byte| word << 8 | u64::from(byte)),
    };
    (first, others.iter().copied().map(u64::from_be_bytes))
}

fn crc16(bytes: &[u8]) -> u16 {
    let add = |crc: u16, word: u64| {
        let stride = (word ^ u64::from(crc) << 48).to_le_bytes();
        let lookups = stride.iter().zip(TABLES.iter());
        lookups.fold(0, |crc, (&byte, table)| crc ^ table[usize::from(byte)])
    };
    // Leading zeroes do not change this checksum.
    let (first, others) = split_words(bytes);
    others.fold(add(0, first), add)
}

#[inline]
fn contains_brace(word: u64) -> bool {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    // A brace becomes zero, the only byte whose top bit changes from 0 to 1 when one is subtracted.
    let word = word ^ (ONES * u64::from(b'{'));
    word.wrapping_sub(ONES) & !word & (ONES << 7) != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_match_redis_cluster() {
        // Expected values are from Redis's CLUSTER KEYSLOT.
        for (key, slot) in [
            ("foo", 12182),
            ("bar", 5061),
            ("", 0),
            ("{}x", 10595),
            ("a{b}c{d}", 3300),
        ] {
            assert_eq!(slot_of(key.as_bytes()), slot, "{key}");
        }
    }

    #[test]
    fn only_the_first_hash_tag_counts_and_only_if_non_empty() {
        assert_eq!(hash_tag(b"a{b}c{d}"), b"b");
        assert_eq!(hash_tag(b"a{}c{d}"), b"a{}c{d}");
        assert_eq!(hash_tag(b"a{b"), b"a{b");
        assert_eq!(hash_tag(b"{{x}}"), b"{x");
    }

    #[test]
    fn ranges_and_positions_divide_the_ring_evenly() {
        assert_eq!(range_of_slot(SLOTS - 1), RANGE_COUNT - 1);
        assert_eq!(range_of_slot(63), 0);
        assert_eq!(range_of_slot(64), 1);
        assert_eq!(hash_space_position(8192), 1 << 31);
    }

    #[test]
    fn sliced_crc_matches_bytewise_crc() {
        let key: Vec<u8> = (0..=255).rev().collect();
        for len in 0..key.len() {
            let bytewise = key[..len].iter().fold(0_u16, |crc, &byte| {
                crc << 8 ^ TABLES[0][usize::from((crc >> 8) as u8 ^ byte)]
            });
            assert_eq!(crc16(&key[..len]), bytewise, "{len} bytes");
        }
    }

    #[test]
    fn a_tag_is_found_at_any_position_among_any_bytes() {
        for filler in (0..=255).filter(|&byte| byte != b'{') {
            for len in 3..=3 * STRIDE {
                for at in 0..=len - 3 {
                    let mut key = vec![filler; len];
                    key[at..at + 3].copy_from_slice(b"{x}");
                    assert_eq!(hash_tag(&key), b"x", "{key:?}");
                }
            }
        }
    }
}
