//! The log entry that steps a range's clock back. It changes no record; only its timestamp matters.

use bytes::Bytes;

use super::payload::{EXPIRE, EXPIRE_FIELDS, EXPIRE_IN_DATABASE};

pub(crate) const CLOCK_STEP_BACK: u8 = 11;

/// The payload of the only entry whose time may be earlier than that of the entry before it. Needs semantics 4.
pub fn clock_step_back_payload() -> Bytes {
    Bytes::from_static(&[CLOCK_STEP_BACK])
}

/// Whether a payload steps the clock back.
pub fn is_clock_step_back(payload: &[u8]) -> bool {
    payload == [CLOCK_STEP_BACK]
}

/// Whether a payload only removes expired keys or fields, which must happen before the clock steps back.
pub fn removes_expired(payload: &[u8]) -> bool {
    matches!(payload, [EXPIRE | EXPIRE_IN_DATABASE | EXPIRE_FIELDS, ..])
}
