use super::*;
use crate::memory::{ChunkSet, Memory};
use crate::random::Random;
use crate::record::hash_key;

type Version = (Vec<u8>, Reverse<u64>);

struct Writer {
    memtable: Arc<Memtable>,
    chunks: ChunkSet,
}

impl Writer {
    fn new(memory: &Arc<Memory>) -> Self {
        let chunks = memory.chunk_set();
        let memtable = Arc::new(Memtable::new(1, Arc::clone(chunks.chunks())));
        Self { memtable, chunks }
    }

    fn put(&mut self, key: &[u8], seq: u64) {
        let addr = self.chunks.write(&Record::put(key, seq, b"value")).unwrap();
        self.chunks.chunks().memory().publish(hash_key(key), addr);
        self.memtable.push(addr, key.len());
    }

    fn flushed_versions(&self, snapshot_seq: u64) -> Vec<Version> {
        let mut cursor = self.memtable.sort(snapshot_seq);
        let mut versions = Vec::new();
        while cursor.position() == Position::Record {
            versions.push((cursor.record().key.to_vec(), Reverse(cursor.record().seq)));
            cursor.step().unwrap();
        }
        versions
    }
}

fn memory() -> Arc<Memory> {
    Memory::new(1 << 18, 1 << 20, |_, _| ()).unwrap()
}

#[test]
fn keys_with_common_prefixes_or_trailing_zeros_are_sorted_and_found() {
    const PARTS: [&[u8]; 6] = [
        b"\0",
        b"\x08",
        b"\xff",
        b"\0\0\0\0\0\0",
        b"seven b",
        b"a long common part",
    ];
    for seed in 0..10 {
        let mut random = Random::new(seed);
        let mut writer = Writer::new(&memory());
        let mut expected: Vec<Version> = Vec::new();
        for seq in 1..2_000 {
            let parts = (0..random.index(6)).map(|_| PARTS[random.index(PARTS.len())]);
            let key = parts.collect::<Vec<_>>().concat();
            writer.put(&key, seq);
            if random.index(300) == 0 {
                assert_eq!(writer.memtable.get(&key, seq).unwrap().seq, seq);
            }
            expected.push((key, Reverse(seq)));
        }
        expected.sort();
        assert_eq!(writer.flushed_versions(u64::MAX), expected);
        let mut newest = expected.clone();
        newest.dedup_by(|older, newer| older.0 == newer.0);
        assert_eq!(writer.flushed_versions(0), newest);
        for (key, Reverse(seq)) in expected {
            assert_eq!(writer.memtable.get(&key, seq).unwrap().seq, seq);
        }
    }
}

#[test]
fn flush_keeps_snapshot_versions_and_the_memtables_newest_version() {
    let memory = memory();
    let mut writer = Writer::new(&memory);
    (1..=5).for_each(|seq| writer.put(b"key", seq));
    Writer::new(&memory).put(b"key", 6);
    let versions = writer.flushed_versions(2);
    let seqs: Vec<u64> = versions.iter().map(|(_, seq)| seq.0).collect();
    assert_eq!(seqs, [5, 2, 1]);
}
