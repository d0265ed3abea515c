//! Encodes maintenance payloads, which a leader logs on its own initiative.

use bytes::Bytes;
use trilith_store::codec::{put_bytes, put_varint};

use super::{
    BUILD_INCREMENT, EVICT, EXPIRE, EXPIRE_FIELDS, EXPIRE_IN_DATABASE, PRUNE, SWEEP, Sweep,
};
use crate::collection::Limits;
use crate::command::BuildIncrement;

/// Encodes a payload that removes expired keys.
pub fn expire_payload(database: u8, expired: &[(u64, Bytes)]) -> Bytes {
    let header = match database {
        0 => vec![EXPIRE],
        _ => vec![EXPIRE_IN_DATABASE, database],
    };
    with_keys(header, expired)
}

/// Encodes a payload that removes expired fields from hashes.
pub fn expire_fields_payload(limits: Limits, database: u8, due: &[(u64, Bytes)]) -> Bytes {
    let header = header_with_size(EXPIRE_FIELDS, limits.chunk_bytes as u64, database);
    with_keys(header, due)
}

/// Encodes a payload that evicts keys. A key listed with a non-zero deadline is evicted only if its deadline matches.
pub fn evict_payload(database: u8, keys: &[(u64, Bytes)]) -> Bytes {
    with_keys(vec![EVICT, database], keys)
}

fn header_with_size(kind: u8, bytes: u64, database: u8) -> Vec<u8> {
    let mut header = vec![kind];
    put_varint(&mut header, bytes);
    header.push(database);
    header
}

fn with_keys(mut payload: Vec<u8>, keys: &[(u64, Bytes)]) -> Bytes {
    for (deadline_ms, key) in keys {
        put_varint(&mut payload, *deadline_ms);
        put_bytes(&mut payload, key);
    }
    payload.into()
}

/// Encodes a payload that does one increment of pruning for a key.
pub fn prune_payload(limits: Limits, database: u8, key: &[u8]) -> Bytes {
    let mut payload = header_with_size(PRUNE, limits.chunk_bytes as u64, database);
    payload.extend_from_slice(key);
    payload.into()
}

/// Encodes one increment of a build.
pub fn build_increment_payload(increment: &BuildIncrement) -> Bytes {
    let mut payload = vec![BUILD_INCREMENT, increment.database];
    let progress = increment.progress;
    for number in [increment.id, progress.owner, progress.increment_count] {
        put_varint(&mut payload, number);
    }
    for (number, bytes) in &increment.chunks {
        put_varint(&mut payload, *number);
        payload.push(bytes.is_some().into());
        if let Some(bytes) = bytes {
            put_bytes(&mut payload, bytes);
        }
    }
    payload.into()
}

/// Encodes a payload that deletes garbage chunks.
pub fn sweep_payload(sweeps: &[Sweep]) -> Bytes {
    let mut payload = vec![SWEEP];
    for sweep in sweeps {
        payload.push(sweep.database);
        let header = [
            sweep.collection,
            sweep.next_chunk.unwrap_or(0),
            sweep.chunks.len() as u64,
        ];
        for &number in header.iter().chain(&sweep.chunks) {
            put_varint(&mut payload, number);
        }
    }
    payload.into()
}
