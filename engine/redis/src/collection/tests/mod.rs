//! Tests of the handles over nodes in a map.

mod costs;
mod damage;
mod models;
mod reads;

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

use super::buffer::Buffer;
use super::*;
use trilith_store::abort::CacheMiss;
use trilith_store::random::Random;

/// Every collection is large, and trees are deep.
const TINY: Limits = Limits {
    packed_bytes: 0,
    node_bytes: 64,
};

#[derive(Clone, Default)]
struct Disk {
    nodes: BTreeMap<u64, Bytes>,
    /// The nodes in memory; `None` if all are.
    loaded: Option<BTreeSet<u64>>,
}

impl Nodes for Disk {
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        self.prefetch(&[key])?;
        Ok(Some(self.nodes[&key.node].clone()))
    }

    fn prefetch(&self, wanted: &[NodeKey]) -> Result<(), Abort> {
        let mut keys = Vec::new();
        for key in wanted {
            self.nodes.get(&key.node).ok_or(Damaged)?;
            if self
                .loaded
                .as_ref()
                .is_some_and(|loaded| !loaded.contains(&key.node))
            {
                keys.push(Bytes::copy_from_slice(&key.node.to_le_bytes()));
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

/// One key, and the host that runs commands on it.
#[derive(Clone)]
struct Key<C> {
    context: Context,
    record: Option<Stored>,
    disk: Disk,
    last_id: u64,
    halts: usize,
    written_bytes: usize,
    written_records: usize,
    journal: Vec<u8>,
    of: PhantomData<C>,
}

impl<C: Collection> Key<C> {
    fn new(limits: Limits) -> Self {
        Self {
            context: Context {
                key: "k".into(),
                limits,
                ..Context::default()
            },
            record: None,
            disk: Disk::default(),
            last_id: 0,
            halts: 0,
            written_bytes: 0,
            written_records: 0,
            journal: Vec::new(),
            of: PhantomData,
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
        self.halts = 0;
    }

    fn run<T>(&mut self, mut command: impl FnMut(&mut C, &dyn Nodes) -> Result<T, Abort>) -> T {
        loop {
            let mut handle = self.open().unwrap();
            match command(&mut handle, &self.disk) {
                Ok(result) => {
                    self.save(handle);
                    self.prune();
                    return result;
                }
                Err(halt) => self.load(halt),
            }
        }
    }

    fn load(&mut self, halt: Abort) {
        let Abort::CacheMiss(cold) = halt else {
            panic!("{halt:?}")
        };
        let numbers = cold.keys.iter().map(|key| Decoder::new(key).u64().unwrap());
        self.disk.loaded.as_mut().unwrap().extend(numbers);
        self.halts += 1;
    }

    fn save(&mut self, handle: C) {
        if !handle.is_changed() {
            return;
        }
        self.last_id += 1;
        let saved = handle.save(&mut || Ok(self.last_id)).unwrap();
        self.store(saved);
    }

    /// Prunes by one step, and returns whether there was anything to prune.
    fn prune(&mut self) -> bool {
        let is_due = |record: &Stored| {
            record.is_large && matches!(detached_in(&record.bytes), Some((_, true)))
        };
        let Some(record) = self.record.clone().filter(is_due) else {
            return false;
        };
        let loaded = self.disk.loaded.take();
        self.store(prune(C::TYPE, &self.disk, self.context.clone(), record).unwrap());
        self.disk.loaded = loaded;
        true
    }

    fn store(&mut self, saved: Saved) {
        if saved.record.as_ref().and_then(Stored::id) != self.record.as_ref().and_then(Stored::id) {
            self.disk.nodes.clear();
        }
        self.record = saved.record;
        self.journal.extend(saved.journal);
        self.written_records += 1 + saved.nodes.len();
        self.written_bytes += self.record.as_ref().map_or(0, |record| record.bytes.len());
        for (number, bytes) in saved.nodes {
            self.written_bytes += bytes.as_ref().map_or(0, Bytes::len);
            match bytes {
                Some(bytes) => self.disk.nodes.insert(number, bytes),
                None => self.disk.nodes.remove(&number),
            };
        }
    }

    /// Checks the header's count of bytes, and that `remove_one` leaves no node behind but an empty bucket.
    fn assert_no_leak(&mut self, remove_one: impl Fn(&mut C, &dyn Nodes)) {
        self.disk.loaded = None;
        while self.prune() {}
        if let Some(header) = self.record.as_ref().filter(|record| record.is_large) {
            let (buffer, _) = Buffer::open(self.context.clone(), &header.bytes).unwrap();
            assert_eq!(
                buffer.node_bytes() as usize,
                self.disk.nodes.values().map(Bytes::len).sum::<usize>()
            );
        }
        let mut handle = self.open().unwrap();
        while !handle.is_empty() {
            remove_one(&mut handle, &self.disk);
        }
        assert!(handle.bytes() <= 2, "{} bytes are left", handle.bytes());
    }
}

/// The element with this number. Some are empty or long, and the long ones differ only at their start or their end.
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

/// A collection to which `add` has added the numbers below `len`.
fn filled<C: Collection, T>(
    limits: Limits,
    len: u64,
    add: impl Fn(&mut C, &dyn Nodes, u64) -> Result<T, Abort>,
) -> Key<C> {
    let mut key = Key::new(limits);
    key.run(|handle, nodes| (0..len).try_for_each(|number| add(handle, nodes, number).map(drop)));
    key
}

fn add_field(hash: &mut Hash, nodes: &dyn Nodes, number: u64) -> Result<bool, Abort> {
    hash.insert(nodes, &element(number), &element(number / 2))
}

fn add_member(set: &mut Set, nodes: &dyn Nodes, number: u64) -> Result<bool, Abort> {
    set.insert(nodes, &element(number))
}

fn add_scored(set: &mut SortedSet, nodes: &dyn Nodes, number: u64) -> Result<Option<f64>, Abort> {
    set.insert(
        nodes,
        &element(number),
        Random::new(number).below(1 << 20) as f64,
    )
}

fn add_last(list: &mut List, nodes: &dyn Nodes, number: u64) -> Result<(), Abort> {
    list.push(nodes, End::Back, &element(number))
}
