//! The entry that steps a range's clock back. It changes no record: its time is its effect.

use bytes::Bytes;

use super::payload::{EXPIRE, EXPIRE_FIELDS, EXPIRE_IN};

pub(super) const STEP_BACK: u8 = 11;

/// The payload of the only entry whose time may be earlier than that of the entry before it. Needs semantics 4.
pub fn step_back_payload() -> Bytes {
    Bytes::from_static(&[STEP_BACK])
}

/// Whether a payload steps the clock back.
pub fn is_step_back(payload: &[u8]) -> bool {
    payload == [STEP_BACK]
}

/// Whether a payload only removes expired keys or fields, as has to be done before a step back.
pub fn removes_expired(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(EXPIRE | EXPIRE_IN | EXPIRE_FIELDS)))
}
