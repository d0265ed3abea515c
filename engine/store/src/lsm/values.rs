//! Values files, which store large values separately so that compaction moves only short references.
//!
//! ```text
//! values file = header | value (each) | footer
//! header = magic "TRLVALUE" | version u32: 1 | file id u64 | crc u32 of the bytes before it
//! value  = crc u32 | compression u8 | length u32 of body | body
//!   compression, body   as `sstable::frame` describes them
//!   crc                 CRC-32 of body | compression u8 | file id u64 | offset of the value in the file u64
//! footer = number of values u64 | their bytes u64, uncompressed | file id u64 | version u32: 1
//!        | crc u32 of the bytes before it | magic "TRLVALUE"
//! ```
//!
//! The record in a table holds a reference of four varints: file id, offset, stored length (from the CRC to the end of the
//! body) and value length. A value is thus fetched with one read, and its size is known without reading it. A values file
//! is complete and synced before any table that references it.
//!
//! A values file is stored as an `Object::Table`, with an id from the same counter as SSTables, so storage backends need
//! not distinguish the two. They differ in their magic numbers.

use bytes::Bytes;

use super::sstable::FormatError;
use super::sstable::frame::{
    Compression, Compressor, STORED_LZ4, STORED_PLAIN, checksum, decompress,
};
use crate::codec::{Decoder, put_varint};
use crate::record::MAX_VALUE_BYTES;
use crate::storage::{Durability, MaybeSend, Object, Reader, Writer};
use crate::{Error, ErrorKind, Result, crc32};

const MAGIC: &[u8; 8] = b"TRLVALUE";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 24;
const FOOTER_BYTES: usize = 40;
const VALUE_HEADER_BYTES: usize = 9;
const READ_CONTEXT: &str = "reading a value";
const WRITE_CONTEXT: &str = "writing a value";
const OPEN_CONTEXT: &str = "opening a values file";
const VERIFY_CONTEXT: &str = "verifying a values file";

/// The location of a separated value, stored as the value of a [`Kind::PutSeparated`](crate::record::Kind::PutSeparated)
/// record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ValueRef {
    /// The values file's id.
    pub file: u64,
    /// The offset of the stored value in the file.
    pub offset: u64,
    /// The stored size, including the value's header.
    pub stored_len: u64,
    /// The value's uncompressed length.
    pub len: u64,
}

impl ValueRef {
    /// Appends the encoded reference to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.file, self.offset, self.stored_len, self.len] {
            put_varint(out, number);
        }
    }

    /// Decodes a reference from a record of `table`, which an error will name.
    pub fn decode_in(bytes: &[u8], table: u64) -> Result<Self> {
        Self::decode(bytes)
            .map_err(|error| Error::corrupt(READ_CONTEXT, error.0).on(Object::Table(table)))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        Self::try_decode(bytes).ok_or(FormatError("malformed value reference"))
    }

    fn try_decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder::new(bytes);
        let (file, offset) = (decoder.varint()?, decoder.varint()?);
        let (stored_len, len) = (decoder.varint()?, decoder.varint()?);
        let is_valid = decoder.is_empty()
            && len <= MAX_VALUE_BYTES as u64
            && stored_len <= (MAX_VALUE_BYTES + VALUE_HEADER_BYTES) as u64
            && stored_len >= VALUE_HEADER_BYTES as u64
            && offset.checked_add(stored_len).is_some();
        is_valid.then_some(Self {
            file,
            offset,
            stored_len,
            len,
        })
    }
}

/// Writes one values file.
pub struct ValuesWriter<W> {
    writer: W,
    id: u64,
    compressor: Compressor,
    offset: u64,
    count: u64,
    bytes: u64,
}

impl<W: Writer> ValuesWriter<W> {
    /// Creates a writer for values file `id` and writes the header. The object behind `writer` must be empty.
    pub fn new(mut writer: W, id: u64, compression: Compression) -> Result<Self> {
        let mut header = Vec::with_capacity(HEADER_BYTES);
        header.extend_from_slice(MAGIC);
        header.extend_from_slice(&VERSION.to_le_bytes());
        header.extend_from_slice(&id.to_le_bytes());
        let crc = crc32::hash(&header);
        header.extend_from_slice(&crc.to_le_bytes());
        let offset = writer.append(&header)?;
        Ok(Self {
            writer,
            id,
            compressor: Compressor::new(compression),
            offset,
            count: 0,
            bytes: 0,
        })
    }

    /// Appends a value and returns its reference.
    pub fn add(&mut self, value: &[u8]) -> Result<ValueRef> {
        if value.len() > MAX_VALUE_BYTES {
            let error = Error::new(ErrorKind::Invalid, WRITE_CONTEXT, "value too large");
            return Err(error.on(Object::Table(self.id)));
        }
        let (body, compression) = match self.compressor.compress(value, MAX_VALUE_BYTES) {
            Some(compressed) => (compressed.as_slice(), STORED_LZ4),
            None => (value, STORED_PLAIN),
        };
        let crc = checksum(body, compression, self.id, self.offset);
        let mut header = [0; VALUE_HEADER_BYTES];
        header[..4].copy_from_slice(&crc.to_le_bytes());
        header[4] = compression;
        header[5..].copy_from_slice(&(body.len() as u32).to_le_bytes());
        self.writer.append(&header)?;
        let end = self.writer.append(body)?;
        let reference = ValueRef {
            file: self.id,
            offset: self.offset,
            stored_len: end - self.offset,
            len: value.len() as u64,
        };
        self.offset = end;
        self.count += 1;
        self.bytes += reference.len;
        Ok(reference)
    }

    /// Bytes appended so far.
    pub fn appended_bytes(&self) -> u64 {
        self.offset
    }

    /// Returns the stored size of the values added so far: the sum of their [`ValueRef::stored_len`].
    pub fn stored_bytes(&self) -> u64 {
        self.offset - HEADER_BYTES as u64
    }

    /// Waits until the data appended so far has been written to the host.
    pub fn await_written(&self) -> impl Future<Output = Result<()>> + MaybeSend + use<W> {
        self.writer.settle(self.offset, Durability::Written)
    }

    /// Completes and syncs the file; returns its length.
    pub async fn finish(mut self) -> Result<u64> {
        let mut footer = Vec::with_capacity(FOOTER_BYTES);
        footer.extend_from_slice(&self.count.to_le_bytes());
        footer.extend_from_slice(&self.bytes.to_le_bytes());
        footer.extend_from_slice(&self.id.to_le_bytes());
        footer.extend_from_slice(&VERSION.to_le_bytes());
        let crc = crc32::hash(&footer);
        footer.extend_from_slice(&crc.to_le_bytes());
        footer.extend_from_slice(MAGIC);
        let file_bytes = self.writer.append(&footer)?;
        self.writer.settle(file_bytes, Durability::Synced).await?;
        Ok(file_bytes)
    }
}

/// An open values file.
#[derive(Clone, Debug)]
pub struct ValuesReader<R> {
    reader: R,
    id: u64,
    count: u64,
    bytes: u64,
}

impl<R: Reader> ValuesReader<R> {
    /// Opens values file `id`, checking its header and footer.
    pub async fn open(reader: R, id: u64) -> Result<Self> {
        let file_bytes = reader.len();
        if file_bytes < (HEADER_BYTES + FOOTER_BYTES) as u64 {
            return Err(corrupt(OPEN_CONTEXT, "file too short", id, 0));
        }
        let header = read(&reader, id, OPEN_CONTEXT, 0, HEADER_BYTES as u32).await?;
        check_header(&header, id)?;
        let at = file_bytes - FOOTER_BYTES as u64;
        let footer = read(&reader, id, OPEN_CONTEXT, at, FOOTER_BYTES as u32).await?;
        let (count, bytes) = check_footer(&footer, id, at)?;
        Ok(Self {
            reader,
            id,
            count,
            bytes,
        })
    }

    /// Returns the file's object id.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Number of values in the file.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the file's size.
    pub fn file_bytes(&self) -> u64 {
        self.reader.len()
    }

    /// Reads the referenced value and verifies its checksum.
    pub async fn get(&self, reference: &ValueRef) -> Result<Bytes> {
        if let Some(value) = self.try_get(reference) {
            return value;
        }
        let len = self.check(reference)?;
        let stored = self.reader.read_at(reference.offset, len).await;
        let stored = stored.map_err(|error| error.on(Object::Table(self.id)).at(reference.offset));
        self.open_value(reference, &stored?)
    }

    /// A non-blocking [`Self::get`]. Returns `None` if the value would have to be read from disk.
    pub fn try_get(&self, reference: &ValueRef) -> Option<Result<Bytes>> {
        let len = match self.check(reference) {
            Ok(len) => len,
            Err(error) => return Some(Err(error)),
        };
        let stored = self.reader.read_now(reference.offset, len)?;
        let stored = stored.map_err(|error| error.on(Object::Table(self.id)).at(reference.offset));
        Some(stored.and_then(|stored| self.open_value(reference, &stored)))
    }

    /// Checks that a reference points into this file; returns the length to read.
    fn check(&self, reference: &ValueRef) -> Result<u32> {
        let end = reference.offset.checked_add(reference.stored_len);
        let data_end = self.reader.len() - FOOTER_BYTES as u64;
        let in_bounds =
            reference.offset >= HEADER_BYTES as u64 && end.is_some_and(|end| end <= data_end);
        match u32::try_from(reference.stored_len) {
            Ok(len) if in_bounds && reference.file == self.id => Ok(len),
            _ => Err(self.read_error("value reference out of bounds", reference)),
        }
    }

    fn open_value(&self, reference: &ValueRef, stored: &Bytes) -> Result<Bytes> {
        let value = open_stored(stored, self.id, reference.offset);
        let value = value.map_err(|error| self.read_error(error.0, reference))?;
        if value.len() as u64 != reference.len {
            return Err(self.read_error("value length does not match its reference", reference));
        }
        Ok(value)
    }

    fn read_error(&self, detail: &str, reference: &ValueRef) -> Error {
        corrupt(READ_CONTEXT, detail, self.id, reference.offset)
    }

    /// Reads the whole file, and checks every value, the footer's counts, and that there are no gaps. Returns all errors
    /// found.
    pub async fn verify(&self) -> Vec<Error> {
        let mut errors = Vec::new();
        if let Err(error) = Self::open(self.reader.clone(), self.id).await {
            errors.push(error);
        }
        let data_end = self.reader.len() - FOOTER_BYTES as u64;
        let (mut at, mut count, mut bytes) = (HEADER_BYTES as u64, 0, 0);
        while at < data_end {
            match self.verify_value(at, data_end).await {
                Ok((end, len)) => {
                    at = end;
                    count += 1;
                    // A corrupt value is reported, and its length is unknown.
                    bytes += len.unwrap_or_else(|error| {
                        errors.push(error);
                        0
                    });
                }
                Err(error) => {
                    errors.push(error);
                    return errors;
                }
            }
        }
        if errors.is_empty() && (count, bytes) != (self.count, self.bytes) {
            let detail = format!(
                "footer lists {} values ({} bytes), found {count} ({bytes} bytes)",
                self.count, self.bytes
            );
            errors.push(corrupt(VERIFY_CONTEXT, &detail, self.id, data_end));
        }
        errors
    }

    /// Verifies the value at offset `at`. Returns its end offset, with its length or its error. Fails if the next value
    /// cannot be located.
    async fn verify_value(&self, at: u64, data_end: u64) -> Result<(u64, Result<u64>)> {
        let corrupt = |detail| corrupt(VERIFY_CONTEXT, detail, self.id, at);
        let read = |len| read(&self.reader, self.id, VERIFY_CONTEXT, at, len);
        let remaining = data_end - at;
        if remaining < VALUE_HEADER_BYTES as u64 {
            return Err(corrupt("trailing bytes"));
        }
        let header = read(VALUE_HEADER_BYTES as u32).await?;
        let body_len = Decoder::new(&header[5..]).u32().map_or(u64::MAX, u64::from);
        let stored_len = body_len.saturating_add(VALUE_HEADER_BYTES as u64);
        let len = u32::try_from(stored_len).ok();
        let Some(len) = len.filter(|_| stored_len <= remaining) else {
            return Err(corrupt("value extends past the end of the file"));
        };
        let value = read(len).await.and_then(|stored| {
            open_stored(&stored, self.id, at)
                .map(|value| value.len() as u64)
                .map_err(|error| corrupt(error.0))
        });
        Ok((at + stored_len, value))
    }
}

/// Verifies and decompresses a stored value.
fn open_stored(stored: &Bytes, id: u64, offset: u64) -> Result<Bytes, FormatError> {
    let mut header = Decoder::new(stored);
    let parts = (|| Some((header.u32()?, header.u8()?, header.u32()?)))();
    let (crc, compression, len) = parts.ok_or(FormatError("truncated value header"))?;
    let body = header.rest();
    if body.len() != len as usize {
        return Err(FormatError("value length does not match its header"));
    }
    if checksum(body, compression, id, offset) != crc {
        return Err(FormatError("checksum mismatch"));
    }
    match compression {
        STORED_PLAIN => Ok(stored.slice(VALUE_HEADER_BYTES..)),
        STORED_LZ4 => decompress(body, MAX_VALUE_BYTES),
        _ => Err(FormatError("unknown compression")),
    }
}

fn check_header(header: &[u8], id: u64) -> Result<()> {
    let reject = |detail| Err(corrupt(OPEN_CONTEXT, detail, id, 0));
    let (fields, crc) = header.split_at(HEADER_BYTES - 4);
    if !fields.starts_with(MAGIC) {
        return reject("not a values file: bad magic number");
    }
    if crc32::hash(fields).to_le_bytes() != crc {
        return reject("header checksum mismatch");
    }
    let mut decoder = Decoder::new(&fields[8..]);
    check_version(decoder.u32(), id)?;
    if decoder.u64() != Some(id) {
        return reject("wrong file ID in header");
    }
    Ok(())
}

/// Validates the footer, and returns the number and total size of the values.
fn check_footer(footer: &[u8], id: u64, at: u64) -> Result<(u64, u64)> {
    let (fields, suffix) = footer.split_at(FOOTER_BYTES - 12);
    if !suffix.ends_with(MAGIC) {
        return Err(corrupt(OPEN_CONTEXT, "truncated file: no footer", id, at));
    }
    if crc32::hash(fields).to_le_bytes() != suffix[..4] {
        return Err(corrupt(OPEN_CONTEXT, "footer checksum mismatch", id, at));
    }
    let mut decoder = Decoder::new(fields);
    let counts = decoder.u64().zip(decoder.u64());
    let file = decoder.u64();
    check_version(decoder.u32(), id)?;
    counts
        .filter(|_| file == Some(id))
        .ok_or_else(|| corrupt(OPEN_CONTEXT, "wrong file ID in footer", id, at))
}

fn check_version(version: Option<u32>, id: u64) -> Result<()> {
    match version {
        Some(VERSION) => Ok(()),
        Some(version) if version > VERSION => {
            let detail =
                format!("unsupported format version {version} (supported: up to {VERSION})");
            Err(Error::new(ErrorKind::Newer, OPEN_CONTEXT, detail).on(Object::Table(id)))
        }
        _ => Err(corrupt(OPEN_CONTEXT, "invalid format version", id, 8)),
    }
}

fn corrupt(operation: &'static str, detail: &str, id: u64, offset: u64) -> Error {
    Error::corrupt(operation, detail)
        .on(Object::Table(id))
        .at(offset)
}

async fn read<R: Reader>(
    reader: &R,
    id: u64,
    operation: &'static str,
    offset: u64,
    len: u32,
) -> Result<Bytes> {
    let bytes = reader.read_at(offset, len).await;
    let bytes = bytes.map_err(|error| error.on(Object::Table(id)).at(offset))?;
    if bytes.len() != len as usize {
        return Err(corrupt(operation, "short read", id, offset));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::sstable::testing::{MemReader, MemWriter};
    use futures_lite::future::block_on;
    use proptest::prelude::*;

    fn write_file(values: &[Vec<u8>], compression: Compression) -> (Vec<u8>, Vec<ValueRef>) {
        let file = MemWriter::default();
        let mut writer = ValuesWriter::new(file.clone(), 7, compression).unwrap();
        let add = |value: &Vec<u8>| writer.add(value).unwrap();
        let references = values.iter().map(add).collect();
        block_on(writer.finish()).unwrap();
        (file.bytes(), references)
    }

    fn open(bytes: &[u8]) -> Result<ValuesReader<MemReader>> {
        block_on(ValuesReader::open(MemReader::new(bytes), 7))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn values_round_trip(
            values in prop::collection::vec(prop::collection::vec(0u8..5, 0..3000), 0..8),
            compressed: bool,
        ) {
            let compression = if compressed { Compression::Lz4 } else { Compression::None };
            let (bytes, references) = write_file(&values, compression);
            let reader = open(&bytes).unwrap();
            prop_assert_eq!(reader.count(), values.len() as u64);
            for (value, reference) in values.iter().zip(&references) {
                let mut encoded = Vec::new();
                reference.encode(&mut encoded);
                let reference = ValueRef::decode(&encoded).unwrap();
                prop_assert_eq!(&block_on(reader.get(&reference)).unwrap(), value);
            }
            prop_assert!(block_on(reader.verify()).is_empty());
        }

        #[test]
        fn a_reference_is_never_followed_out_of_its_file(
            file in 6u64..8, offset in 0u64..200, stored_len in 0u64..200, len in 0u64..100,
        ) {
            let (bytes, references) = write_file(&[b"abc".to_vec(), vec![1; 50]], Compression::None);
            let reader = open(&bytes).unwrap();
            let reference = ValueRef { file, offset, stored_len, len };
            let found = block_on(reader.get(&reference));
            prop_assert_eq!(found.is_ok(), references.contains(&reference));
        }
    }

    #[test]
    fn every_flipped_bit_is_reported_and_never_served() {
        let values = [b"first".to_vec(), vec![9; 300], vec![]];
        for compression in [Compression::None, Compression::Lz4] {
            let (bytes, references) = write_file(&values, compression);
            for bit in 0..bytes.len() * 8 {
                let mut bytes = bytes.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                let Ok(reader) = open(&bytes) else { continue };
                assert!(!block_on(reader.verify()).is_empty(), "bit {bit}");
                for (value, reference) in values.iter().zip(&references) {
                    if let Ok(found) = block_on(reader.get(reference)) {
                        assert_eq!(found, value, "bit {bit}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_truncated_file_fails_to_open() {
        let (bytes, _) = write_file(&[b"value".to_vec()], Compression::None);
        for len in 0..bytes.len() {
            assert_eq!(open(&bytes[..len]).unwrap_err().kind(), ErrorKind::Corrupt);
        }
    }

    #[test]
    fn a_newer_format_version_is_reported() {
        let (mut bytes, _) = write_file(&[], Compression::None);
        bytes[8] = 2;
        let crc = crc32::hash(&bytes[..20]);
        bytes[20..24].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(open(&bytes).unwrap_err().kind(), ErrorKind::Newer);
    }
}
