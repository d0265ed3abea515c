//! A sliding read buffer over an RDB file.

use super::read::READ_OPERATION;
use crate::archive::crc64;
use trilith_store::storage::{Object, Reader};
use trilith_store::{Error, ErrorKind, Result};

/// The default size of one read.
pub(super) const READ_BYTES: usize = 256 << 10;

/// The buffered part of a file. Earlier bytes have been added to the checksum and discarded.
pub(super) struct Window<R> {
    reader: R,
    object: Object,
    buffer: Vec<u8>,
    /// The number of buffered bytes that have been consumed.
    consumed: usize,
    /// The number of buffered bytes that the checksum covers.
    checksummed: usize,
    crc: u64,
    /// The file offset of the buffer's first byte.
    base: u64,
    read_bytes: usize,
}

impl<R: Reader> Window<R> {
    /// Creates a window at the start of the file, which reads `read_bytes` at a time.
    pub(super) fn new(reader: R, object: Object, read_bytes: usize) -> Self {
        Self {
            reader,
            object,
            buffer: Vec::new(),
            consumed: 0,
            checksummed: 0,
            crc: 0,
            base: 0,
            read_bytes,
        }
    }

    /// Creates a second window at the current offset, for reading ahead. Its checksum is meaningless.
    pub(super) fn fork(&self) -> Self {
        Self {
            base: self.offset(),
            // Most values are short.
            ..Self::new(self.reader.clone(), self.object.clone(), READ_BYTES / 16)
        }
    }

    /// The buffered bytes that have not been consumed.
    #[inline]
    pub(super) fn buffered(&self) -> &[u8] {
        &self.buffer[self.consumed..]
    }

    /// The last `len` bytes that were [consumed](Self::consume).
    #[inline]
    pub(super) fn last_consumed(&self, len: usize) -> &[u8] {
        &self.buffer[self.consumed - len..self.consumed]
    }

    /// Advances past buffered bytes.
    #[inline]
    pub(super) fn consume(&mut self, bytes: usize) {
        debug_assert!(bytes <= self.buffered().len());
        self.consumed += bytes;
    }

    /// The file offset of the next byte.
    pub(super) fn offset(&self) -> u64 {
        self.base + self.consumed as u64
    }

    /// The number of bytes up to the end of the file.
    pub(super) fn remaining(&self) -> u64 {
        self.reader.len() - self.offset()
    }

    /// Reads until at least `bytes` are buffered. Fails if the file is too short.
    pub(super) async fn fill(&mut self, bytes: usize) -> Result<()> {
        if bytes as u64 > self.remaining() {
            return Err(self.corrupt("unexpected end of file"));
        }
        self.discard_consumed();
        while self.buffer.len() < bytes {
            let offset = self.base + self.buffer.len() as u64;
            let len = (self.reader.len() - offset).min(self.read_bytes as u64) as u32;
            let read = match self.reader.read_now(offset, len) {
                Some(read) => read?,
                None => self.reader.read_at(offset, len).await?,
            };
            if read.is_empty() {
                return Err(self.corrupt("unexpected end of file"));
            }
            self.buffer.extend_from_slice(&read);
        }
        Ok(())
    }

    /// Skips `bytes`, reading more of the file as needed.
    pub(super) async fn skip(&mut self, mut bytes: u64) -> Result<()> {
        if bytes > self.remaining() {
            return Err(self.corrupt("unexpected end of file"));
        }
        loop {
            let available = (self.buffered().len() as u64).min(bytes);
            self.consume(available as usize);
            bytes -= available;
            if bytes == 0 {
                return Ok(());
            }
            self.fill(1).await?;
        }
    }

    /// The checksum of all consumed bytes.
    pub(super) fn checksum(&mut self) -> u64 {
        self.crc = crc64::update(self.crc, &self.buffer[self.checksummed..self.consumed]);
        self.checksummed = self.consumed;
        self.crc
    }

    /// Drops the consumed bytes from the buffer, after adding them to the checksum.
    fn discard_consumed(&mut self) {
        self.checksum();
        self.base += self.consumed as u64;
        self.buffer.drain(..self.consumed);
        // Releases the memory of a long string.
        self.buffer.shrink_to(4 * self.read_bytes);
        (self.consumed, self.checksummed) = (0, 0);
    }

    /// Returns a corruption error at the current offset.
    #[cold]
    pub(super) fn corrupt(&self, detail: impl Into<String>) -> Error {
        self.error(ErrorKind::Corrupt, detail)
    }

    /// Returns an error at the current offset.
    #[cold]
    pub(super) fn error(&self, kind: ErrorKind, detail: impl Into<String>) -> Error {
        Error::new(kind, READ_OPERATION, detail)
            .on(self.object.clone())
            .at(self.offset())
    }
}
