//! Packs the small payloads of consecutive entries into shared buffers.
//!
//! An entry is freed long after it was applied, and has left the CPU cache by then. A separate buffer and reference count
//! per entry would cost two more CPU cache misses when the entry is freed, and two when the next entry reuses that memory.

use bytes::{Bytes, BytesMut};

use trilith_redis::command::MAX_SHARED_BYTES;

/// The maximum size of a shared buffer. It limits the memory that a log's oldest entry keeps alive beyond its own size.
const MAX_BUFFER_BYTES: usize = 16 << 10;

/// Copies small payloads into shared buffers. Use it only for the entries of one range, which are freed in order.
pub(super) struct Packer {
    buffer: BytesMut,
    /// The total size of the small payloads still to be packed.
    expected_bytes: usize,
}

impl Packer {
    /// Creates a packer for payloads of about these sizes. Any further payload gets a buffer of its own.
    pub(super) fn new(sizes: impl Iterator<Item = usize>) -> Self {
        Self {
            buffer: BytesMut::new(),
            expected_bytes: sizes.filter(|&size| size < MAX_SHARED_BYTES).sum(),
        }
    }

    pub(super) fn pack(&mut self, payload: &[u8]) -> Bytes {
        if payload.len() >= MAX_SHARED_BYTES {
            return Bytes::copy_from_slice(payload);
        }
        if self.buffer.capacity() < payload.len() {
            let capacity = self.expected_bytes.clamp(payload.len(), MAX_BUFFER_BYTES);
            self.buffer = BytesMut::with_capacity(capacity);
        }
        self.expected_bytes = self.expected_bytes.saturating_sub(payload.len());
        self.buffer.extend_from_slice(payload);
        self.buffer.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(sizes: &[usize]) -> Vec<Bytes> {
        let mut packer = Packer::new(sizes.iter().copied());
        let payloads = Vec::from_iter((0..).zip(sizes).map(|(byte, &size)| vec![byte; size]));
        let packed = Vec::from_iter(payloads.iter().map(|payload| packer.pack(payload)));
        assert_eq!(packed, payloads);
        packed
    }

    #[test]
    fn only_small_payloads_share_a_buffer() {
        let packed = pack(&[10, MAX_SHARED_BYTES, 20]);
        assert_eq!(packed[0].as_ptr_range().end, packed[2].as_ptr());
        assert!(packed[1].is_unique() && !packed[2].is_unique());
    }

    #[test]
    fn a_payload_keeps_at_most_one_buffer_alive() {
        let mut packed = pack(&[1024; 100]);
        assert!(!packed[0].is_unique());
        packed.drain(1..MAX_BUFFER_BYTES / 1024);
        assert!(packed[0].is_unique());
    }
}
