//! Tests SSTables against a sorted list, and with every kind of corruption.

use std::sync::Arc;

use futures_lite::future::block_on;
use proptest::prelude::*;

use super::testing::{MemReader, MemWriter};
use super::*;
use crate::lsm::cache::BlockCache;
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::trace::{BlockKind, BlockRead, BlockSource, Trace};
use crate::lsm::values::ValueRef;
use crate::lsm::vec_cursor::OwnedRecord;
use crate::record::{Kind, MAX_KEY_BYTES, MAX_SEQ, RangeDelete, Record, ValueType, hash_key};
use crate::{ErrorKind, Result};

mod reads;

const ID: u64 = 7;

fn put(key: impl AsRef<[u8]>, seq: u64, value: impl AsRef<[u8]>) -> OwnedRecord {
    Record::put(key.as_ref(), seq, value.as_ref()).into()
}

fn encode_reference(file: u64, offset: u64, stored_len: u64, len: u64) -> Vec<u8> {
    let reference = ValueRef {
        file,
        offset,
        stored_len,
        len,
    };
    let mut bytes = Vec::new();
    reference.encode(&mut bytes);
    bytes
}

fn small_blocks() -> TableOptions {
    TableOptions {
        block_bytes: 100,
        restart_interval: 3,
        ..TableOptions::default()
    }
}

fn write(
    records: &[OwnedRecord],
    range_deletes: &[RangeDelete],
    options: TableOptions,
) -> (Vec<u8>, TableSummary) {
    let file = MemWriter::default();
    let mut writer = TableWriter::new(file.clone(), ID, options);
    for record in records {
        writer.add(record.record()).unwrap();
    }
    for delete in range_deletes {
        writer.add_range_delete(delete).unwrap();
    }
    let summary = block_on(writer.finish()).unwrap();
    (file.bytes(), summary)
}

fn open_with(reader: MemReader, cache_bytes: u64) -> Result<Table<MemReader>> {
    let cache = Arc::new(BlockCache::new(cache_bytes));
    block_on(Table::open(reader, ID, cache))
}

fn open(bytes: &[u8]) -> Result<Table<MemReader>> {
    open_with(MemReader::new(bytes), 1 << 20)
}

fn get<R: crate::Reader>(table: &Table<R>, key: &[u8], seq: u64) -> Result<Option<TableRecord>> {
    block_on(table.get(hash_key(key), key, seq, &mut ()))
}

/// Scans from `from` to the end. Returns the records and the number of refills.
fn scan(
    cursor: &mut TableCursor<MemReader>,
    from: Option<&[u8]>,
) -> Result<(Vec<OwnedRecord>, usize)> {
    let (mut records, mut refills) = (Vec::new(), 0);
    let mut position = cursor.seek(from)?;
    loop {
        position = match position {
            Position::Record => {
                assert_eq!(cursor.value(), cursor.record().value);
                records.push(cursor.record().into());
                cursor.step()?
            }
            Position::Refill => {
                refills += 1;
                block_on(cursor.refill())?
            }
            Position::End => return Ok((records, refills)),
        };
    }
}

fn any_record() -> impl Strategy<Value = OwnedRecord> {
    let key = prop_oneof![
        prop::collection::vec(0u8..3, 0..5),
        prop::collection::vec(any::<u8>(), 0..40),
    ];
    let value = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..30),
        prop::collection::vec(0u8..2, 0..400),
    ];
    let deadline_ms = prop_oneof![Just(0u64), 1u64..1 << 45];
    let parts = (
        key,
        0u64..1 << 50,
        0u64..3,
        deadline_ms,
        value,
        any::<u64>(),
    );
    parts.prop_map(|(key, seq, kind, deadline_ms, value, bits)| {
        let value_type = ValueType::new((bits % 16) as u8).unwrap();
        let reference = encode_reference(bits % 3, bits % 1000, 30, 20);
        let (kind, value) = match kind {
            0 => (Kind::Put(value_type), value),
            1 => (Kind::Delete, Vec::new()),
            _ => (Kind::PutSeparated(value_type), reference),
        };
        OwnedRecord {
            kind,
            deadline_ms,
            ..put(key, seq >> (bits % 50), value)
        }
    })
}

fn sorted(mut records: Vec<OwnedRecord>) -> Vec<OwnedRecord> {
    records.sort_by(|a, b| a.record().sort_key().cmp(&b.record().sort_key()));
    records.dedup_by(|a, b| a.record().sort_key() == b.record().sort_key());
    records
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_table_agrees_with_a_sorted_list(
        records in prop::collection::vec(any_record(), 0..120),
        probes in prop::collection::vec((prop::collection::vec(0u8..4, 0..5), any::<u64>()), 0..20),
        compressed: bool,
        is_async: bool,
        cache_bytes in prop_oneof![Just(0u64), Just(1 << 20)],
        fill_cache: bool,
        read_ahead_bytes in prop_oneof![Just(0u32), Just(1 << 18)],
        block_bytes in 50usize..600,
        halve_blocks: bool,
        filter_bits_per_key in prop_oneof![Just(0u32), Just(10), 1u32..20],
    ) {
        let records = sorted(records);
        let options = TableOptions {
            block_bytes,
            small_blocks: halve_blocks,
            filter_bits_per_key,
            compression: if compressed { Compression::Lz4 } else { Compression::None },
            ..small_blocks()
        };
        let (bytes, summary) = write(&records, &[], options);
        prop_assert_eq!(summary.file_bytes, bytes.len() as u64);
        let reader = if is_async { MemReader::asynchronous(&bytes) } else { MemReader::new(&bytes) };
        let table = open_with(reader, cache_bytes).unwrap();
        prop_assert_eq!(table.properties(), &summary.properties);
        prop_assert_eq!(block_on(table.verify()).len(), 0);

        let present = records.iter().map(|record| (record.key.clone(), record.seq));
        let probes: Vec<_> = present.chain(probes).collect();
        for (key, seq) in &probes {
            for max_seq in [*seq, seq.saturating_sub(1), u64::MAX] {
                let expected = records.iter().find(|record| record.key == *key && record.seq <= max_seq);
                let found = get(&table, key, max_seq).unwrap();
                let found = found.map(|found| OwnedRecord {
                    key: key.clone(),
                    seq: found.seq,
                    kind: found.kind,
                    deadline_ms: found.deadline_ms,
                    value: found.value.to_vec(),
                });
                prop_assert_eq!(found.as_ref(), expected);
            }
        }

        let options = CursorOptions { fill_cache, read_ahead_bytes };
        let mut forward = table.cursor(Direction::Forward, options);
        let mut backward = table.cursor(Direction::Backward, options);
        prop_assert_eq!(&scan(&mut forward, None).unwrap().0, &records);
        let mut reversed = scan(&mut backward, None).unwrap().0;
        reversed.reverse();
        prop_assert_eq!(&reversed, &records);
        for (key, _) in probes.iter().rev().take(30) {
            let split = records.partition_point(|record| record.key < *key);
            prop_assert_eq!(&scan(&mut forward, Some(key)).unwrap().0[..], &records[split..]);
            let mut before = scan(&mut backward, Some(key)).unwrap().0;
            before.reverse();
            prop_assert_eq!(&before[..], &records[..split]);
        }
    }

    #[test]
    fn any_bytes_are_decoded_without_a_panic(
        mut bytes in prop::collection::vec(any::<u8>(), 0..300),
        restarts in 0u32..4,
        key in prop::collection::vec(any::<u8>(), 0..3),
    ) {
        fuzz::small_decoders(&bytes);
        let _ = block_on(fuzz::table(MemReader::new(&bytes), ID, &key));
        for restart in 0..restarts {
            bytes.extend_from_slice(&(restart * 7).to_le_bytes());
        }
        bytes.extend_from_slice(&restarts.to_le_bytes());
        fuzz::block(&bytes, &key);
    }

    /// Corruption with a valid checksum, as an attacker could forge it.
    #[test]
    fn forged_tables_with_valid_checksums_are_read_without_a_panic(
        block in any::<prop::sample::Index>(),
        mutations in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        key in prop_oneof![Just(b"key05".to_vec()), prop::collection::vec(any::<u8>(), 0..4)],
    ) {
        let (records, range_deletes) = sample();
        let options = TableOptions { compression: Compression::None, ..small_blocks() };
        let (mut bytes, _) = write(&records, &range_deletes, options);
        let handles = stored_blocks(&bytes);
        let handle = handles[block.index(handles.len())];
        let (start, end) = (handle.offset as usize, handle.end() as usize);
        let body = start..end - frame::TRAILER_BYTES;
        for (index, byte) in mutations {
            let index = index.index(body.len());
            bytes[start + index] = byte;
        }
        let crc = frame::checksum(&bytes[body], 0, ID, handle.offset);
        bytes[end - 4..end].copy_from_slice(&crc.to_le_bytes());
        let _ = block_on(fuzz::table(MemReader::new(&bytes), ID, &key));
    }

    /// Nearly valid blocks exercise more of the decoders than random bytes do.
    #[test]
    fn corrupt_blocks_are_decoded_without_a_panic(
        mutations in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        key in prop::collection::vec(0u8..3, 0..4),
    ) {
        let mut builder = block::BlockBuilder::new(3);
        for i in 0..20u8 {
            let record = put([i / 9, i / 3 % 3, i % 3], 9, [i; 3]);
            let common = block::common_prefix(builder.last_key(), &record.key);
            builder.push(&record.record(), common);
        }
        let mut bytes = builder.finish().clone();
        for (index, byte) in mutations {
            let index = index.index(bytes.len());
            bytes[index] = byte;
        }
        fuzz::block(&bytes, &key);
    }
}

/// Returns the handles of a table's stored blocks other than the filter, data blocks first.
fn stored_blocks(bytes: &[u8]) -> Vec<index::BlockHandle> {
    let table = open(bytes).unwrap();
    let table = table.inner();
    let mut handles = Vec::new();
    let index = handles_in(table.top_index.clone());
    for handle in &index {
        let stored = bytes[handle.offset as usize..handle.end() as usize].to_vec();
        let block = frame::unframe(&stored.into(), ID, handle.offset).unwrap();
        handles.extend(handles_in(block::Block::new(block).unwrap()));
    }
    handles.extend(index);
    let footer = &table.footer;
    handles.extend([footer.top_index, footer.range_deletes, footer.properties]);
    handles
}

fn handles_in(block: block::Block) -> Vec<index::BlockHandle> {
    let mut cursor = block_cursor::BlockCursor::new(Direction::Forward);
    cursor.reset(block);
    let mut found = cursor.first().unwrap();
    let mut handles = Vec::new();
    while found {
        let value = cursor.record().unwrap().value;
        handles.push(index::BlockHandle::decode(value, &(0..u64::MAX)).unwrap());
        found = cursor.advance().unwrap();
    }
    handles
}

fn sample() -> (Vec<OwnedRecord>, Vec<RangeDelete>) {
    let mut records = Vec::new();
    for i in 0..12u64 {
        for seq in (0..1 + i % 3).rev() {
            let mut record = put(format!("key{i:02}"), 10 * seq + i, vec![i as u8; 20]);
            record.deadline_ms = i % 2 * 1000;
            records.push(record);
        }
    }
    (records, vec![RangeDelete::from_strs("x", Some("y"), 50)])
}

#[test]
fn every_flipped_bit_is_reported_and_never_served() {
    let (records, range_deletes) = sample();
    let (bytes, summary) = write(&records, &range_deletes, small_blocks());
    for bit in 0..bytes.len() * 8 {
        let mut bytes = bytes.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let table = match open(&bytes) {
            Ok(table) => table,
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::Corrupt, "bit {bit}: {error}");
                assert_eq!(error.object(), Some(&crate::Object::Table(ID)));
                continue;
            }
        };
        assert_eq!(table.properties(), &summary.properties);
        assert_eq!(table.range_deletes(), &range_deletes);
        assert!(!block_on(table.verify()).is_empty(), "bit {bit}");
        for record in &records {
            match get(&table, &record.key, record.seq) {
                Ok(found) => assert_eq!(found.unwrap().value, record.value, "bit {bit}"),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Corrupt),
            }
        }
        for direction in [Direction::Forward, Direction::Backward] {
            let mut cursor = table.cursor(direction, CursorOptions::whole_table());
            if let Ok((mut scanned, _)) = scan(&mut cursor, None) {
                if direction == Direction::Backward {
                    scanned.reverse();
                }
                assert_eq!(scanned, records, "bit {bit}");
            }
        }
    }
}

#[test]
fn a_truncated_table_fails_to_open() {
    let (records, range_deletes) = sample();
    let (bytes, _) = write(&records, &range_deletes, small_blocks());
    for len in 0..bytes.len() {
        let error = open(&bytes[..len]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt, "{len} bytes");
    }
}

#[test]
fn a_file_with_the_wrong_table_id_is_rejected() {
    let (bytes, _) = write(&sample().0, &[], small_blocks());
    let cache = Arc::new(BlockCache::new(1 << 20));
    let error = block_on(Table::open(MemReader::new(&bytes), ID + 1, cache)).unwrap_err();
    assert!(error.to_string().contains("footer of table 7"), "{error}");
}

#[test]
fn properties_describe_the_tables_contents() {
    let (mut records, range_deletes) = sample();
    records.push(OwnedRecord {
        kind: Kind::PutSeparated(Default::default()),
        ..put("z", 90, encode_reference(3, 24, 109, 100))
    });
    records.push(OwnedRecord::new(b"zz", 91, Kind::Delete));
    let options = TableOptions {
        created_ms: 5,
        creator: "flush".into(),
        ..small_blocks()
    };
    let (bytes, summary) = write(&records, &range_deletes, options);
    let properties = open(&bytes).unwrap().properties().clone();
    assert_eq!(properties, summary.properties);
    assert_eq!(properties.entries, records.len() as u64);
    assert_eq!((properties.deletes, properties.separated_values), (1, 1));
    let totals = ValueRefTotals {
        file: 3,
        bytes: 109,
        count: 1,
    };
    assert_eq!(properties.values_files, [totals]);
    assert_eq!((properties.smallest_seq, properties.largest_seq), (0, 91));
    assert_eq!(&*properties.smallest_key, b"key00");
    assert_eq!(&*properties.largest_key, b"zz");
    assert_eq!(properties.smallest_deadline_ms, 1000);
    assert_eq!(properties.largest_deadline_ms, 1000);
    assert_eq!((properties.created_ms, &*properties.creator), (5, "flush"));
    let span = summary.range_delete_span.unwrap();
    assert_eq!(&*span.start, b"x");
    assert_eq!(span.end.as_deref(), Some(&b"y"[..]));
}

#[test]
fn a_table_with_only_range_deletes_has_no_records() {
    let (_, range_deletes) = sample();
    let (bytes, summary) = write(&[], &range_deletes, TableOptions::default());
    let table = open(&bytes).unwrap();
    assert_eq!(table.range_deletes(), range_deletes);
    let properties = summary.properties;
    assert_eq!(properties.entries, 0);
    assert_eq!((properties.smallest_seq, properties.largest_seq), (50, 50));
    assert_eq!(get(&table, b"x", u64::MAX).unwrap(), None);
    let mut cursor = table.cursor(Direction::Forward, CursorOptions::default());
    assert_eq!(cursor.seek(None).unwrap(), Position::End);
    assert!(block_on(table.verify()).is_empty());
}

#[test]
fn out_of_order_records_are_rejected() {
    let mut writer = TableWriter::new(MemWriter::default(), ID, TableOptions::default());
    writer.add(put("b", 5, "").record()).unwrap();
    for (key, seq) in [("a", 9), ("b", 5), ("b", 6), ("", 1)] {
        let error = writer.add(put(key, seq, "").record()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
    }
    writer.add(put("b", 4, "").record()).unwrap();
    writer.add(put("ba", 9, "").record()).unwrap();
}

#[test]
fn records_that_exceed_the_limits_are_rejected() {
    let mut writer = TableWriter::new(MemWriter::default(), ID, TableOptions::default());
    let huge = vec![0; MAX_INLINE_VALUE_BYTES + 1];
    let invalid = [
        put(vec![0; MAX_KEY_BYTES + 1], 1, ""),
        put("a", MAX_SEQ + 1, ""),
        put("a", 1, huge),
        OwnedRecord {
            kind: Kind::PutSeparated(Default::default()),
            ..put("a", 1, "no reference")
        },
    ];
    for record in invalid {
        let error = writer.add(record.record()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
    }
    let empty = RangeDelete::from_strs("a", Some("a"), 1);
    assert!(writer.add_range_delete(&empty).is_err());
    let longest = put(vec![1; MAX_KEY_BYTES], MAX_SEQ, "v");
    writer.add(longest.record()).unwrap();
}
