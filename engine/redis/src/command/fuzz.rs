//! What the fuzz targets need of a keyspace's internals.

use bytes::Bytes;

use super::{
    Command, Commands, Placeholder, Quota, Reply, Volatile, events, split_deadline, split_garbage,
};
use trilith_store::db::{Content, Entry};
use trilith_store::ranges::{ApplyInput, Changes, Machine, WriteOp};

/// The bytes of every record, in the order of their keys.
pub fn records(keyspace: &mut Volatile) -> Vec<&mut Bytes> {
    let records = keyspace.records.values_mut();
    records.map(|(bytes, _)| bytes).collect()
}

/// The internal key of every record, in order.
pub fn keys(keyspace: &Volatile) -> Vec<&Bytes> {
    keyspace.records.keys().collect()
}

/// Runs a command within a memory quota, as a node does.
pub fn run(keyspace: &mut Volatile, command: &Command, now_ms: u64, quota_bytes: u64) -> Reply {
    keyspace
        .run_within(command, now_ms, Quota::Memory(quota_bytes))
        .0
}

/// The content of a DUMP payload, with a version and the checksum that it should have.
pub fn sealed(content: &[u8], version: u16) -> Vec<u8> {
    crate::archive::rdb::sealed(content.to_vec(), version)
}

/// Applies an entry of a range, and decodes the events, placeholders and keys that it leaves. False if it is rejected.
pub fn apply_entry(keyspace: &mut Volatile, range: u16, payload: Bytes, time_ms: u64) -> bool {
    let entry = Entry {
        term: 1,
        index: 1,
        time_ms,
        seed: 1,
        content: Content::Command(payload),
    };
    let next = ApplyInput {
        entry: &entry,
        range: range.into(),
        is_archived: true,
    };
    let mut changes = Changes::default();
    let commands = Commands::default();
    commands.data_size().begin(range);
    let applied = commands.apply(next, None, &*keyspace, &mut changes);
    for (position, _) in Placeholder::all_in(&changes.journal) {
        assert!(changes.journal.get(position).is_some());
    }
    events::decode(&changes.events).for_each(drop);
    for (key, action) in changes.writes() {
        split_deadline(key);
        if let WriteOp::Put(value, _) = action {
            split_garbage(key, value);
        }
    }
    applied.map(|_| keyspace.commit(&changes)).is_ok()
}
