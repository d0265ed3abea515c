//! Opens hashes for commands that read many of their fields, so that expired fields cost these commands nothing.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::builds::Sources;
use super::{Computed, State, Stop, Value};
use crate::archive::rdb::Piece;
use crate::collection::{
    Collection, FieldSearch, Fill, Hash, Home, LiveFields, Nodes, Page, Pager, PersistentFields,
    Type,
};
use crate::command::keyspace::internal_key;
use crate::command::{SEMANTICS_0_3, Search};

impl State<'_> {
    /// Opens a hash to read all of it, or random fields. May end the run with a request for a [`Search`].
    #[inline]
    pub(in crate::command) fn open_live(&mut self, key: &Bytes) -> Result<LiveFields, Stop> {
        let hash = self.open::<Hash>(key)?.into_inner();
        let persistent = match hash.needs_search() {
            true => self.persistent_fields(self.home(key), key, &hash)?,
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
        match has_expired && value.is_large && self.scope.bounds.semantics >= SEMANTICS_0_3 {
            true => self.open_live(key).map(Some),
            false => Ok(None),
        }
    }

    /// Sets `to` to a copy of the live fields of `value`, which `from` has.
    pub(in crate::command) fn put_live_copy(
        &mut self,
        from: (Home, &Bytes),
        value: Value,
        fields: LiveFields,
        to: &Bytes,
    ) -> Result<(), Stop> {
        let (deadline_ms, mut pager) = (value.deadline_ms, Pager::default());
        let in_steps = self.builds_at(fields.hash().bytes());
        let mut pages = move |nodes: &dyn Nodes| {
            let page = fields.page_of_fields(nodes, &mut pager, !in_steps)?;
            Ok(Page::of(Piece::Hash, page))
        };
        if in_steps {
            let sources = Sources(vec![(from.0, from.1.clone(), Some(value))]);
            let computed = Computed {
                of: Type::Hash,
                parameters: (),
                pages,
                merge: None,
            };
            return self
                .store_computed(to, deadline_ms, sources, computed)
                .map(drop);
        }
        let mut copy = self.create::<Hash>(to);
        copy.expire_at(deadline_ms);
        while let Some(page) = pages(self)? {
            copy.fill(self, &page)?;
        }
        self.save(copy)
    }

    #[inline]
    fn live_fields(
        &self,
        hash: Hash,
        persistent: Option<PersistentFields>,
    ) -> Result<LiveFields, Abort> {
        if self.scope.bounds.semantics < SEMANTICS_0_3 {
            return Ok(LiveFields::legacy(hash));
        }
        if self.is_trial && hash.expired_len() > 0 {
            return Err(Abort::OverQuota);
        }
        Ok(LiveFields::new(hash, persistent))
    }

    /// The persistent fields of the hash at `key`. `None` if they have to be found by a walk in place.
    #[cold]
    fn persistent_fields(
        &mut self,
        home: Home,
        key: &Bytes,
        hash: &Hash,
    ) -> Result<Option<PersistentFields>, Abort> {
        let place = internal_key(home, key);
        let (Some(searches), Some((bytes, meta))) =
            (&self.searches, self.transient_record(&place)?)
        else {
            return Ok(None);
        };
        let value = Value::stored(bytes, meta)?;
        let id = (home, value.id().unwrap_or(0));
        // Two overlays can give equal headers to different contents.
        let is_stored = self.changes.written(&place).is_none();
        let header = is_stored.then_some(value.bytes);
        let (earlier, may_search) = searches.results.of(id);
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
            written: self.written_nodes(|node| (node.home, node.collection) == id)?,
        };
        if let Some(searches) = &mut self.searches {
            searches.wanted = Some(Box::new(search));
        }
        Err(Abort::OverQuota)
    }
}
