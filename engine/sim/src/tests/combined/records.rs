//! Checks that the records of a range are consistent with each other, which no client can observe.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::findings::Findings;
use crate::output::Node;
use trilith_cluster::ring::RangeId;
use trilith_redis::collection::{ChunkKey, Namespace, StoredValue, Type, first_field_deadline};
use trilith_redis::command::{
    BUILD_PROGRESS_CHUNK, InternalKeyKind, KEYS_PREFIX_BYTES, RangeMeta, deadline_index_bounds,
    field_deadline_index_bounds, garbage_marker_bounds, internal_key_kind, pruning_marker_bounds,
    range_meta_key, split_deadline, split_garbage,
};
use trilith_store::Range;

type KeyBounds = ([u8; KEYS_PREFIX_BYTES], [u8; KEYS_PREFIX_BYTES]);

struct Key {
    namespace: Namespace,
    name: Bytes,
    key_type: Type,
    record: StoredValue,
    deadline_ms: u64,
}

impl Key {
    fn field_deadline_ms(&self) -> u64 {
        match self.key_type {
            Type::Hash => first_field_deadline(&self.record.bytes, self.record.is_large),
            _ => 0,
        }
    }
}

/// The records of one range on one node, at one moment.
#[derive(Default)]
pub(super) struct Records {
    range: u16,
    keys: Vec<Key>,
    /// The size of each chunk.
    chunks: Vec<(ChunkKey, u64)>,
    /// The range's counters, the deadline indexes and the garbage markers.
    others: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Records {
    pub(super) async fn read(node: &Node, range: RangeId) -> trilith_store::Result<Self> {
        let range = range as u16;
        let mut all = Self {
            range,
            ..Self::default()
        };
        let store = node.store().ranges();
        let mut scan = store.pin().scan(Range::prefix(&range.to_be_bytes()))?;
        while let Some((key, value)) = scan.next().await? {
            let (key, value) = (key.to_vec(), value.to_vec());
            if internal_key_kind(&key) == Some(InternalKeyKind::Key) {
                let (key_type, is_large) = Type::decode(scan.value_type())?;
                let (database, bytes) = (key[KEYS_PREFIX_BYTES - 1] / 2, value.into());
                all.keys.push(Key {
                    namespace: Namespace { range, database },
                    name: Bytes::copy_from_slice(&key[KEYS_PREFIX_BYTES..]),
                    key_type,
                    record: StoredValue { bytes, is_large },
                    deadline_ms: scan.deadline_ms(),
                });
            } else if let Some(chunk) = ChunkKey::parse(&key) {
                all.chunks.push((chunk, value.len() as u64));
            } else {
                all.others.insert(key, value);
            }
        }
        Ok(all)
    }

    pub(super) fn keys(&self) -> Vec<(u8, Bytes)> {
        let keys = self.keys.iter();
        keys.map(|key| (key.namespace.database, key.name.clone()))
            .collect()
    }

    fn within(&self, (start, end): KeyBounds) -> impl Iterator<Item = (&Vec<u8>, &Vec<u8>)> {
        self.others.range(start.to_vec()..end.to_vec())
    }

    fn garbage_markers(&self) -> u64 {
        let garbage = self.within(garbage_marker_bounds(self.range));
        let pruning = self.within(pruning_marker_bounds(self.range));
        garbage.chain(pruning).count() as u64
    }

    /// Counts the features that have left a trace in the records.
    pub(super) fn count_features(&self, findings: &mut Findings) {
        for key in self.keys.iter().filter(|key| key.record.is_large) {
            findings.count(&format!("large {}", key.key_type.name()), 1);
        }
        let chunks = self.chunks.iter();
        let progress_chunks = chunks.filter(|(key, _)| key.chunk == BUILD_PROGRESS_CHUNK);
        findings.count("incremental build", progress_chunks.count() as u64);
        let pruning = self.within(pruning_marker_bounds(self.range));
        findings.count("incremental removal", pruning.count() as u64);
    }

    /// Checks the invariants that must hold after every applied log entry.
    pub(super) fn check(&self) -> Result<(), String> {
        let range_meta = self.others.get(&range_meta_key(self.range)[..]);
        let range_meta = RangeMeta::decode(range_meta.map(Vec::as_slice)).unwrap();
        let markers = self.garbage_markers();
        if range_meta.garbage_count != markers {
            return Err(format!("{markers} garbage markers, but {range_meta:?}"));
        }
        self.check_chunks()?;
        self.keys.iter().try_for_each(|key| {
            self.check_index(key, deadline_index_bounds(key.namespace), key.deadline_ms)?;
            let field_index = field_deadline_index_bounds(key.namespace);
            self.check_index(key, field_index, key.field_deadline_ms())
        })
    }

    /// Checks that each chunk is either counted in the header of exactly one key, or marked for sweeping.
    fn check_chunks(&self) -> Result<(), String> {
        let garbage: BTreeMap<_, _> = (self.within(garbage_marker_bounds(self.range)))
            .map(|(key, value)| split_garbage(key, value).unwrap())
            .map(|next| ((next.namespace, next.collection), next.chunk))
            .collect();
        let mut sizes = BTreeMap::new();
        for (key, bytes) in &self.chunks {
            let value = (key.namespace, key.collection);
            if garbage.get(&value).is_none_or(|&next| key.chunk < next) {
                *sizes.entry(value).or_insert(0) += bytes;
            }
        }
        for key in &self.keys {
            let (namespace, name, record) = (key.namespace, &key.name, &key.record);
            let found = record.id().and_then(|id| sizes.remove(&(namespace, id)));
            let found = found.unwrap_or(0);
            let counted = record.total_bytes() - record.bytes.len() as u64;
            if found != counted {
                return Err(format!(
                    "{name:?} in {namespace:?} has {found} bytes of chunks, but counts {counted}"
                ));
            }
        }
        match sizes.first_key_value() {
            Some((value, bytes)) => Err(format!("{bytes} bytes of chunks have leaked: {value:?}")),
            None => Ok(()),
        }
    }

    /// Checks that the expiry index lists the key at or before its deadline. Otherwise active expiry would miss it.
    fn check_index(&self, key: &Key, index: KeyBounds, deadline_ms: u64) -> Result<(), String> {
        let name = &key.name;
        let mut entries = self
            .within(index)
            .filter_map(|(entry, _)| split_deadline(entry));
        match deadline_ms == 0
            || entries.any(|(at_ms, listed)| listed == key.name && at_ms <= deadline_ms)
        {
            true => Ok(()),
            false => Err(format!("index {index:?} lacks {name:?} at {deadline_ms}")),
        }
    }

    /// Checks that no garbage remains, and nothing that has expired by `now_ms`.
    pub(super) fn check_swept(&self, now_ms: u64) -> Result<(), String> {
        let is_due = |deadline_ms| (1..=now_ms).contains(&deadline_ms);
        let is_overdue = |key: &&Key| is_due(key.deadline_ms) || is_due(key.field_deadline_ms());
        match (self.garbage_markers(), self.keys.iter().find(is_overdue)) {
            (0, None) => Ok(()),
            (0, Some(key)) => Err(format!("{:?} or a field of it has expired", key.name)),
            (markers, _) => Err(format!("{markers} garbage markers are left")),
        }
    }
}
