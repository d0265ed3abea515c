//! Exposes keyspace internals to the fuzz targets.

use bytes::Bytes;

use super::keyspace::events;
use super::{
    Command, CommandMachine, MemoryKeyspace, Placeholder, Quota, Reply, split_deadline,
    split_garbage,
};
use trilith_store::db::{Content, Entry};
use trilith_store::ranges::{ApplyInput, Changes, Machine, WriteOp};

/// Returns the value of every record, in key order.
pub fn records(keyspace: &mut MemoryKeyspace) -> Vec<&mut Bytes> {
    let records = keyspace.records.values_mut();
    records.map(|(bytes, _)| bytes).collect()
}

/// The internal key of every record, in order.
pub fn keys(keyspace: &MemoryKeyspace) -> Vec<&Bytes> {
    keyspace.records.keys().collect()
}

/// Runs a command within a memory quota, as a node does.
pub fn run(
    keyspace: &mut MemoryKeyspace,
    command: &Command,
    now_ms: u64,
    quota_bytes: u64,
) -> Reply {
    let (reply, _) = keyspace.run_with_quota(command, now_ms, Quota::Memory(quota_bytes));
    reply
}

/// Appends the version and a valid checksum to the content of a DUMP payload.
pub fn with_dump_footer(content: &[u8], version: u16) -> Vec<u8> {
    crate::archive::rdb::with_footer(content.to_vec(), version)
}

/// Applies an entry to a range, and decodes the resulting events, placeholders and keys. Returns false if it is rejected.
pub fn apply_entry(
    keyspace: &mut MemoryKeyspace,
    range: u16,
    payload: Bytes,
    time_ms: u64,
) -> bool {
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
    let machine = CommandMachine::default();
    machine.data_size().begin(range);
    let applied = machine.apply(next, None, &*keyspace, &mut changes);
    for (position, _) in Placeholder::find_all(&changes.journal) {
        assert!(changes.journal.get(position).is_some());
    }
    events::decode(&changes.events).for_each(drop);
    for (key, op) in changes.writes() {
        split_deadline(key);
        if let WriteOp::Put(value, _) = op {
            split_garbage(key, value);
        }
    }
    applied.map(|_| keyspace.commit(&changes)).is_ok()
}
