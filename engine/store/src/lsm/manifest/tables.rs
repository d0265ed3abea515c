//! Encodes the tables and files of large values that a manifest names.

use std::ops::Bound;
use std::sync::Arc;

use super::{READING, Staged, need, number, small_number, sum, take_bytes};
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::lsm::levels::{Deadlines, Edit, LEVELS, Levels, TableMeta, ValuesFile, ValuesRef};
use crate::storage::Object;
use crate::{Error, Result};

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
    if number(input, "number of levels")? != LEVELS as u64 {
        let detail = format!("expected {LEVELS} levels");
        return Err(Error::corrupt(READING, detail));
    }
    for level in 0..LEVELS {
        for _ in 0..number(input, "number of tables")? {
            edit.add.push((level, Arc::new(take_table(input)?)));
        }
    }
    let applied = Levels::default().apply(&edit)?;
    match applied.dead_values.first() {
        None => Ok(applied.levels),
        Some(&id) => Err(Error::corrupt(READING, "unreferenced values file").on(Object::Table(id))),
    }
}

fn take_values_files(input: &mut Decoder<'_>) -> Result<Vec<ValuesFile>> {
    let mut files = Vec::new();
    for _ in 0..number(input, "number of values files")? {
        files.push(ValuesFile {
            id: number(input, "values file id")?,
            bytes: number(input, "values file length")?,
        });
    }
    Ok(files)
}

pub(super) fn put_staged(out: &mut Vec<u8>, all: &[Staged]) {
    put_varint(out, all.len() as u64);
    for staged in all {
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

pub(super) fn take_staged(input: &mut Decoder<'_>) -> Result<Staged> {
    let mut staged = Staged {
        range: small_number(input, "staged range")?,
        progress: take_bytes(input, "staged progress")?,
        values: take_values_files(input)?,
        tables: Vec::new(),
    };
    for _ in 0..number(input, "number of staged tables")? {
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
    let id = number(input, "table id")?;
    let bytes = number(input, "table length")?;
    let smallest = need(input.bytes(), "smallest key")?.into();
    let largest = match need(input.u8(), "kind of largest key")? {
        0 => Bound::Included(need(input.bytes(), "largest key")?.into()),
        1 => Bound::Excluded(need(input.bytes(), "end of keys")?.into()),
        2 => Bound::Unbounded,
        _ => return Err(Error::corrupt(READING, "invalid kind of largest key")),
    };
    let smallest_seq = number(input, "smallest sequence number")?;
    let largest_seq = sum(smallest_seq, input, "largest sequence number")?;
    let entries = number(input, "number of records")?;
    let deletes = number(input, "number of tombstones")?;
    let range_deletes = number(input, "number of range deletes")?;
    let deadlines = match number(input, "number of deadlines")? {
        0 => Deadlines::default(),
        count => {
            let min_ms = number(input, "earliest deadline")?;
            let max_ms = sum(min_ms, input, "latest deadline")?;
            Deadlines {
                count,
                min_ms,
                max_ms,
            }
        }
    };
    let mut values = Vec::new();
    for _ in 0..number(input, "number of values references")? {
        values.push(ValuesRef {
            id: number(input, "values reference")?,
            bytes: number(input, "values reference")?,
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
