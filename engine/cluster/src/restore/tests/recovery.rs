//! Tests of recovery from intact and corrupt archives.

use futures_lite::future::block_on;

use crate::restore::testing::{MapSink, Pairs, write_file};
use crate::restore::{Options, Recovery};
use trilith_redis::archive::aof::{File, Kind, Manifest, Positions, checksum, encode, names};
use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts};
use trilith_redis::archive::{POSITIONS_FIELD, RDB_FILE};
use trilith_store::storage::{MemoryStorage, Object};
use trilith_store::{Error, ErrorKind};

const NOW_MS: u64 = 1_700_000_000_000;
const START_TIME_S: u64 = 1_699_990_000;
/// Each batch has two entries, in different ranges.
const BATCHES: u64 = 24;
const FILES: [&str; 4] = [
    "appendonly.aof.1.incr.aof",
    "appendonly.aof.2.incr.aof",
    "appendonly.aof.3.incr.aof",
    "appendonly.aof.4.incr.aof",
];

/// A node's history: its AOFs and every state that it has had.
struct History {
    /// The state after each batch.
    states: Vec<Pairs>,
    /// Each incremental file, with the end offsets of its batches.
    files: Vec<(Vec<u8>, Vec<usize>)>,
}

fn timestamp_of(batch: u64) -> u64 {
    START_TIME_S + 3 * batch
}

/// Returns the log positions after `batches` batches.
fn positions_after(batches: u64) -> Vec<(u32, u64)> {
    vec![(3, batches), (200, batches)]
}

impl History {
    fn new() -> Self {
        let mut history = Self {
            states: vec![Pairs::new()],
            files: Vec::new(),
        };
        let mut keys = Pairs::new();
        for batch in 1..=BATCHES {
            if batch % (BATCHES / FILES.len() as u64) == 1 {
                let mut file = Vec::new();
                Positions::from_iter(positions_after(batch - 1)).encode_all(&mut file);
                checksum::append(&mut file, &[]);
                history.files.push((file, Vec::new()));
            }
            let mut out = Vec::new();
            encode::timestamp(&mut out, timestamp_of(batch));
            let (key, value) = (format!("k{}", batch % 7), format!("value {batch}"));
            // Later than `NOW_MS`, so that no key has expired.
            let deadline_ms = if batch % 3 == 0 { NOW_MS + batch } else { 0 };
            encode::set(&mut out, key.as_bytes(), value.as_bytes(), deadline_ms);
            keys.insert(key.into(), (value.into(), deadline_ms));
            if batch == 11 {
                encode::flush_all(&mut out);
                keys.clear();
            } else {
                let deleted = format!("k{}", (batch + 3) % 7);
                encode::del(&mut out, deleted.as_bytes());
                keys.remove(deleted.as_bytes());
            }
            Positions::encode(&mut out, positions_after(batch));
            let (file, ends) = history.files.last_mut().unwrap();
            let mut trailer = Vec::new();
            checksum::append(&mut trailer, &out);
            file.append(&mut out);
            file.append(&mut trailer);
            ends.push(file.len());
            history.states.push(keys.clone());
        }
        history
    }

    /// Encodes an RDB snapshot of the state after `batches` batches.
    fn snapshot(&self, batches: u64) -> Vec<u8> {
        self.snapshot_with(batches, timestamp_of(batches), positions_after(batches))
    }

    fn snapshot_with(&self, batches: u64, time_s: u64, positions: Vec<(u32, u64)>) -> Vec<u8> {
        let state = &self.states[batches as usize];
        let format = |(range, index): &(u32, u64)| format!("{range}={index}");
        let positions = Vec::from_iter(positions.iter().map(format)).join(",");
        let time = time_s.to_string();
        let aux: [(&str, &[u8]); 2] = [
            ("ctime", time.as_bytes()),
            (POSITIONS_FIELD, positions.as_bytes()),
        ];
        let mut encoder = Encoder::new(EncodeOptions::default()).unwrap();
        let mut out = Vec::new();
        encoder.header(&mut out, &aux, KeyCounts::default());
        for (key, (value, deadline_ms)) in state {
            encoder.entry(&mut out, key, value, *deadline_ms);
        }
        encoder.end(&mut out);
        out
    }

    /// Builds an archive that was rewritten before the third file. It retains the earlier base and files, and has an RDB
    /// snapshot of the state after `dump_batches` batches.
    fn archive(&self, dump_batches: u64) -> Archive {
        let base_file = |seq: u64, batches: u64, kind: Kind, incr: u64| File {
            time: Some(timestamp_of(batches)),
            first_incremental: Some(incr),
            ..File::new(names::base(seq), seq, kind)
        };
        let mut manifest = Manifest {
            base: Some(base_file(2, 12, Kind::Base, 3)),
            history: vec![base_file(1, 0, Kind::History, 1)],
            incrementals: Vec::new(),
        };
        let mut files = vec![
            (base(1), self.snapshot(0)),
            (base(2), self.snapshot(12)),
            (dump(), self.snapshot(dump_batches)),
        ];
        for (index, (file, _)) in self.files.iter().enumerate() {
            let seq = index as u64 + 1;
            let (list, kind) = match seq {
                1 | 2 => (&mut manifest.history, Kind::History),
                _ => (&mut manifest.incrementals, Kind::Incremental),
            };
            list.push(File::new(FILES[index], seq, kind));
            files.push((names::in_directory(FILES[index]), file.clone()));
        }
        files.push((names::manifest(), manifest.encode()));
        Archive(files)
    }

    /// Returns the number of batches after which the node's state was `found`.
    fn batch_count_of(&self, found: &Pairs) -> Option<u64> {
        let index = self.states.iter().rposition(|state| state == found)?;
        Some(index as u64)
    }
}

/// An archive's files, by name.
#[derive(Clone)]
struct Archive(Vec<(Object, Vec<u8>)>);

struct RecoveredState {
    pairs: Pairs,
    until: Option<u64>,
    is_complete: bool,
    files: Vec<String>,
    skipped: String,
}

impl Archive {
    fn file(&mut self, object: &Object) -> &mut Vec<u8> {
        let mut files = self.0.iter_mut();
        &mut files.find(|(name, _)| name == object).unwrap().1
    }

    fn incremental_file(&mut self, seq: usize) -> &mut Vec<u8> {
        self.file(&names::in_directory(FILES[seq - 1]))
    }

    fn corrupt(&mut self, object: &Object) {
        let file = self.file(object);
        let middle = file.len() / 2;
        file[middle] ^= 4;
    }

    fn without(mut self, object: &Object) -> Self {
        self.0.retain(|(name, _)| name != object);
        self
    }

    fn recover(&self) -> Result<Option<RecoveredState>, Error> {
        let storage = MemoryStorage::new();
        for (object, bytes) in &self.0 {
            write_file(&storage, object.clone(), bytes);
        }
        block_on(async {
            let Some(recovery) = Recovery::inspect(storage, |_| {}).await? else {
                return Ok(None);
            };
            let mut sink = MapSink::at(NOW_MS);
            let options = Options {
                now_ms: NOW_MS,
                ..Options::default()
            };
            let report = recovery.load(options, &mut sink, |_| {}).await?;
            assert_eq!(report.files.len(), recovery.files().count());
            let skipped = recovery.skipped().iter();
            let skipped: Vec<String> = skipped
                .map(|file| format!("{}: {}", file.object, file.reason))
                .collect();
            Ok(Some(RecoveredState {
                pairs: sink.pairs(),
                until: recovery.until(),
                is_complete: recovery.is_complete(),
                files: recovery.files().map(ToString::to_string).collect(),
                skipped: skipped.join("; "),
            }))
        })
    }

    fn recovered(&self) -> RecoveredState {
        self.recover().unwrap().unwrap()
    }
}

fn dump() -> Object {
    Object::Archive(RDB_FILE.into())
}

fn base(seq: u64) -> Object {
    names::in_directory(&names::base(seq))
}

#[track_caller]
fn assert_recovered_to(history: &History, found: &RecoveredState, batches: u64) {
    let recovered = history.batch_count_of(&found.pairs);
    assert_eq!(recovered, Some(batches), "{}", found.skipped);
    assert_eq!(found.until, Some(timestamp_of(batches)));
}

#[test]
fn an_intact_archive_loads_the_newest_base_and_later_commands() {
    let history = History::new();
    let found = history.archive(20).recovered();
    assert_recovered_to(&history, &found, BATCHES);
    assert!(found.is_complete && found.skipped.is_empty());
    let files = [&names::base(2), FILES[2], FILES[3]];
    let files = files.map(|name| names::in_directory(name).to_string());
    assert_eq!(found.files, files);
}

#[test]
fn an_old_base_is_not_preferred_after_a_backward_clock_step() {
    let history = History::new();
    let mut archive = history.archive(20).without(&names::in_directory(FILES[1]));
    *archive.file(&base(1)) = history.snapshot_with(0, START_TIME_S + 3600, positions_after(0));
    assert_recovered_to(&history, &archive.recovered(), BATCHES);
}

#[test]
fn an_old_snapshot_with_an_equal_timestamp_and_a_moved_range_is_not_preferred() {
    let history = History::new();
    let mut archive = history.archive(8);
    let positions = [positions_after(8), vec![(201, 5)]].concat();
    *archive.file(&dump()) = history.snapshot_with(8, timestamp_of(BATCHES), positions);
    assert_recovered_to(&history, &archive.recovered(), BATCHES);
}

#[test]
fn an_empty_archive_recovers_nothing() {
    assert!(Archive(Vec::new()).recover().unwrap().is_none());
}

#[test]
fn a_corrupt_base_falls_back_to_an_older_base() {
    let history = History::new();
    let mut archive = history.archive(20);
    archive.corrupt(&base(2));
    let found = archive.recovered();
    assert_recovered_to(&history, &found, BATCHES);
    assert!(found.is_complete);
    assert_eq!(found.files.len(), 5);
    assert!(found.skipped.contains(&names::base(2)), "{}", found.skipped);
}

#[test]
fn unusable_bases_fall_back_to_the_snapshot_and_later_commands() {
    let history = History::new();
    for dump_batches in [7, 12, 13, 20, BATCHES] {
        let mut archive = history.archive(dump_batches);
        archive.corrupt(&base(2));
        let found = archive.without(&base(1)).recovered();
        assert_recovered_to(&history, &found, BATCHES);
        assert_eq!(found.files[0], dump().to_string());
    }
}

#[test]
fn commands_are_not_replayed_across_a_gap_after_the_snapshot() {
    let history = History::new();
    let mut archive = history.archive(8);
    archive.corrupt(&base(2));
    archive.corrupt(&names::in_directory(FILES[1]));
    let archive = archive.without(&base(1));
    let found = archive.recovered();
    assert!(!found.is_complete);
    // The corruption in the second file is after the snapshot's position.
    let batches = history.batch_count_of(&found.pairs).unwrap();
    assert!((8..12).contains(&batches), "{batches}");
    let found = archive.without(&names::in_directory(FILES[1])).recovered();
    assert_recovered_to(&history, &found, 8);
    assert_eq!(found.files, [dump().to_string()]);
}

#[test]
fn an_aof_that_ends_before_the_snapshot_is_not_replayed() {
    let history = History::new();
    let mut archive = history.archive(20);
    archive.corrupt(&base(2));
    *archive.incremental_file(4) = b"none".to_vec();
    let found = archive.without(&base(1)).recovered();
    assert_recovered_to(&history, &found, 20);
    assert_eq!(found.files, [dump().to_string()]);
}

#[test]
fn the_prefix_before_corruption_is_loaded_if_newer_than_the_snapshot() {
    let history = History::new();
    for dump_batches in 13..BATCHES {
        let mut archive = history.archive(dump_batches);
        let (file, ends) = &history.files[3];
        // Corrupt the fourth of six batches.
        archive.incremental_file(4)[ends[2] + 20] ^= 1;
        assert!(ends[2] + 20 < ends[3] && ends[3] < file.len());
        let found = archive.recovered();
        assert_recovered_to(&history, &found, dump_batches.max(21));
        assert!(!found.is_complete);
    }
}

#[test]
fn truncation_at_any_offset_recovers_the_complete_batches() {
    let history = History::new();
    let (file, ends) = &history.files[3];
    let header_len = file.windows(4).position(|bytes| bytes == b"#TS:").unwrap();
    for cut in 0..=file.len() {
        let mut archive = history.archive(15);
        archive.incremental_file(4).truncate(cut);
        let found = archive.recovered();
        let complete = ends.iter().filter(|&&end| end <= cut).count() as u64;
        assert_recovered_to(&history, &found, 18 + complete);
        let lines = file[..header_len].iter().enumerate();
        let mut lines = lines.filter(|(_, byte)| **byte == b'\n');
        let is_at_boundary = cut == 0 || ends.contains(&cut) || lines.any(|(at, _)| at + 1 == cut);
        assert_eq!(found.skipped.is_empty(), is_at_boundary, "cut at {cut}");
    }
}

#[test]
fn recovery_after_any_bit_flip_yields_a_past_state() {
    let history = History::new();
    let archive = history.archive(15);
    for (object, bytes) in &archive.0 {
        for at in 0..bytes.len() {
            let mut corrupted = archive.clone();
            corrupted.file(object)[at] ^= 1 << (at % 8);
            let found = corrupted.recovered();
            let batches = history.batch_count_of(&found.pairs);
            // Either the snapshot or the AOFs with the same data are intact.
            let min_batches = if *object == dump() { 18 } else { 15 };
            assert!(
                batches.is_some_and(|batches| batches >= min_batches),
                "byte {at} of {object}: {batches:?} by {:?}",
                found.files
            );
        }
    }
}

#[test]
fn replay_stops_at_a_gap_unless_a_later_snapshot_exists() {
    let history = History::new();
    // The files after the gap are usable only on top of a snapshot that was taken after the gap.
    for (dump_batches, batches) in [(14, 18), (20, BATCHES)] {
        let mut archive = history.archive(dump_batches);
        let file = archive.incremental_file(3);
        let mut body = Vec::new();
        encode::gap(&mut body, timestamp_of(18) + 1);
        encode::timestamp(&mut body, timestamp_of(18) + 1);
        encode::set(&mut body, b"behind", b"it", 0);
        let mut trailer = Vec::new();
        checksum::append(&mut trailer, &body);
        file.extend([body, trailer].concat());
        let found = archive.recovered();
        assert_recovered_to(&history, &found, batches);
        assert_eq!(found.is_complete, dump_batches == 20);
    }
}

#[test]
fn an_unrecoverable_archive_reports_the_error_of_each_file() {
    let mut archive = History::new().archive(15);
    for (_, bytes) in &mut archive.0 {
        *bytes = b"x".to_vec();
    }
    let error = archive.recover().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    let message = error.to_string();
    assert!(message.contains(RDB_FILE), "{message}");
    assert!(message.contains(".manifest"), "{message}");
}
