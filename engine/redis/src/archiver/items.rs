//! Incrementally encodes a pinned state as RDB items, for bases, snapshots, exports and backups.
//!
//! Keys are ordered by range, so each range selects its databases again. A part may end within a large collection.

use bytes::Bytes;

use super::keys::KeyWalk;
use crate::archive::rdb::{EncodeOptions, StringEncoder, put_select, value_type};
use crate::collection::{ByteString, Collection, Context, Dump, Namespace, StoredValue, Type};
use crate::command::CommandMachine;
use trilith_store::abort::Abort;
use trilith_store::ranges::RangeDb;
use trilith_store::{Error, Result, Runtime, Storage};

/// One part of a sequence of encoded RDB items. The sequence starts in database 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RdbPart {
    /// The encoded bytes; empty after the last part.
    pub bytes: Vec<u8>,
    /// The number of keys that start in this part.
    pub keys: u64,
}

/// Encodes the keys of a [`KeyWalk`] as RDB items.
pub struct RdbItems<S: Storage, R: Runtime> {
    db: RangeDb<S, R, CommandMachine>,
    pub walk: KeyWalk<S, R>,
    /// Keys that expire at or before this time are omitted.
    now_ms: u64,
    /// The number of expired keys that were omitted.
    pub expired_keys: u64,
    /// Whether any hash encoded so far has a field with a TTL.
    pub has_field_deadlines: bool,
    strings: StringEncoder,
    version: u16,
    database: u8,
    /// The collection currently being encoded.
    collection: Option<Dump>,
}

impl<S: Storage, R: Runtime> RdbItems<S, R> {
    /// Creates an encoder for the keys of `walk` that have not expired at `now_ms`. With 0, all keys are included.
    pub fn new(db: RangeDb<S, R, CommandMachine>, walk: KeyWalk<S, R>, now_ms: u64) -> Self {
        let options = EncodeOptions::default();
        Self {
            db,
            walk,
            now_ms,
            expired_keys: 0,
            has_field_deadlines: false,
            strings: StringEncoder::new(options.compress),
            version: options.version,
            database: 0,
            collection: None,
        }
    }

    /// Overrides the default RDB version and compression.
    pub fn with_options(mut self, options: EncodeOptions) -> Self {
        self.strings = StringEncoder::new(options.compress);
        self.version = options.version;
        self
    }

    /// Replaces `part` with the next one, which has at least `bytes` unless it is the last. Returns false at the end.
    pub async fn next(&mut self, part: &mut RdbPart, bytes: usize) -> Result<bool> {
        part.bytes.clear();
        part.keys = 0;
        while part.bytes.len() < bytes {
            if self.collection.is_some() {
                self.put_page(&mut part.bytes).await?;
            } else if !self.put_key(part).await? {
                break;
            }
        }
        if part.keys == 0 {
            // Encoding a large collection may take long, so release the scan's memtables and files.
            self.walk.pause();
        }
        Ok(!part.bytes.is_empty())
    }

    /// The internal key at which encoding resumes; `None` within a collection and at the end.
    pub fn resume_key(&mut self) -> Option<Bytes> {
        self.walk.pause();
        let key = self.walk.resume_key();
        key.filter(|_| self.collection.is_none()).cloned()
    }

    /// Reads a whole chunked string, given the record that the walk returned for it.
    pub async fn read_chunked(&mut self, namespace: Namespace, record: Bytes) -> Result<Bytes> {
        let context = Context::in_namespace(namespace);
        let stored = StoredValue {
            bytes: record,
            is_large: true,
        };
        let string = ByteString::open(context, stored).map_err(Abort::into_error)?;
        let (mut value, mut remaining) = (Vec::with_capacity(string.size()), 0..string.size());
        while !remaining.is_empty() {
            let mut chunks = self.db.reader(self.walk.pin.seq());
            let page = chunks.run(|chunks| string.page(chunks, &mut remaining));
            value.extend_from_slice(&page.await?);
        }
        Ok(value.into())
    }

    /// Appends the next string, or starts the next collection. Returns false at the end.
    async fn put_key(&mut self, part: &mut RdbPart) -> Result<bool> {
        let Some(record) = self.walk.next().await? else {
            return Ok(false);
        };
        if (1..=self.now_ms).contains(&record.deadline_ms) {
            self.expired_keys += 1;
            return Ok(true);
        }
        part.keys += 1;
        let (out, strings) = (&mut part.bytes, &mut self.strings);
        if self.database != record.namespace.database {
            self.database = record.namespace.database;
            put_select(out, self.database);
        }
        let (kind, is_large) = Type::decode(record.value_type)?;
        if kind == Type::String && !is_large {
            strings.put_key(out, value_type::STRING, record.key, record.deadline_ms);
            strings.put(out, record.value);
            return Ok(true);
        }
        self.has_field_deadlines |= Type::has_field_deadlines(record.value_type);
        let context = Context::in_namespace(record.namespace);
        let stored = StoredValue {
            bytes: Bytes::copy_from_slice(record.value),
            is_large,
        };
        let dump = Dump::open(kind, context, stored).map_err(|abort| match abort {
            Abort::Failed(error) => error,
            _ => Error::corrupt("writing a snapshot", "cannot decode a collection record"),
        })?;
        let dump = dump.with_bounded_pages().with_version(self.version);
        strings.put_key(out, dump.value_type(), record.key, record.deadline_ms);
        dump.put_header(out);
        self.collection = Some(dump);
        Ok(true)
    }

    async fn put_page(&mut self, out: &mut Vec<u8>) -> Result<()> {
        // A fresh lookup for each page, because it caches the chunks that it loads.
        let mut chunks = self.db.reader(self.walk.pin.seq());
        if let Some(dump) = &mut self.collection
            && !chunks
                .run(|chunks| dump.put_page(chunks, &mut self.strings, out))
                .await?
        {
            self.collection = None;
        }
        Ok(())
    }
}
