//! Tests of the number of blocks that reads load, and of read futures that are dropped or sent between threads.

use super::*;

#[derive(Default)]
struct Events {
    filter: Vec<bool>,
    reads: Vec<BlockRead>,
}

impl Events {
    fn sources(&self, kind: BlockKind) -> Vec<BlockSource> {
        let reads = self.reads.iter().filter(|read| read.kind == kind);
        reads.map(|read| read.source).collect()
    }

    fn any_pinned(&self) -> bool {
        let mut reads = self.reads.iter();
        reads.any(|read| read.source == BlockSource::Pinned)
    }
}

impl Trace for Events {
    fn on_filter_check(&mut self, table: u64, may_contain: bool) {
        assert_eq!(table, ID);
        self.filter.push(may_contain);
    }

    fn on_block_read(&mut self, read: BlockRead) {
        self.reads.push(read);
    }
}

fn user_records(count: u64) -> Vec<OwnedRecord> {
    (0..count)
        .map(|i| put(format!("user:{i:08}"), i + 1, format!("value of {i}")))
        .collect()
}

#[test]
fn a_cold_get_reads_three_blocks_and_a_repeated_get_none() {
    let (bytes, _) = write(&user_records(20_000), &[], TableOptions::default());
    let reader = MemReader::asynchronous(&bytes);
    let table = open_with(reader.clone(), 1 << 20).unwrap();
    let (key, reads_at_open) = (b"user:00012345", reader.reads());
    let hash = hash_key(key);
    assert!(table.try_get(hash, key, u64::MAX, &mut ()).is_none());
    let mut events = Events::default();
    let found = block_on(table.get(hash, key, u64::MAX, &mut events));
    assert!(found.unwrap().is_some());
    assert_eq!(reader.reads(), reads_at_open + 3);
    let reads = events.reads.iter();
    let kinds: Vec<_> = reads.map(|read| (read.kind, read.source)).collect();
    let order = [BlockKind::Filter, BlockKind::Index, BlockKind::Data];
    assert_eq!(kinds, order.map(|kind| (kind, BlockSource::Storage)));
    assert_eq!(events.filter, [true]);

    let mut events = Events::default();
    let found = table.try_get(hash, key, u64::MAX, &mut events).unwrap();
    assert_eq!(found.unwrap().unwrap().value, "value of 12345");
    let sources: Vec<_> = events.reads.iter().map(|read| read.source).collect();
    let (pinned, cached) = (BlockSource::Pinned, BlockSource::Cache);
    assert_eq!(sources, [pinned, pinned, cached]);
    assert_eq!(reader.reads(), reads_at_open + 3);
}

fn get_all(table: &Table<MemReader>, count: u64, events: &mut Events) {
    for i in 0..count {
        let key = format!("user:{i:08}");
        let key = key.as_bytes();
        let found = block_on(table.get(hash_key(key), key, u64::MAX, events)).unwrap();
        assert_eq!(found.unwrap().value, format!("value of {i}"));
    }
}

#[test]
fn filter_and_index_blocks_are_read_once_and_pinned() {
    let (bytes, summary) = write(&user_records(20_000), &[], TableOptions::default());
    let table = open_with(MemReader::asynchronous(&bytes), 16 << 20).unwrap();
    let cache = Arc::clone(&table.inner().cache);
    let pinned_at_open = cache.stats().pinned_bytes;
    let mut events = Events::default();
    get_all(&table, 20_000, &mut events);
    let sources = events.sources(BlockKind::Filter);
    let from_storage = |source: &&BlockSource| **source == BlockSource::Storage;
    let blocks = table.inner().footer.filter.blocks as usize;
    assert_eq!(sources.iter().filter(from_storage).count(), blocks);
    assert!(!sources.contains(&BlockSource::Cache));
    let index_sources = events.sources(BlockKind::Index);
    assert!(!index_sources.contains(&BlockSource::Cache));
    assert_eq!(cache.stats().blocks, summary.properties.data_blocks);

    // The charged memory matches the actual usage, and is released with the table.
    let filter_bytes = (blocks * table.inner().footer.filter.block_bytes()) as u64;
    let pinned = cache.stats().pinned_bytes;
    let expected = pinned_at_open + filter_bytes..pinned_at_open + 3 * filter_bytes;
    assert!(
        expected.contains(&pinned),
        "{pinned} after {pinned_at_open}"
    );
    let mut cursor = table.cursor(Direction::Forward, CursorOptions::default());
    scan(&mut cursor, None).unwrap();
    assert_eq!(cache.stats().pinned_bytes, pinned);
    drop((table, cursor));
    assert_eq!(cache.stats().pinned_bytes, 0);
}

#[test]
fn a_tiny_cache_pins_nothing_but_reads_still_succeed() {
    let (bytes, _) = write(&user_records(5000), &[], TableOptions::default());
    for cache_bytes in [0, 1 << 10] {
        let table = open_with(MemReader::asynchronous(&bytes), cache_bytes).unwrap();
        let pinned_at_open = table.inner().cache.stats().pinned_bytes;
        let mut events = Events::default();
        get_all(&table, 5000, &mut events);
        let pinned = table.inner().cache.stats().pinned_bytes;
        assert_eq!(pinned, pinned_at_open, "with {cache_bytes}");
        assert!(!events.any_pinned());
    }
}

#[test]
fn a_block_is_pinned_once_capacity_becomes_available() {
    let (bytes, _) = write(&user_records(1000), &[], TableOptions::default());
    let table = open_with(MemReader::asynchronous(&bytes), 1 << 20).unwrap();
    let cache = &table.inner().cache;
    let mut reserved = 0;
    while cache.pin(64) {
        reserved += 64;
    }
    let mut events = Events::default();
    get_all(&table, 1000, &mut events);
    assert!(!events.any_pinned());
    cache.release(reserved);
    get_all(&table, 1, &mut events);
    events.reads.clear();
    get_all(&table, 1, &mut events);
    assert_eq!(events.sources(BlockKind::Filter), [BlockSource::Pinned]);
    assert_eq!(events.sources(BlockKind::Index), [BlockSource::Pinned]);
}

#[test]
fn the_filter_rules_out_most_absent_keys() {
    let (bytes, _) = write(&user_records(20_000), &[], TableOptions::default());
    let table = open(&bytes).unwrap();
    let mut events = Events::default();
    let absent = 20_000;
    for i in 0..absent {
        let key = format!("user:{i:08}x").into_bytes();
        let found = table.try_get(hash_key(&key), &key, u64::MAX, &mut events);
        assert_eq!(found.unwrap().unwrap(), None);
    }
    let passed = events.filter.iter().filter(|&&may_match| may_match).count();
    println!("false positives: {passed} of {absent}");
    assert!(passed * 1000 <= absent * 15, "{passed} of {absent}");
}

#[test]
fn a_long_scan_reads_ahead_and_can_bypass_the_cache() {
    let (bytes, summary) = write(&user_records(50_000), &[], TableOptions::default());
    let blocks = summary.properties.data_blocks as usize;
    for (options, limit) in [
        (CursorOptions::default(), blocks / 4),
        (CursorOptions::whole_table(), blocks / 10),
    ] {
        for direction in [Direction::Forward, Direction::Backward] {
            let reader = MemReader::asynchronous(&bytes);
            let table = open_with(reader.clone(), 64 << 20).unwrap();
            let reads_at_open = reader.reads();
            let (records, _) = scan(&mut table.cursor(direction, options), None).unwrap();
            assert_eq!(records.len(), 50_000);
            let reads = reader.reads() - reads_at_open;
            assert!(reads < limit, "{reads} reads for {blocks} blocks");
            let cached = table.inner().cache.stats().blocks as usize;
            assert_eq!(cached >= blocks, options.fill_cache, "{cached}");
            assert_eq!(cached == 0, !options.fill_cache, "{cached}");
        }
    }
}

#[test]
fn a_cancelled_refill_can_be_retried() {
    let (bytes, _) = write(&user_records(500), &[], small_blocks());
    let table = open_with(MemReader::asynchronous(&bytes), 0).unwrap();
    let mut cursor = table.cursor(Direction::Forward, CursorOptions::default());
    let position = cursor.seek(Some(b"user:00000321")).unwrap();
    assert_eq!(position, Position::Refill);
    for _ in 0..3 {
        let dropped = block_on(futures_lite::future::poll_once(cursor.refill()));
        assert!(dropped.is_none());
    }
    assert_eq!(block_on(cursor.refill()).unwrap(), Position::Record);
    assert_eq!(cursor.record().key, b"user:00000321");
}

#[test]
fn verify_detects_inconsistencies_despite_valid_checksums() {
    // Write a table whose filter disagrees with its data, although every checksum is valid.
    let file = MemWriter::default();
    let mut writer = TableWriter::new(file.clone(), ID, small_blocks());
    for record in user_records(50) {
        writer.add(record.record()).unwrap();
    }
    writer.clear_filter_for_tests();
    block_on(writer.finish()).unwrap();
    let errors = block_on(open(&file.bytes()).unwrap().verify());
    assert!(!errors.is_empty());
    let is_filter_error =
        |error: &crate::Error| error.to_string().contains("missing from the Bloom filter");
    assert!(errors.iter().any(is_filter_error), "{errors:?}");
}

/// Callers are generic over the storage, so the futures have to be `Send` for any reader.
#[cfg(not(target_family = "wasm"))]
#[test]
fn reads_can_be_sent_between_threads() {
    fn is_send<T: Send>(_: T) {}
    fn for_any_reader<R: crate::Reader>(reader: R, table: &Table<R>) {
        is_send(Table::open(reader, ID, Arc::new(BlockCache::new(0))));
        is_send(table.get(0, b"", 0, &mut ()));
        is_send(table.verify());
        let mut cursor = table.cursor(Direction::Forward, CursorOptions::default());
        is_send(cursor.refill());
    }
    let (bytes, _) = write(&user_records(10), &[], small_blocks());
    for_any_reader(MemReader::new(&bytes), &open(&bytes).unwrap());
    is_send(TableWriter::new(MemWriter::default(), ID, small_blocks()).finish());
}
