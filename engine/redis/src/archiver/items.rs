//! Encodes a pinned state as the items of an RDB file, a part at a time: for bases, snapshots, exports and backups.
//!
//! Keys come range by range, so a database is selected again in each. A part may end within a large collection.

use bytes::Bytes;

use super::keys::KeyWalk;
use crate::archive::rdb::{EncodeOptions, Strings, put_select, value_type};
use crate::collection::{ByteString, Collection, Context, Dump, Home, Stored, Type};
use crate::command::Commands;
use trilith_store::abort::Abort;
use trilith_store::ranges::RangeDb;
use trilith_store::{Error, Result, Runtime, Storage};

/// The next bytes of the items of an RDB file, which begin in database 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RdbPart {
    /// The bytes; none after the last part.
    pub bytes: Vec<u8>,
    /// How many keys begin in them.
    pub keys: u64,
}

/// Encodes the keys of a walk as the items of an RDB file.
pub struct RdbItems<S: Storage, R: Runtime> {
    db: RangeDb<S, R, Commands>,
    pub walk: KeyWalk<S, R>,
    /// Keys with a deadline up to this are left out.
    now_ms: u64,
    /// How many were.
    pub expired: u64,
    /// Whether a hash so far had a field with a deadline.
    pub has_field_deadlines: bool,
    strings: Strings,
    version: u16,
    database: u8,
    /// The collection that is being written.
    collection: Option<Dump>,
}

impl<S: Storage, R: Runtime> RdbItems<S, R> {
    /// The items for the keys of `walk` that have not expired at `now_ms`; with 0 for all.
    pub fn new(db: RangeDb<S, R, Commands>, walk: KeyWalk<S, R>, now_ms: u64) -> Self {
        let strings = Strings::new(EncodeOptions::default().compress);
        Self {
            db,
            walk,
            now_ms,
            expired: 0,
            has_field_deadlines: false,
            strings,
            version: EncodeOptions::default().version,
            database: 0,
            collection: None,
        }
    }

    /// The same for a file with other than the default options.
    pub fn with_options(mut self, options: EncodeOptions) -> Self {
        self.strings = Strings::new(options.compress);
        self.version = options.version;
        self
    }

    /// Replaces `part` by the next, which has at least `bytes` unless it is the last. False if there is none.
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
            // A large collection is being written, which may take long.
            self.walk.pause();
        }
        Ok(!part.bytes.is_empty())
    }

    /// The internal key at which the items continue; `None` within a collection and after the last.
    pub fn rest(&mut self) -> Option<Bytes> {
        self.walk.pause();
        self.walk
            .rest()
            .filter(|_| self.collection.is_none())
            .cloned()
    }

    /// Reads the whole of a chunked string, given the record that the walk returned for it.
    pub async fn read_chunked(&mut self, home: Home, record: Bytes) -> Result<Bytes> {
        let context = Context {
            home,
            ..Context::default()
        };
        let stored = Stored {
            bytes: record,
            is_large: true,
        };
        let string = ByteString::open(context, stored).map_err(Abort::into_error)?;
        let (mut value, mut left) = (Vec::with_capacity(string.size()), 0..string.size());
        while !left.is_empty() {
            let mut nodes = self.db.lookups(self.walk.pin.seq());
            value.extend_from_slice(&nodes.run(|nodes| string.page(nodes, &mut left)).await?);
        }
        Ok(value.into())
    }

    /// Appends the next string, or begins the next collection. False after the last.
    async fn put_key(&mut self, part: &mut RdbPart) -> Result<bool> {
        let Some(record) = self.walk.next().await? else {
            return Ok(false);
        };
        if (1..=self.now_ms).contains(&record.deadline_ms) {
            self.expired += 1;
            return Ok(true);
        }
        part.keys += 1;
        let (out, strings) = (&mut part.bytes, &mut self.strings);
        if self.database != record.home.database {
            self.database = record.home.database;
            put_select(out, self.database);
        }
        let (of, is_large) = Type::of(record.of)?;
        if of == Type::String && !is_large {
            strings.put_key(out, value_type::STRING, record.key, record.deadline_ms);
            strings.put(out, record.value);
            return Ok(true);
        }
        self.has_field_deadlines |= Type::has_field_deadlines(record.of);
        let context = Context {
            home: record.home,
            ..Context::default()
        };
        let stored = Stored {
            bytes: Bytes::copy_from_slice(record.value),
            is_large,
        };
        let dump = Dump::open(of, context, stored).map_err(|halt| match halt {
            Abort::Failed(error) => error,
            _ => Error::corrupt("writing a snapshot", "cannot decode a collection record"),
        })?;
        let dump = dump.with_bounded_pages().in_version(self.version);
        strings.put_key(out, dump.value_type(), record.key, record.deadline_ms);
        dump.put_head(out);
        self.collection = Some(dump);
        Ok(true)
    }

    async fn put_page(&mut self, out: &mut Vec<u8>) -> Result<()> {
        // New for each page, as it keeps the nodes that it loads.
        let mut nodes = self.db.lookups(self.walk.pin.seq());
        if let Some(dump) = &mut self.collection
            && !nodes
                .run(|nodes| dump.put_page(nodes, &mut self.strings, out))
                .await?
        {
            self.collection = None;
        }
        Ok(())
    }
}
