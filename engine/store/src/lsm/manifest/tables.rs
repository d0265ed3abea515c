//! Encodes and decodes the manifest's lists of tables and values files.

use std::ops::Bound;
use std::sync::Arc;

use super::{StagedSnapshot, corrupt, require, take_bytes, take_delta, take_u32, take_u64};
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::lsm::levels::{
    DeadlineStats, Edit, LEVELS, Levels, TableMeta, ValuesFile, ValuesFileRef,
};
use crate::{Object, Result};

pub(super) fn put_levels(out: &mut Vec<u8>, levels: &Levels) {
    put_varint(out, levels.values().len() as u64);
    for (&id, file) in levels.values() {
        put_varint(out, id);
        put_varint(out, file.bytes);
    }
    put_varint(out, LEVELS as u64);
    for level in 0..LEVELS {
        put_varint(out, levels.tables(level).len() as u64);
        for table in levels.tables(level) {
            put_table(out, table);
        }
    }
}

pub(super) fn take_levels(input: &mut Decoder<'_>) -> Result<Levels> {
    let mut edit = Edit {
        values: take_values_files(input)?,
        ..Edit::default()
    };
    if take_u64(input, "number of levels")? != LEVELS as u64 {
        return Err(corrupt(&format!("expected {LEVELS} levels")));
    }
    for level in 0..LEVELS {
        for _ in 0..take_u64(input, "number of tables")? {
            edit.add.push((level, Arc::new(take_table(input)?)));
        }
    }
    let applied = Levels::default().apply(&edit)?;
    match applied.dead_values.first() {
        None => Ok(applied.levels),
        Some(&id) => Err(corrupt("unreferenced values file").on(Object::Table(id))),
    }
}

fn take_values_files(input: &mut Decoder<'_>) -> Result<Vec<ValuesFile>> {
    let mut files = Vec::new();
    for _ in 0..take_u64(input, "number of values files")? {
        files.push(ValuesFile {
            id: take_u64(input, "values file id")?,
            bytes: take_u64(input, "values file length")?,
        });
    }
    Ok(files)
}

pub(super) fn put_staged(out: &mut Vec<u8>, snapshots: &[StagedSnapshot]) {
    put_varint(out, snapshots.len() as u64);
    for staged in snapshots {
        put_varint(out, u64::from(staged.range));
        put_bytes(out, &staged.progress);
        put_varint(out, staged.values.len() as u64);
        for file in &staged.values {
            put_varint(out, file.id);
            put_varint(out, file.bytes);
        }
        put_varint(out, staged.tables.len() as u64);
        for table in &staged.tables {
            put_table(out, table);
        }
    }
}

pub(super) fn take_staged(input: &mut Decoder<'_>) -> Result<StagedSnapshot> {
    let mut staged = StagedSnapshot {
        range: take_u32(input, "staged range")?,
        progress: take_bytes(input, "staged progress")?,
        values: take_values_files(input)?,
        tables: Vec::new(),
    };
    for _ in 0..take_u64(input, "number of staged tables")? {
        let table = take_table(input)?;
        table.check()?;
        staged.tables.push(Arc::new(table));
    }
    Ok(staged)
}

fn put_table(out: &mut Vec<u8>, table: &TableMeta) {
    put_varint(out, table.id);
    put_varint(out, table.bytes);
    put_bytes(out, &table.smallest);
    match &table.largest {
        Bound::Included(key) => {
            out.push(0);
            put_bytes(out, key);
        }
        Bound::Excluded(key) => {
            out.push(1);
            put_bytes(out, key);
        }
        Bound::Unbounded => out.push(2),
    }
    put_varint(out, table.smallest_seq);
    put_varint(out, table.largest_seq.saturating_sub(table.smallest_seq));
    put_varint(out, table.entries);
    put_varint(out, table.deletes);
    put_varint(out, table.range_deletes);
    let deadlines = table.deadlines;
    put_varint(out, deadlines.count);
    if deadlines.count > 0 {
        put_varint(out, deadlines.min_ms);
        put_varint(out, deadlines.max_ms.saturating_sub(deadlines.min_ms));
    }
    put_varint(out, table.values.len() as u64);
    for used in &table.values {
        put_varint(out, used.id);
        put_varint(out, used.bytes);
    }
}

fn take_table(input: &mut Decoder<'_>) -> Result<TableMeta> {
    let id = take_u64(input, "table id")?;
    let bytes = take_u64(input, "table length")?;
    let smallest = require(input.bytes(), "smallest key")?.into();
    let largest = match require(input.u8(), "kind of largest key")? {
        0 => Bound::Included(require(input.bytes(), "largest key")?.into()),
        1 => Bound::Excluded(require(input.bytes(), "end of keys")?.into()),
        2 => Bound::Unbounded,
        _ => return Err(corrupt("invalid kind of largest key")),
    };
    let smallest_seq = take_u64(input, "smallest sequence number")?;
    let largest_seq = take_delta(smallest_seq, input, "largest sequence number")?;
    let entries = take_u64(input, "number of records")?;
    let deletes = take_u64(input, "number of tombstones")?;
    let range_deletes = take_u64(input, "number of range deletes")?;
    let deadlines = match take_u64(input, "number of deadlines")? {
        0 => DeadlineStats::default(),
        count => {
            let min_ms = take_u64(input, "earliest deadline")?;
            let max_ms = take_delta(min_ms, input, "latest deadline")?;
            DeadlineStats {
                count,
                min_ms,
                max_ms,
            }
        }
    };
    let mut values = Vec::new();
    for _ in 0..take_u64(input, "number of values references")? {
        values.push(ValuesFileRef {
            id: take_u64(input, "values reference")?,
            bytes: take_u64(input, "values reference")?,
        });
    }
    Ok(TableMeta {
        id,
        bytes,
        smallest,
        largest,
        smallest_seq,
        largest_seq,
        entries,
        deletes,
        range_deletes,
        deadlines,
        values,
    })
}
