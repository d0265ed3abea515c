//! Tests of the collection handles, with chunks stored in an in-memory map.

mod corruption;
mod costs;
mod models;
mod reads;

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::ops::Range;

use super::buffer::Buffer;
use super::*;
use trilith_store::abort::CacheMiss;
use trilith_store::random::Random;

/// Limits that make every collection large and every tree deep.
const TINY: Limits = Limits {
    packed_bytes: 0,
    chunk_bytes: 64,
};

#[derive(Clone, Default)]
struct MemoryChunks {
    chunks: BTreeMap<u64, Bytes>,
    /// The cached chunks; `None` if all are cached.
    loaded: Option<BTreeSet<u64>>,
}

impl Chunks for MemoryChunks {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        self.prefetch(&[key])?;
        Ok(Some(self.chunks[&key.chunk].clone()))
    }

    fn prefetch(&self, requested: &[ChunkKey]) -> Result<(), Abort> {
        let mut keys = Vec::new();
        for key in requested {
            self.chunks.get(&key.chunk).ok_or(Corrupt)?;
            if matches!(&self.loaded, Some(loaded) if !loaded.contains(&key.chunk)) {
                keys.push(Bytes::copy_from_slice(&key.chunk.to_le_bytes()));
            }
        }
        match keys.is_empty() {
            true => Ok(()),
            false => Err(Abort::CacheMiss(Box::new(CacheMiss {
                keys,
                with_value: true,
            }))),
        }
    }
}

/// A single key, with a minimal host that runs commands on it.
#[derive(Clone)]
struct TestKey<C> {
    context: Context,
    record: Option<StoredValue>,
    disk: MemoryChunks,
    last_id: u64,
    cache_misses: usize,
    written_bytes: usize,
    written_records: usize,
    journal: Vec<u8>,
    marker: PhantomData<C>,
}

impl<C: Collection> TestKey<C> {
    fn new(limits: Limits) -> Self {
        Self {
            context: Context {
                key: "k".into(),
                limits,
                ..Context::default()
            },
            record: None,
            disk: MemoryChunks::default(),
            last_id: 0,
            cache_misses: 0,
            written_bytes: 0,
            written_records: 0,
            journal: Vec::new(),
            marker: PhantomData,
        }
    }

    fn open(&self) -> Result<C, Abort> {
        match self.record.clone() {
            Some(record) => C::open(self.context.clone(), record),
            None => Ok(C::new(self.context.clone())),
        }
    }

    fn evict(&mut self) {
        self.disk.loaded = Some(BTreeSet::new());
        self.cache_misses = 0;
    }

    fn run<T>(&mut self, mut command: impl FnMut(&mut C, &dyn Chunks) -> Result<T, Abort>) -> T {
        loop {
            let mut handle = self.open().unwrap();
            match command(&mut handle, &self.disk) {
                Ok(result) => {
                    self.save(handle);
                    self.prune();
                    return result;
                }
                Err(abort) => self.load(abort),
            }
        }
    }

    /// Runs `command` for each of `numbers`, all within one command.
    fn run_each<T>(
        &mut self,
        numbers: Range<u64>,
        command: impl Fn(&mut C, &dyn Chunks, u64) -> Result<T, Abort>,
    ) {
        self.run(|handle, disk| {
            numbers
                .clone()
                .try_for_each(|number| command(handle, disk, number).map(drop))
        });
    }

    fn load(&mut self, abort: Abort) {
        let Abort::CacheMiss(miss) = abort else {
            panic!("{abort:?}")
        };
        let numbers = miss.keys.iter().map(|key| Decoder::new(key).u64().unwrap());
        self.disk.loaded.as_mut().unwrap().extend(numbers);
        self.cache_misses += 1;
    }

    fn save(&mut self, handle: C) {
        if !handle.is_changed() {
            return;
        }
        self.last_id += 1;
        let saved = handle.save(&mut || Ok(self.last_id)).unwrap();
        self.store(saved);
    }

    /// Runs one increment of pruning, and returns whether there was anything to prune.
    fn prune(&mut self) -> bool {
        let needs_pruning = |record: &StoredValue| {
            record.is_large && matches!(parse_detached(&record.bytes), Some((_, true)))
        };
        let Some(record) = self.record.clone().filter(needs_pruning) else {
            return false;
        };
        let loaded = self.disk.loaded.take();
        self.store(prune(C::TYPE, &self.disk, self.context.clone(), record).unwrap());
        self.disk.loaded = loaded;
        true
    }

    fn store(&mut self, saved: SavedChanges) {
        let id = |record: &Option<StoredValue>| record.as_ref().and_then(StoredValue::id);
        if id(&saved.record) != id(&self.record) {
            self.disk.chunks.clear();
        }
        self.record = saved.record;
        self.journal.extend(saved.journal);
        self.written_records += 1 + saved.chunks.len();
        self.written_bytes += self.record.as_ref().map_or(0, |record| record.bytes.len());
        for (number, bytes) in saved.chunks {
            self.written_bytes += bytes.as_ref().map_or(0, Bytes::len);
            match bytes {
                Some(bytes) => self.disk.chunks.insert(number, bytes),
                None => self.disk.chunks.remove(&number),
            };
        }
    }

    /// Checks the header's byte count, and that emptying the collection with `remove_one` leaks no chunk except an empty
    /// bucket.
    fn assert_no_leak(&mut self, remove_one: impl Fn(&mut C, &dyn Chunks)) {
        self.disk.loaded = None;
        while self.prune() {}
        if let Some(header) = self.record.as_ref().filter(|record| record.is_large) {
            let (buffer, _) = Buffer::open(self.context.clone(), &header.bytes).unwrap();
            let stored: usize = self.disk.chunks.values().map(Bytes::len).sum();
            assert_eq!(buffer.chunk_bytes() as usize, stored);
        }
        let mut handle = self.open().unwrap();
        while !handle.is_empty() {
            remove_one(&mut handle, &self.disk);
        }
        assert!(handle.bytes() <= 2, "{} bytes are left", handle.bytes());
    }
}

/// Generates the element for a number. Some elements are empty or long, and long ones differ only at their start or end.
fn element(number: u64) -> Bytes {
    match number % 16 {
        _ if number == 0 => Bytes::new(),
        1 => format!("{number:>300}").into(),
        2 => format!("{number:<300}").into(),
        3 | 4 => format!("{number:>20}").into(),
        5 => format!("-{number}").into(),
        _ => number.to_string().into(),
    }
}

/// Builds a collection by calling `add` for each number below `len`.
fn build_collection<C: Collection, T>(
    limits: Limits,
    len: u64,
    add: impl Fn(&mut C, &dyn Chunks, u64) -> Result<T, Abort>,
) -> TestKey<C> {
    let mut key = TestKey::new(limits);
    key.run_each(0..len, add);
    key
}

fn add_field(hash: &mut Hash, chunks: &dyn Chunks, number: u64) -> Result<bool, Abort> {
    hash.insert(chunks, &element(number), &element(number / 2))
}

fn add_member(set: &mut Set, chunks: &dyn Chunks, number: u64) -> Result<bool, Abort> {
    set.insert(chunks, &element(number))
}

fn add_scored(set: &mut SortedSet, chunks: &dyn Chunks, number: u64) -> Result<Option<f64>, Abort> {
    let score = Random::new(number).below(1 << 20) as f64;
    set.insert(chunks, &element(number), score)
}

fn push_back(list: &mut List, chunks: &dyn Chunks, number: u64) -> Result<(), Abort> {
    list.push(chunks, End::Back, &element(number))
}
