//! The flat arrays in which batches of operations, keys and values cross the WebAssembly boundary: see INTERFACE.md.

use trilith_store::{Batch, Error, ErrorKind, Result};

/// The sentinel length of a missing value.
pub(crate) const NONE: u32 = u32::MAX;

pub(super) const PUT: u8 = 1;
pub(super) const PUT_WITH_TTL: u8 = 2;
pub(super) const DELETE: u8 = 3;
const DELETE_RANGE: u8 = 4;

fn invalid(at: usize) -> Error {
    let detail = format!("malformed or truncated input at byte {at}");
    Error::new(ErrorKind::Invalid, "decoding a flat array", detail)
}

/// Decodes a flat array from JavaScript.
pub(crate) struct FlatDecoder<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> FlatDecoder<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.at == self.bytes.len()
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        let end = self.at.checked_add(len);
        let taken = end.and_then(|end| self.bytes.get(self.at..end));
        let taken = taken.ok_or_else(|| invalid(self.at))?;
        self.at += len;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let at = self.at;
        self.take(N)?.try_into().map_err(|_| invalid(at))
    }

    pub(crate) fn u32(&mut self) -> Result<u32> {
        self.array().map(u32::from_le_bytes)
    }

    fn f64(&mut self) -> Result<f64> {
        self.array().map(f64::from_le_bytes)
    }

    /// Reads a length-prefixed byte string.
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        let len = self.u32()?;
        self.take(len as usize)
    }

    fn pair(&mut self) -> Result<(&'a [u8], &'a [u8])> {
        let (key_len, value_len) = (self.u32()?, self.u32()?);
        Ok((self.take(key_len as usize)?, self.take(value_len as usize)?))
    }
}

/// Decodes operations into a write batch. TTLs are relative to `now_ms`.
pub(crate) fn decode_batch(operations: &[u8], now_ms: u64) -> Result<Batch> {
    let mut decoder = FlatDecoder::new(operations);
    let mut batch = Batch::new();
    while !decoder.is_empty() {
        let at = decoder.at;
        match decoder.array::<1>()? {
            [PUT] => {
                let (key, value) = decoder.pair()?;
                batch.put(key, value);
            }
            [PUT_WITH_TTL] => {
                let deadline_ms = deadline_of(Some(decoder.f64()?), now_ms);
                let (key, value) = decoder.pair()?;
                batch.put_until(key, value, deadline_ms);
            }
            [DELETE] => {
                batch.delete(decoder.bytes()?);
            }
            [DELETE_RANGE] => {
                let (start, end) = (decoder.u32()?, decoder.u32()?);
                let start = decoder.take(start as usize)?;
                let end = match end {
                    NONE => None,
                    len => Some(decoder.take(len as usize)?),
                };
                batch.delete_range(start, end);
            }
            _ => return Err(invalid(at)),
        }
    }
    Ok(batch)
}

/// Converts a TTL, raised to at least 1 ms, to a deadline. Returns 0 (no expiry) if the TTL is absent or not finite.
pub(crate) fn deadline_of(ttl_ms: Option<f64>, now_ms: u64) -> u64 {
    match ttl_ms {
        Some(ttl_ms) if ttl_ms.is_finite() => now_ms.saturating_add(ttl_ms.max(1.0) as u64),
        _ => 0,
    }
}

pub(crate) fn decode_keys(keys: &[u8]) -> Result<Vec<&[u8]>> {
    let mut decoder = FlatDecoder::new(keys);
    let mut decoded = Vec::new();
    while !decoder.is_empty() {
        decoded.push(decoder.bytes()?);
    }
    Ok(decoded)
}

/// Appends a length-prefixed value, or `NONE` for a missing one.
pub(crate) fn put_value(out: &mut Vec<u8>, value: Option<&[u8]>) {
    match value {
        Some(value) => {
            out.extend_from_slice(&(value.len() as u32).to_le_bytes());
            out.extend_from_slice(value);
        }
        None => out.extend_from_slice(&NONE.to_le_bytes()),
    }
}

pub(crate) fn put_pair(out: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    out.reserve(8 + key.len() + value.len());
    out.extend_from_slice(&(key.len() as u32).to_le_bytes());
    out.extend_from_slice(&(value.len() as u32).to_le_bytes());
    out.extend_from_slice(key);
    out.extend_from_slice(value);
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a panic is a test failure")]
mod tests {
    use super::*;

    fn operations() -> Vec<u8> {
        let mut flat = vec![PUT];
        put_pair(&mut flat, b"a", b"1");
        flat.push(PUT_WITH_TTL);
        flat.extend_from_slice(&500f64.to_le_bytes());
        put_pair(&mut flat, b"b", b"");
        flat.push(DELETE);
        put_value(&mut flat, Some(b"c"));
        for end in [Some(&b"f"[..]), None] {
            flat.push(DELETE_RANGE);
            flat.extend_from_slice(&1u32.to_le_bytes());
            flat.extend_from_slice(&end.map_or(NONE, |end| end.len() as u32).to_le_bytes());
            flat.push(b'd');
            flat.extend_from_slice(end.unwrap_or_default());
        }
        flat
    }

    #[test]
    fn operations_decode_to_the_expected_batch() {
        let mut expected = Batch::new();
        expected
            .put(b"a", b"1")
            .put_until(b"b", b"", 1500)
            .delete(b"c")
            .delete_range(b"d", Some(b"f"))
            .delete_range(b"d", None);
        assert_eq!(decode_batch(&operations(), 1000).unwrap(), expected);
    }

    #[test]
    fn malformed_input_is_rejected_without_panicking() {
        let flat = operations();
        // Only the prefixes that end at an operation boundary are valid.
        let is_valid = |&len: &usize| decode_batch(&flat[..len], 0).is_ok();
        assert_eq!((0..=flat.len()).filter(is_valid).count(), 6);
        for at in 0..flat.len() {
            let mut flat = flat.clone();
            flat[at] ^= 0xff;
            let _ = decode_batch(&flat, 0);
        }
        let error = decode_batch(&[9], 0).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
    }

    #[test]
    fn keys_are_read_back_in_order() {
        let mut flat = Vec::new();
        put_value(&mut flat, Some(b"one"));
        put_value(&mut flat, Some(b""));
        assert_eq!(decode_keys(&flat).unwrap(), [&b"one"[..], b""]);
        put_value(&mut flat, None);
        assert!(decode_keys(&flat).is_err());
    }

    #[test]
    fn ttl_is_at_least_one_millisecond_and_absent_ttl_never_expires() {
        assert_eq!(deadline_of(None, 10), 0);
        assert_eq!(deadline_of(Some(f64::INFINITY), 10), 0);
        assert_eq!(deadline_of(Some(-4.0), 10), 11);
        assert_eq!(deadline_of(Some(250.5), 10), 260);
    }
}
