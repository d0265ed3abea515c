//! Fuzzing entry points for the payloads that drivers exchange.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith_redis::command::Reply;

use super::Service;
use super::remote::calls::{CallPayload, JobResult, encode};
use crate::ring::store::incoming::decode_part;

/// Decodes a value from postcard, and asserts that it survives a round trip.
pub fn round_trip<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let value: T = postcard::from_bytes(bytes).ok()?;
    let encoded = encode(&value);
    let decoded = postcard::from_bytes::<T>(&encoded);
    assert_eq!(decoded.map(|decoded| encode(&decoded)), Ok(encoded));
    Some(value)
}

/// Whether `bytes` encode a forwarded `WATCH`, or a job whose commands can all be imported.
pub async fn is_valid_call(bytes: &[u8], service: &dyn Service) -> bool {
    let job = match round_trip(bytes) {
        Some(CallPayload::Run(job)) => job,
        other => return other.is_some(),
    };
    for command in job.commands {
        if command.import(service).await.is_err() {
            return false;
        }
    }
    true
}

/// Whether these bytes are the result of a forwarded job.
pub fn is_valid_job_result(bytes: &[u8]) -> bool {
    round_trip::<JobResult<Vec<Reply>>>(bytes).is_some()
}

/// Whether these bytes are a part of a snapshot.
pub fn is_valid_snapshot_part(bytes: &[u8]) -> bool {
    decode_part(0, &Bytes::copy_from_slice(bytes), false).is_some()
}
