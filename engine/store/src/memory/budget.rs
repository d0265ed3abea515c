//! Divides a memory budget between the hash table and the arena, and chooses the chunk size.

/// Arena bytes per hash table bucket (seven slots), for records that average about 70 bytes or more.
const ARENA_BYTES_PER_BUCKET: usize = 512;

/// The doorkeeper gets the hash table's bytes divided by this.
const DOORKEEPER_DIVISOR: usize = 8;

const MAX_CHUNK_BYTES: usize = 1 << 20;
const MIN_CHUNK_BYTES: usize = 4 << 10;
/// Large enough for any key with a moderate value. Chunks are smaller only if memory is very tight.
const PREFERRED_CHUNK_BYTES: usize = 128 << 10;

pub(super) const MIN_ARENA_BYTES: usize = 16 * MIN_CHUNK_BYTES;

/// A memory budget, split between the hash table and its arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The size of the hash table, including the doorkeeper.
    pub table_bytes: usize,
    /// The size of the arena.
    pub arena_bytes: usize,
}

impl Budget {
    /// Splits `bytes` so that the hash table can index an arena full of typical records.
    pub fn of(bytes: usize) -> Self {
        let bucket_bytes = 64 + 64 / (DOORKEEPER_DIVISOR - 1);
        let table_bytes = bytes / (ARENA_BYTES_PER_BUCKET + bucket_bytes) * bucket_bytes;
        Self {
            table_bytes,
            arena_bytes: bytes - table_bytes,
        }
    }
}

/// Splits the hash table's bytes. Returns the number of buckets and of two-byte doorkeeper entries.
pub(super) fn split_table_bytes(table_bytes: usize) -> (usize, usize) {
    let doorkeeper_bytes = table_bytes / DOORKEEPER_DIVISOR;
    let buckets = (table_bytes - doorkeeper_bytes) / 64;
    // Buckets are addressed by 32 bits of the hash.
    let max_buckets = usize::try_from(u32::MAX).unwrap_or(usize::MAX);
    let entries = (doorkeeper_bytes / 2).max(16);
    (buckets.clamp(8, max_buckets), entries)
}

/// Returns the chunk size: a power of two that gives the arena at least eight chunks, and more if they stay large enough.
pub(super) fn chunk_bytes(arena_bytes: usize) -> usize {
    let target = (arena_bytes / 32)
        .max((arena_bytes / 8).min(PREFERRED_CHUNK_BYTES))
        .clamp(MIN_CHUNK_BYTES, MAX_CHUNK_BYTES);
    1 << target.ilog2()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arena_has_at_least_eight_chunks() {
        let mut bytes = MIN_ARENA_BYTES;
        while bytes < 8 << 30 {
            assert!(bytes / chunk_bytes(bytes) >= 8, "{bytes}");
            bytes += bytes / 7;
        }
        assert_eq!(chunk_bytes(1 << 20), PREFERRED_CHUNK_BYTES);
        assert_eq!(chunk_bytes(1 << 30), MAX_CHUNK_BYTES);
    }

    #[test]
    fn a_budget_is_fully_used_but_not_exceeded() {
        for bytes in [1 << 20, 64 << 20, 3_000_000_001] {
            let budget = Budget::of(bytes);
            assert_eq!(budget.table_bytes + budget.arena_bytes, bytes);
            let (buckets, doorkeeper) = split_table_bytes(budget.table_bytes);
            assert!(buckets * 64 + doorkeeper * 2 <= budget.table_bytes);
            let per_bucket = budget.arena_bytes / buckets;
            assert!((500..540).contains(&per_bucket), "{per_bucket}");
        }
    }
}
