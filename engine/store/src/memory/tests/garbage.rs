//! Tests that chunks without live values are reused before any others.

use super::*;

const VALUE: [u8; 1000] = [7; 1000];

/// Writes and releases one memtable of a queue workload, which pushes `items` and pops all but the last `backlog`.
fn run_queue(memory: &Arc<Memory>, items: Range<u64>, backlog: u64) {
    let mut set = memory.chunk_set();
    for item in items {
        apply(&mut set, &put(&item.to_be_bytes(), 2 * item, &VALUE));
        let Some(popped) = item.checked_sub(backlog).map(u64::to_be_bytes) else {
            continue;
        };
        let tombstone = delete(&popped, 2 * item + 1);
        if overwrite(&mut set, &tombstone, 0) != OverwriteResult::Done {
            apply(&mut set, &tombstone);
        }
    }
}

#[test]
fn a_queue_neither_grows_the_arena_nor_evicts_other_keys() {
    const ITEMS_PER_MEMTABLE: u64 = 250;
    for backlog in [0, 10, 2 * ITEMS_PER_MEMTABLE] {
        let memory = Memory::new(TABLE_BYTES, 4 * ARENA_BYTES, |_, _| ()).unwrap();
        apply(&mut memory.chunk_set(), &put(b"idle", 1, b"kept"));
        for first in (0..100).map(|memtable| memtable * ITEMS_PER_MEMTABLE) {
            run_queue(&memory, first..first + ITEMS_PER_MEMTABLE, backlog);
        }
        let written = memory.arena_written();
        assert!(written <= 2 * ARENA_BYTES, "backlog {backlog}: {written}");
        let idle = get(&memory, b"idle");
        assert_eq!(idle, Some((1, Kind::PUT, b"kept".to_vec())));
        for item in 100 * ITEMS_PER_MEMTABLE - backlog..100 * ITEMS_PER_MEMTABLE {
            assert_eq!(get(&memory, &item.to_be_bytes()).unwrap().2, VALUE);
        }
    }
}

#[test]
fn a_tombstone_overwritten_by_a_value_keeps_its_chunk() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    apply(&mut set, &put(b"key", 1, b"one"));
    for record in [delete(b"key", 2), put(b"key", 3, b"two")] {
        assert_eq!(overwrite(&mut set, &record, 0), OverwriteResult::Done);
    }
    drop(set);
    apply(&mut memory.chunk_set(), &put(b"other", 4, b""));
    assert_eq!(get(&memory, b"key"), Some((3, Kind::PUT, b"two".to_vec())));
}
