//! Opens hashes for commands that read many fields, so that these commands do not pay for expired fields.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::builds::Sources;
use super::{LargeResult, State, Stop, Value};
use crate::archive::rdb::Piece;
use crate::collection::{
    AppendPage, Chunks, Collection, FieldSearch, Hash, LiveFields, Namespace, Page, Pager,
    PersistentFields, Type,
};
use crate::command::keyspace::internal_key;
use crate::command::{SEMANTICS_0_3, Search};

impl State<'_> {
    /// Opens a hash to read all of it, or random fields. May abort the run to request a [`Search`].
    #[inline]
    pub(in crate::command) fn open_live(&mut self, key: &Bytes) -> Result<LiveFields, Stop> {
        let hash = self.open::<Hash>(key)?.into_inner();
        let persistent = match hash.needs_search() {
            true => self.persistent_fields(self.namespace(key), key, &hash)?,
            false => None,
        };
        Ok(self.live_fields(hash, persistent)?)
    }

    /// Opens a hash for a read that examines a bounded part of it.
    pub(in crate::command) fn open_live_part(&mut self, key: &Bytes) -> Result<LiveFields, Stop> {
        let hash = self.open::<Hash>(key)?.into_inner();
        Ok(self.live_fields(hash, None)?)
    }

    /// The live fields of the value at `key`, if that is a large hash with expired fields.
    pub(in crate::command) fn live_part_of(
        &mut self,
        key: &Bytes,
        value: &Value,
    ) -> Result<Option<LiveFields>, Stop> {
        let has_expired = (1..=self.scope.now_ms).contains(&value.field_deadline_ms());
        match has_expired && value.is_large && self.scope.params.semantics >= SEMANTICS_0_3 {
            true => self.open_live(key).map(Some),
            false => Ok(None),
        }
    }

    /// Sets `to` to a copy of the live fields of `value`, the value of `from`.
    pub(in crate::command) fn put_live_copy(
        &mut self,
        from: (Namespace, &Bytes),
        value: Value,
        fields: LiveFields,
        to: &Bytes,
    ) -> Result<(), Stop> {
        let (deadline_ms, mut pager) = (value.deadline_ms, Pager::default());
        let is_incremental = self.should_build(fields.hash().bytes());
        let mut pages = move |chunks: &dyn Chunks| {
            let page = fields.page_with_deadlines(chunks, &mut pager, !is_incremental)?;
            Ok(Page::from_elements(Piece::Hash, page))
        };
        if is_incremental {
            let sources = Sources(vec![(from.0, from.1.clone(), Some(value))]);
            let computed = LargeResult {
                kind: Type::Hash,
                parameters: (),
                pages,
                merge: None,
            };
            self.store_computed(to, deadline_ms, sources, computed)?;
            return Ok(());
        }
        let mut copy = self.create::<Hash>(to);
        copy.expire_at(deadline_ms);
        while let Some(page) = pages(self)? {
            copy.append_page(self, &page)?;
        }
        self.save(copy)
    }

    #[inline]
    fn live_fields(
        &self,
        hash: Hash,
        persistent: Option<PersistentFields>,
    ) -> Result<LiveFields, Abort> {
        if self.scope.params.semantics < SEMANTICS_0_3 {
            return Ok(LiveFields::legacy(hash));
        }
        if self.may_stop_on_expired && hash.expired_len() > 0 {
            return Err(Abort::OverQuota);
        }
        Ok(LiveFields::new(hash, persistent))
    }

    /// The persistent fields of the hash at `key`, or `None` if they must be found by an inline scan.
    #[cold]
    fn persistent_fields(
        &mut self,
        namespace: Namespace,
        key: &Bytes,
        hash: &Hash,
    ) -> Result<Option<PersistentFields>, Abort> {
        let record_key = internal_key(namespace, key);
        let (Some(searches), Some((bytes, meta))) =
            (&self.searches, self.transient_record(&record_key)?)
        else {
            return Ok(None);
        };
        let value = Value::from_stored(bytes, meta)?;
        let id = (namespace, value.id().unwrap_or(0));
        // Only a stored header identifies the hash's contents: on two overlays, equal headers can have different contents.
        let is_stored = self.changes.pending_value(&record_key).is_none();
        let header = is_stored.then_some(value.bytes);
        let (earlier, may_search) = searches.results.get(id);
        if let Some(earlier) = earlier {
            if is_stored && earlier.header == header {
                return Ok(Some(earlier.fields.clone()));
            }
            if let Some(fields) = hash.revalidate(self, &earlier.fields)? {
                return Ok(Some(fields));
            }
        }
        if !may_search {
            return Ok(None);
        }
        let search = Search {
            hash: id,
            header,
            fields: FieldSearch::new(hash.clone()),
            written: self.written_chunks(|chunk| (chunk.namespace, chunk.collection) == id)?,
        };
        if let Some(searches) = &mut self.searches {
            searches.requested = Some(Box::new(search));
        }
        Err(Abort::OverQuota)
    }
}
