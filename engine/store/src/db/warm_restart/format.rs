//! The hot-key file, `warm/hot.keys`: sorted, prefix-compressed keys in separately checksummed sections, so that a reader
//! needs only one section in memory.
//!
//! ```text
//! file    = magic "TRLHOTKY" | version u32 = 1 | sections, the last of kind 2
//! section = crc u32 | kind u8 | length u32 | body
//!   crc    CRC-32 of kind, length and body, and then of the section's offset in the file u64
//!   kind   1: body is keys, each: shared varint | bytes    (the first of a section shares nothing)
//!          2: body is the number of all keys u64; the file ends here
//! ```

use bytes::Bytes;

use crate::archive::temp_file_for;
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::crc32;
use crate::record::MAX_KEY_BYTES;
use crate::storage::{Object, Reader};
use crate::{Error, ErrorKind, Result};

const MAGIC: &[u8; 8] = b"TRLHOTKY";
const VERSION: u32 = 1;

const HEADER_BYTES: usize = 12;
/// The size of the header before a section's body.
const SECTION_HEADER_BYTES: usize = 9;
/// A section ends with the key that brings it to this size.
const SECTION_BYTES: usize = 64 << 10;
/// The target size, plus one maximal key and its length fields.
const MAX_SECTION_BYTES: usize = SECTION_BYTES + MAX_KEY_BYTES + 16;

const KIND_KEYS: u8 = 1;
const KIND_END: u8 = 2;

const ERROR_CONTEXT: &str = "reading the hot-key list";

const FILE_NAME: &str = "warm/hot.keys";

pub(super) fn object() -> Object {
    Object::Archive(FILE_NAME.into())
}

/// The temporary file that replaces [`object`] once it is complete.
pub(super) fn temp_object() -> Object {
    temp_file_for(FILE_NAME)
}

/// Incrementally encodes sorted keys as a hot-key file.
pub(crate) struct KeysWriter {
    /// The section being filled, including space for its header.
    section: Vec<u8>,
    last_key: Vec<u8>,
    keys: u64,
    offset: u64,
}

impl KeysWriter {
    /// Starts a file, and writes its header to `out`.
    pub(crate) fn begin(out: &mut Vec<u8>) -> Self {
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&VERSION.to_le_bytes());
        Self {
            section: vec![0; SECTION_HEADER_BYTES],
            last_key: Vec::new(),
            keys: 0,
            offset: HEADER_BYTES as u64,
        }
    }

    /// Adds a key, which must be greater than the previous one. A completed section is written to `out`.
    pub(crate) fn add(&mut self, key: &[u8], out: &mut Vec<u8>) {
        let pairs = self.last_key.iter().zip(key);
        let shared = pairs.take_while(|(a, b)| a == b).count();
        put_varint(&mut self.section, shared as u64);
        put_bytes(&mut self.section, &key[shared..]);
        self.last_key.truncate(shared);
        self.last_key.extend_from_slice(&key[shared..]);
        self.keys += 1;
        if self.section.len() >= SECTION_HEADER_BYTES + SECTION_BYTES {
            self.finish_section(KIND_KEYS, out);
        }
    }

    /// Writes the remaining keys and the end section to `out`.
    pub(crate) fn finish(mut self, out: &mut Vec<u8>) {
        if self.section.len() > SECTION_HEADER_BYTES {
            self.finish_section(KIND_KEYS, out);
        }
        self.section.extend_from_slice(&self.keys.to_le_bytes());
        self.finish_section(KIND_END, out);
    }

    /// Adds a section with arbitrary kind and body, so that tests can create invalid ones.
    pub(super) fn push_section(&mut self, kind: u8, body: &[u8], out: &mut Vec<u8>) {
        self.section.extend_from_slice(body);
        self.finish_section(kind, out);
    }

    fn finish_section(&mut self, kind: u8, out: &mut Vec<u8>) {
        // A section is far shorter than 4 GiB.
        let length = (self.section.len() - SECTION_HEADER_BYTES) as u32;
        self.section[4] = kind;
        self.section[5..SECTION_HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
        let crc = checksum(&self.section[4..], self.offset);
        self.section[..4].copy_from_slice(&crc.to_le_bytes());
        out.extend_from_slice(&self.section);
        self.offset += self.section.len() as u64;
        self.section.truncate(SECTION_HEADER_BYTES);
        self.last_key.clear();
    }
}

fn checksum(section: &[u8], offset: u64) -> u32 {
    let mut hasher = crc32::Hasher::new();
    hasher.update(section);
    hasher.update(&offset.to_le_bytes());
    hasher.finalize()
}

/// Reads an untrusted hot-key file, one section at a time.
pub(crate) struct KeysReader<R> {
    reader: R,
    offset: u64,
    keys: u64,
}

/// A decoded section of a hot-key file.
pub(crate) enum FilePart {
    Keys(Section),
    /// The end marker, with the total number of keys.
    End(u64),
}

impl<R: Reader> KeysReader<R> {
    /// Reads the header. Fails with `Newer` for a later format version, and with `Corrupt` if this is not a hot-key file.
    pub(crate) async fn open(reader: R) -> Result<Self> {
        let mut this = Self {
            reader,
            offset: 0,
            keys: 0,
        };
        let header = this.read_exact(HEADER_BYTES).await?;
        let (magic, version) = header.split_at(MAGIC.len());
        if magic != MAGIC {
            return Err(corrupt("bad magic number", 0));
        }
        if version != VERSION.to_le_bytes() {
            let version = Decoder::new(version).u32().unwrap_or_default();
            let detail = format!("unsupported format version {version} (supported: {VERSION})");
            let kind = match version {
                0 => ErrorKind::Corrupt,
                _ => ErrorKind::Newer,
            };
            return Err(Error::new(kind, ERROR_CONTEXT, detail).on(object()));
        }
        Ok(this)
    }

    /// Reads the next section. Must not be called after the end marker.
    pub(crate) async fn next(&mut self) -> Result<FilePart> {
        let start = self.offset;
        let header = self.read_exact(SECTION_HEADER_BYTES).await?;
        let mut fields = Decoder::new(&header);
        let (Some(crc), Some(kind), Some(length)) = (fields.u32(), fields.u8(), fields.u32())
        else {
            return Err(corrupt("truncated section", start));
        };
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length > MAX_SECTION_BYTES {
            return Err(corrupt("section too long", start));
        }
        let body = self.read_exact(length).await?;
        let section = [&header[4..], &body].concat();
        if checksum(&section, start) != crc {
            return Err(corrupt("checksum mismatch", start));
        }
        match kind {
            KIND_KEYS => {
                let section = Section::new(body);
                self.keys += section.count().map_err(|detail| corrupt(detail, start))?;
                Ok(FilePart::Keys(section))
            }
            KIND_END if Decoder::new(&body).u64() == Some(self.keys) && length == 8 => {
                Ok(FilePart::End(self.keys))
            }
            _ => Err(corrupt("malformed section", start)),
        }
    }

    async fn read_exact(&mut self, len: usize) -> Result<Bytes> {
        let remaining = self.reader.len().saturating_sub(self.offset);
        if remaining < len as u64 {
            return Err(corrupt("unexpected end of file", self.offset));
        }
        if len == 0 {
            return Ok(Bytes::new());
        }
        // A section or header is smaller than 4 GiB.
        let data = self.reader.read_at(self.offset, len as u32).await?;
        self.offset += len as u64;
        Ok(data)
    }
}

fn corrupt(detail: &'static str, offset: u64) -> Error {
    Error::corrupt(ERROR_CONTEXT, detail)
        .on(object())
        .at(offset)
}

/// An iterator over the sorted keys of one section.
pub(crate) struct Section {
    body: Bytes,
    /// The offset of the next key in `body`.
    offset: usize,
    key: Vec<u8>,
}

impl Section {
    fn new(body: Bytes) -> Self {
        Self {
            body,
            offset: 0,
            key: Vec::new(),
        }
    }

    /// Validates the section and counts its keys. The error describes what is invalid.
    fn count(&self) -> Result<u64, &'static str> {
        let mut keys = Self::new(self.body.clone());
        let mut count = 0;
        while keys.advance()? {
            count += 1;
        }
        Ok(count)
    }

    pub(crate) fn next(&mut self) -> Option<&[u8]> {
        // `count` has already validated all keys.
        let has_key = self.advance().unwrap_or(false);
        has_key.then_some(&self.key)
    }

    fn advance(&mut self) -> Result<bool, &'static str> {
        let mut decoder = Decoder::new(self.body.get(self.offset..).unwrap_or_default());
        if decoder.is_empty() {
            return Ok(false);
        }
        let is_first = self.offset == 0;
        let (Some(shared), Some(suffix)) = (decoder.varint(), decoder.bytes()) else {
            return Err("truncated key");
        };
        let shared = usize::try_from(shared).unwrap_or(usize::MAX);
        if shared > self.key.len() || shared.saturating_add(suffix.len()) > MAX_KEY_BYTES {
            return Err("invalid key length");
        }
        if !is_first && suffix <= &self.key[shared..] {
            return Err("keys out of order");
        }
        self.key.truncate(shared);
        self.key.extend_from_slice(suffix);
        self.offset = self.body.len() - decoder.rest().len();
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
