//! Encodes the payloads that a leader logs on its own account.

use bytes::Bytes;
use trilith_store::codec::{put_bytes, put_varint};

use super::{BUILD_STEP, EVICT, EXPIRE, EXPIRE_FIELDS, EXPIRE_IN, PRUNE, SWEEP, Sweep};
use crate::collection::Limits;
use crate::command::BuildStep;

/// The payload that removes expired keys.
pub fn expire_payload(database: u8, expired: &[(u64, Bytes)]) -> Bytes {
    let head = match database {
        0 => vec![EXPIRE],
        _ => vec![EXPIRE_IN, database],
    };
    with_keys(head, expired)
}

/// The payload that removes expired fields from hashes.
pub fn expire_fields_payload(limits: Limits, database: u8, due: &[(u64, Bytes)]) -> Bytes {
    with_keys(
        sized_head(EXPIRE_FIELDS, limits.node_bytes as u64, database),
        due,
    )
}

/// The payload that evicts keys. A key that is listed with a deadline has to have that one.
pub fn evict_payload(database: u8, keys: &[(u64, Bytes)]) -> Bytes {
    with_keys(vec![EVICT, database], keys)
}

fn sized_head(kind: u8, bytes: u64, database: u8) -> Vec<u8> {
    let mut head = vec![kind];
    put_varint(&mut head, bytes);
    head.push(database);
    head
}

fn with_keys(mut payload: Vec<u8>, keys: &[(u64, Bytes)]) -> Bytes {
    for (deadline_ms, key) in keys {
        put_varint(&mut payload, *deadline_ms);
        put_bytes(&mut payload, key);
    }
    payload.into()
}

/// The payload that prunes a key by one step.
pub fn prune_payload(limits: Limits, database: u8, key: &[u8]) -> Bytes {
    let mut payload = sized_head(PRUNE, limits.node_bytes as u64, database);
    payload.extend_from_slice(key);
    payload.into()
}

/// The payload of a step of a build.
pub fn build_step_payload(step: &BuildStep) -> Bytes {
    let mut payload = vec![BUILD_STEP, step.database];
    for number in [step.id, step.stamp.owner, step.stamp.steps] {
        put_varint(&mut payload, number);
    }
    for (number, bytes) in &step.nodes {
        put_varint(&mut payload, *number);
        payload.push(bytes.is_some().into());
        if let Some(bytes) = bytes {
            put_bytes(&mut payload, bytes);
        }
    }
    payload.into()
}

/// The payload that removes nodes.
pub fn sweep_payload(sweeps: &[Sweep]) -> Bytes {
    let mut payload = vec![SWEEP];
    for sweep in sweeps {
        payload.push(sweep.database);
        let head = [
            sweep.collection,
            sweep.next_node.unwrap_or(0),
            sweep.nodes.len() as u64,
        ];
        for &number in head.iter().chain(&sweep.nodes) {
            put_varint(&mut payload, number);
        }
    }
    payload.into()
}
