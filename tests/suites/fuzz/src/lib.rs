//! The fuzz targets, one function each, shared by the fuzzer and by the corpus replay in `cargo test`.
//!
//! Every target accepts arbitrary bytes. It must not panic or allocate out of proportion to its input, and decoded values
//! must survive an encode/decode round trip. A target may ignore errors, but catching a panic would hide the bugs that the
//! fuzzer looks for. It returns whether the input was valid, so that tests detect a corpus that no longer matches its
//! format.

mod client;
mod input;
pub mod keyspace;
mod lua;
pub mod node;
mod peers;
mod replay;

use bytes::{Bytes, BytesMut};
use futures_lite::future::block_on;
use trilith::{Object, Result};
use trilith_cluster::restore::{Options, Sink, load_aof};
use trilith_cluster::ring::mux::{Packet, PeerMessage};
use trilith_redis::archive::{aof, rdb};
use trilith_redis::command::{Command, Reply};
use trilith_server::resp::{RequestReader, Requests};
use trilith_server::server::bus::fuzz as wire;
use trilith_store::db::warm_restart;
use trilith_store::lsm::manifest::Manifest;
use trilith_store::lsm::sstable;
use trilith_store::lsm::values::{ValueRef, ValuesReader};
use trilith_store::{log, ranges};

use input::{SliceReader, split_first_byte};
pub use keyspace::{dump, payload, records};
pub use lua::lua;
pub use node::{backup, cluster, follow, settings};
pub use replay::{mutate, replay};

/// The id of the file that a target reads. The file's contents include it.
pub const FILE_ID: u64 = 1;

/// The id of the store that owns the WAL segment.
pub const STORE_ID: u128 = 1;

const MAX_REQUESTS_PER_READ: usize = 64;

/// Parses a client's byte stream whole and split in two, and checks that the results match. Then runs the requests on a
/// keyspace. The first byte selects both the split offset and the keyspace.
pub fn resp(data: &[u8]) -> bool {
    let (selector, data) = split_first_byte(data);
    let split_at = usize::from(selector).min(data.len());
    let whole = parse_requests(&[data]);
    let pieces = parse_requests(&[&data[..split_at], &data[split_at..]]);
    assert_eq!(whole, pieces, "cut at {split_at}");
    client::run_requests(whole.0, selector)
}

/// Parses all requests in `pieces`. Also returns the protocol error, if any, that ended parsing.
fn parse_requests(pieces: &[&[u8]]) -> (Vec<Vec<Bytes>>, Option<String>) {
    let mut reader = RequestReader::default();
    let mut batch = Requests::default();
    let mut input = BytesMut::new();
    let mut requests = Vec::new();
    for piece in pieces {
        input.extend_from_slice(piece);
        loop {
            reader.read(&input, MAX_REQUESTS_PER_READ);
            if reader.complete_count() == 0 {
                break;
            }
            reader.take(&mut input, &mut batch);
            let mut args = Vec::new();
            while batch.next_into(&mut args) {
                requests.push(args.clone());
            }
        }
    }
    (requests, reader.error().map(ToString::to_string))
}

/// Decodes a command in its log entry encoding.
pub fn command_decode(data: &[u8]) -> bool {
    let Ok(command) = Command::decode(data) else {
        return false;
    };
    let mut encoded = Vec::new();
    command.encode(&mut encoded);
    let decoded = Command::decode(&encoded).expect("an encoded command decodes");
    assert_eq!(command, decoded);
    assert!(command.keys().count() <= data.len());
    true
}

/// Decodes an AOF manifest, or scans and then loads an AOF file, depending on the first byte.
pub fn aof(data: &[u8]) -> bool {
    let (selector, data) = split_first_byte(data);
    if selector % 4 == 0 {
        return aof::fuzz::manifest(data);
    }
    let scanned = block_on(aof::fuzz::file(SliceReader::new(data)));
    let options = Options {
        skip_unsupported: selector % 2 == 0,
        until: None,
        now_ms: 1_700_000_000_000,
    };
    let object = Object::Archive("fuzzed".into());
    let reader = SliceReader::new(data);
    let loaded = block_on(load_aof(reader, object, options, &mut NullSink, |_| {}));
    // The scanner rejects a file with an RDB preamble, so the loader decides whether such a file is valid.
    scanned.is_ok() || (rdb::is_rdb(data) && loaded.is_ok())
}

/// A sink that discards all commands and replies null to each.
struct NullSink;

impl Sink for NullSink {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        Ok(vec![Reply::Null; batch.len()])
    }
}

/// Decodes input from a peer. The first byte selects a handshake, the byte stream after the handshake, or frames to which
/// valid checksums are added so that more inputs reach the decoders.
pub fn bus(data: &[u8]) -> bool {
    let (selector, data) = split_first_byte(data);
    match selector % 3 {
        0 => wire::is_hello(data),
        1 => check_stream(data, usize::from(selector / 3)),
        _ => check_stream(&wire::encode_frames(split_frames(data)), selector.into()),
    }
}

/// Decodes a byte stream whole and split in two, and checks that the results match.
fn check_stream(bytes: &[u8], split_at: usize) -> bool {
    let split_at = split_at.min(bytes.len());
    let whole = wire::decode_stream(&[bytes]);
    let pieces = wire::decode_stream(&[&bytes[..split_at], &bytes[split_at..]]);
    assert_eq!(whole, pieces, "cut at {split_at}");
    for packet in &whole.packets {
        assert_eq!(round_trip(packet), packet.messages);
    }
    !whole.packets.is_empty()
}

/// Encodes a packet, as several packets if it is long, and returns the decoded messages.
fn round_trip(packet: &Packet) -> Vec<PeerMessage> {
    let pieces = wire::encode_packet(packet.clone()).into_iter();
    let decoded =
        pieces.map(|bytes| wire::decode_packet(&bytes).expect("an encoded packet decodes"));
    decoded.flat_map(|packet| packet.messages).collect()
}

/// Splits arbitrary bytes into frames: a kind byte, a two-byte payload length, and the payload.
fn split_frames(mut data: &[u8]) -> Vec<(u8, &[u8])> {
    let mut frames = Vec::new();
    while let Some((&[kind, a, b], rest)) = data.split_first_chunk::<3>() {
        let length = usize::from(u16::from_le_bytes([a, b])).min(rest.len());
        let (payload, rest) = rest.split_at(length);
        frames.push((kind, payload));
        data = rest;
    }
    frames
}

/// Decodes a manifest, both unchanged and with a corrected checksum.
pub fn manifest(data: &[u8]) -> bool {
    let mut is_valid = check_manifest(data);
    let mut checksummed = data.to_vec();
    if let Some((crc, rest)) = checksummed
        .get_mut(8..)
        .and_then(<[u8]>::split_first_chunk_mut)
    {
        *crc = crc32fast::hash(rest).to_le_bytes();
        is_valid |= check_manifest(&checksummed);
    }
    is_valid
}

fn check_manifest(blob: &[u8]) -> bool {
    let Ok(manifest) = Manifest::decode(blob) else {
        return false;
    };
    let decoded = Manifest::decode(&manifest.encode()).expect("an encoded manifest decodes");
    assert_eq!(manifest, decoded);
    // The settings and the progress of staged snapshots are opaque bytes that only a node's `ranges` layer decodes.
    let has_settings = ranges::fuzz::settings(&manifest.settings);
    let mut staged = manifest.staged.iter();
    staged.all(|staged| ranges::fuzz::progress(&staged.progress) && has_settings)
}

/// Decodes the input as a whole SSTable, as one block without its checksum, and as the table's small structures.
pub fn sstable(data: &[u8]) -> bool {
    let (key_len, data) = split_first_byte(data);
    let (key, file) = data.split_at(usize::from(key_len % 16).min(data.len()));
    sstable::fuzz::small_decoders(file);
    sstable::fuzz::block(file, key);
    block_on(sstable::fuzz::table(SliceReader::new(file), FILE_ID, key)).is_ok()
}

/// Opens and verifies a value file, and reads the value that a reference in the input points to.
pub fn values(data: &[u8]) -> bool {
    if let Ok(reference) = ValueRef::decode_in(data, FILE_ID) {
        let mut encoded = Vec::new();
        reference.encode(&mut encoded);
        assert_eq!(ValueRef::decode_in(&encoded, FILE_ID).ok(), Some(reference));
    }
    let (ref_len, rest) = split_first_byte(data);
    let (encoded_ref, file) = rest.split_at(usize::from(ref_len % 32).min(rest.len()));
    let Ok(reader) = block_on(ValuesReader::open(SliceReader::new(file), FILE_ID)) else {
        return false;
    };
    let _ = block_on(reader.verify());
    if let Ok(reference) = ValueRef::decode_in(encoded_ref, FILE_ID)
        && let Ok(value) = block_on(reader.get(&reference))
    {
        assert_eq!(value.len() as u64, reference.len);
    }
    true
}

/// Decodes the input as a hot-keys file, and as one section with a valid checksum added.
pub fn hot_keys(data: &[u8]) -> bool {
    let (kind, body) = split_first_byte(data);
    let _ = block_on(warm_restart::fuzz::section(kind % 4, body));
    block_on(warm_restart::fuzz::keys(SliceReader::new(data))).is_ok()
}

/// Replays a WAL segment both as the last segment, whose torn tail is truncated, and as an earlier one, which must be
/// complete.
pub fn log_replay(data: &[u8]) -> bool {
    log::fuzz::record_body(data);
    let [is_valid_as_last, _] = [true, false].map(|is_last| {
        let reader = SliceReader::new(data);
        block_on(log::fuzz::replay(reader, FILE_ID, STORE_ID, is_last)).is_ok()
    });
    is_valid_as_last
}

/// Reads an RDB file, both in large reads and byte by byte.
pub fn rdb(data: &[u8]) -> bool {
    block_on(rdb::fuzz::read(SliceReader::new(data))).is_ok()
}
