//! Generates the seed files of every corpus, deterministically and with the real encoders.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_lite::future::block_on;
use trilith::{MemoryStorage, Object, Reader, Storage};
use trilith_fuzz::{FILE_ID, STORE_ID};
use trilith_redis::archive::aof::encode;
use trilith_redis::command::{Command, Parsed, parse};
use trilith_store::log::{LogKind, LogRecord};
use trilith_store::lsm::levels::{DeadlineStats, Edit, TableMeta};
use trilith_store::lsm::manifest::{Manifest, RangeRecord};
use trilith_store::lsm::sstable::{Compression, TableOptions, TableWriter};
use trilith_store::lsm::values::ValuesWriter;
use trilith_store::random::Random;
use trilith_store::record::{Kind, RangeDelete, Record};

type SeedResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

mod aof;
mod bus;
mod keyspace;
mod node;
mod rdb;
mod valid;

const RANDOM_SEEDS: u64 = 110;

/// One example of each form of each command, including invalid forms.
const COMMAND_LINES: &str = include_str!("commands.txt");

fn main() -> SeedResult {
    let mut lines: Vec<&str> = COMMAND_LINES.lines().collect();
    lines.retain(|line| !line.is_empty());
    for number in 0..RANDOM_SEEDS {
        let mut random = Random::new(number);
        write("resp", number, &resp(&mut random, &lines))?;
        write("log_replay", number, &wal_segment(&mut random, &lines)?)?;
        write("manifest", number, &manifest(&mut random)?)?;
        write("sstable", number, &sstable(&mut random)?)?;
        write("values", number, &value_file(&mut random)?)?;
        write("bus", number, &bus::bus(&mut random))?;
        write("rdb", number, &rdb::rdb(&mut random)?)?;
        write("aof", number, &aof::aof(&mut random, &lines))?;
        write("hot_keys", number, &hot_keys(&mut random))?;
    }
    for (number, seed) in (RANDOM_SEEDS..).zip(bus::since_protocol_4()) {
        write("bus", number, &seed)?;
    }
    let commands = lines.iter().filter_map(|line| parse_command(line));
    for (number, command) in commands.enumerate() {
        write("command_decode", number as u64, &encode_command(&command))?;
    }
    for (target, seeds) in [
        ("backup", node::backup()),
        ("cluster", node::cluster()?),
        ("dump", keyspace::dump()),
        ("follow", node::follow()),
        ("lua", node::lua()),
        ("payload", keyspace::payload()),
        ("records", keyspace::records()),
        ("settings", node::settings()),
    ] {
        for (number, seed) in (0..).zip(seeds) {
            write(target, number, &seed)?;
        }
    }
    valid::write_all()
}

fn write(target: &str, number: u64, bytes: &[u8]) -> SeedResult {
    write_named(target, &format!("seed-{number:03}"), bytes)
}

fn write_named(target: &str, name: &str, bytes: &[u8]) -> SeedResult {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    let directory = corpus.join(target);
    std::fs::create_dir_all(&directory)?;
    Ok(std::fs::write(directory.join(name), bytes)?)
}

/// Returns the bytes that `fill` writes to a new storage object.
fn object_bytes(
    object: Object,
    fill: impl AsyncFnOnce(<MemoryStorage as Storage>::Writer) -> trilith::Result<()>,
) -> SeedResult<Bytes> {
    let storage = MemoryStorage::new();
    Ok(block_on(async {
        storage.load().await?;
        fill(storage.create(object.clone()).await?).await?;
        let reader = storage.open(object).await?;
        reader.read_at(0, reader.len() as u32).await
    })?)
}

/// Generates a hot-keys file of sorted keys, with one or several sections.
fn hot_keys(random: &mut Random) -> Vec<u8> {
    let count = [0, 1, 7, 100, 600][random.index(5)];
    let max_len = [3, 30, 300][random.index(3)];
    let keys: BTreeSet<Vec<u8>> = (0..count)
        .map(|_| {
            let mut key = vec![0, random.below(4) as u8, 0];
            key.extend((0..random.below(max_len)).map(|_| b'a' + random.below(4) as u8));
            key
        })
        .collect();
    trilith_store::db::warm_restart::fuzz::write(keys.iter().map(|key| &key[..]))
}

fn split_args(line: &str) -> Vec<Bytes> {
    line.split(' ')
        .map(|arg| Bytes::copy_from_slice(arg.as_bytes()))
        .collect()
}

fn parse_command(line: &str) -> Option<Command> {
    match parse(&mut split_args(line)) {
        Ok(Parsed::Store(command)) => Some(command),
        _ => None,
    }
}

fn encode_command(command: &Command) -> Vec<u8> {
    let mut out = Vec::new();
    command.encode(&mut out);
    out
}

/// Generates a split offset followed by a pipeline of commands, some of them inline.
fn resp(random: &mut Random, lines: &[&str]) -> Vec<u8> {
    let mut out = vec![random.below(256) as u8];
    for _ in 0..=random.below(6) {
        let line = pick(random, lines);
        if random.below(4) == 0 {
            out.extend_from_slice(format!("{line}\r\n").as_bytes());
        } else {
            encode::command(&mut out, &split_args(line));
        }
    }
    out
}

fn pick<'a>(random: &mut Random, lines: &[&'a str]) -> &'a str {
    lines[random.index(lines.len())]
}

fn wal_segment(random: &mut Random, lines: &[&str]) -> SeedResult<Vec<u8>> {
    let payloads: Vec<Vec<u8>> = (0..random.below(12))
        .filter_map(|_| parse_command(pick(random, lines)))
        .map(|command| encode_command(&command))
        .collect();
    let kinds = [
        LogKind::Entry,
        LogKind::HardState,
        LogKind::Truncate,
        LogKind::Config,
        LogKind::Snapshot,
    ];
    let records: Vec<LogRecord<'_>> = (1..)
        .zip(&payloads)
        .map(|(index, payload)| LogRecord {
            kind: kinds[random.below(9).saturating_sub(4) as usize],
            range: random.below(3) as u32,
            term: 1 + index / 4,
            index,
            time_ms: 1_700_000_000_000 + index * 17,
            seed: random.next() >> random.below(64),
            payload,
        })
        .collect();
    let fill = async |writer| trilith_store::log::fuzz::write(writer, FILE_ID, STORE_ID, &records);
    let mut bytes = object_bytes(Object::Segment(FILE_ID), fill)?.to_vec();
    match random.below(4) {
        0 => bytes.truncate(bytes.len() - (bytes.len() as u64).min(random.below(20)) as usize),
        1 => bytes.resize(bytes.len() + random.below(64) as usize, 0),
        _ => {}
    }
    Ok(bytes)
}

fn table_meta(random: &mut Random, id: u64, start: String, end: String) -> Arc<TableMeta> {
    let smallest_seq = random.below(1000);
    Arc::new(TableMeta {
        id,
        bytes: 1 + random.below(1 << 26),
        smallest: start.into_bytes().into(),
        largest: Bound::Included(end.into_bytes().into()),
        smallest_seq,
        largest_seq: smallest_seq + random.below(1000),
        entries: 1 + random.below(10_000),
        deletes: random.below(10),
        range_deletes: 0,
        deadlines: DeadlineStats::default(),
        values: Vec::new(),
    })
}

fn manifest(random: &mut Random) -> SeedResult<Bytes> {
    let mut edit = Edit::default();
    let mut id = 1;
    for level in 0..random.below(6) as usize {
        for table in 0..random.below(4) {
            let (start, end) = (format!("k{table}{level}"), format!("k{table}{level}z"));
            edit.add.push((level, table_meta(random, id, start, end)));
            id += 1;
        }
    }
    let ranges: Vec<RangeRecord> = (0..random.below(4))
        .map(|range| RangeRecord {
            range: range as u32,
            term: random.below(9),
            vote: (random.below(2) == 0).then(|| random.below(5)),
            configuration: Bytes::from_static(b"members"),
            applied_index: random.below(1 << 40),
            key_count: random.below(2000) as i64 - 1000,
            ..RangeRecord::default()
        })
        .collect();
    let manifest = Manifest {
        store_id: STORE_ID,
        boot_id: (random.below(2) == 0).then_some(7),
        next_object: id,
        applied_seq: random.below(1 << 50),
        log_start: random.below(9),
        clean_shutdown: random.below(2) == 0,
        ranges,
        settings: Bytes::from_static(b"settings"),
        levels: Manifest::default().levels.apply(&edit)?.levels,
        ..Manifest::default()
    };
    Ok(manifest.encode())
}

fn compression(random: &mut Random) -> Compression {
    [Compression::Lz4, Compression::None][random.index(2)]
}

/// Generates a length-prefixed lookup key followed by an SSTable.
fn sstable(random: &mut Random) -> SeedResult<Vec<u8>> {
    let options = TableOptions {
        block_bytes: 64 << random.below(5),
        compression: compression(random),
        restart_interval: 1 + random.below(16) as u32,
        ..TableOptions::default()
    };
    let keys = random.below(60);
    let fill = async |writer| {
        let mut table = TableWriter::new(writer, FILE_ID, options);
        for key in 0..keys {
            let key = format!("key:{:03}", key * 3);
            let value = "value ".repeat(random.index(9));
            let is_delete = random.below(8) == 0;
            let seq = 1 + random.below(1000);
            let (kind, deadline_ms, value) = match is_delete {
                true => (Kind::Delete, 0, ""),
                false => (Kind::PUT, random.below(2) * 1_700_000_000_000, &value[..]),
            };
            table.add(Record {
                key: key.as_bytes(),
                seq,
                kind,
                deadline_ms,
                value: value.as_bytes(),
            })?;
        }
        if keys == 0 || random.below(3) == 0 {
            table.add_range_delete(&RangeDelete {
                start: Box::from(&b"key:010"[..]),
                end: Some(Box::from(&b"key:020"[..])),
                seq: 2000,
            })?;
        }
        table.finish().await.map(drop)
    };
    let mut out = vec![7];
    out.extend_from_slice(format!("key:{:03}", keys / 2 * 3).as_bytes());
    out.extend_from_slice(&object_bytes(Object::Table(FILE_ID), fill)?);
    Ok(out)
}

/// Generates a length-prefixed value reference followed by the value file that it points into.
fn value_file(random: &mut Random) -> SeedResult<Vec<u8>> {
    let compression = compression(random);
    let mut encoded_ref = Vec::new();
    let fill = async |writer| {
        let mut file = ValuesWriter::new(writer, FILE_ID, compression)?;
        for value in 0..random.below(6) {
            let text = format!("a large value, number {value}; ").repeat(random.below(20) as usize);
            let reference = file.add(text.as_bytes())?;
            if encoded_ref.is_empty() || random.below(2) == 0 {
                encoded_ref.clear();
                reference.encode(&mut encoded_ref);
            }
        }
        file.finish().await.map(drop)
    };
    let file = object_bytes(Object::Table(FILE_ID), fill)?;
    let mut out = vec![encoded_ref.len() as u8];
    out.extend_from_slice(&encoded_ref);
    out.extend_from_slice(&file);
    Ok(out)
}
