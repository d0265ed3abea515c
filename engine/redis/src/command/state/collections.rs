//! Opens and saves collections, and moves values of any type between keys.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;

use super::builds::Sources;
use super::write::{OldRecord, journal_deadline};
use super::{State, Stop, Value};
use crate::archive::aof::encode;
use crate::collection::{
    self, ChunkKey, Collection, Context, ElementExpiry, Namespace, SavedChanges, StoredValue, Type,
};
use crate::command::incremental::build::BuildInput;
use crate::command::keyspace::events::{DELETED, EventKind, UNNAMED};
use crate::command::keyspace::internal_key;
use crate::command::{METERED_SINCE, Quota, Reply, SEMANTICS_0_3};
use trilith_store::ranges::WriteOp;

const NOT_UPGRADED: Reply =
    Reply::error("ERR hash fields cannot have a TTL until every node of the cluster is upgraded");

/// A collection that a command works on. Nothing changes until it is [saved](State::save).
pub struct OpenCollection<'k, C> {
    collection: C,
    target: Target<'k>,
}

/// The key that a collection is saved to.
pub(super) struct Target<'k> {
    pub key: &'k Bytes,
    pub namespace: Namespace,
    pub origin: Origin,
    pub deadline_ms: u64,
    /// The record that the collection was opened from.
    pub original: Option<OldRecord>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The collection was opened from an existing key.
    Existing,
    /// The key did not exist.
    Absent,
    /// The collection replaces any existing value.
    Created,
}

impl<C> OpenCollection<'_, C> {
    /// Whether the key existed when the collection was opened.
    pub fn exists(&self) -> bool {
        self.target.origin == Origin::Existing
    }

    /// Returns the collection for read-only use.
    pub fn into_inner(self) -> C {
        self.collection
    }

    /// Sets the deadline of a [created](State::create) collection; 0 for never.
    pub fn expire_at(&mut self, deadline_ms: u64) {
        self.target.deadline_ms = deadline_ms;
    }
}

impl<C> Deref for OpenCollection<'_, C> {
    type Target = C;

    fn deref(&self) -> &C {
        &self.collection
    }
}

impl<C> DerefMut for OpenCollection<'_, C> {
    fn deref_mut(&mut self) -> &mut C {
        &mut self.collection
    }
}

impl State<'_> {
    /// Opens the collection at `key`, or an empty one if the key does not exist.
    ///
    /// # Errors
    /// WRONGTYPE, and the errors of [`State::get`].
    pub fn open<'k, C: Collection>(
        &mut self,
        key: &'k Bytes,
    ) -> Result<OpenCollection<'k, C>, Stop> {
        let (open, expiring) = self.open_untracked(key)?;
        self.track_expiry(key, expiring.has_expired(), expiring.next_ms);
        Ok(open)
    }

    /// Like [`Self::open`], but the caller must record how its reply depends on the deadlines of elements.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn open_untracked<'k, C: Collection>(
        &mut self,
        key: &'k Bytes,
    ) -> Result<(OpenCollection<'k, C>, ElementExpiry), Stop> {
        let mut target = self.target(key, Origin::Absent);
        let context = self.context(target.namespace, key);
        // A hash's handle detects by itself whether all of its fields have expired.
        let found = match C::TYPE {
            Type::Hash => self.get_stored(target.namespace, key)?,
            _ => self.get_at(target.namespace, key)?,
        };
        let mut collection = match found {
            None => C::new(context),
            Some(value) if value.kind != C::TYPE => return Err(Reply::WRONG_TYPE.into()),
            Some(value) => {
                (target.origin, target.deadline_ms) = (Origin::Existing, value.deadline_ms);
                target.original = Some(OldRecord::of(&value));
                C::open(context, value.into_stored())?
            }
        };
        let expiring = collection.hide_expired(self, self.scope.now_ms)?;
        if expiring.has_expired()
            && collection.is_empty()
            && self.scope.params.semantics >= SEMANTICS_0_3
        {
            self.track_expiry(key, true, None);
            target = self.target(key, Origin::Absent);
            collection = C::new(self.context(target.namespace, key));
        }
        Ok((OpenCollection { collection, target }, expiring))
    }

    /// Creates an empty collection. Saving it replaces any value at `key`, and its deadline.
    pub fn create<'k, C: Collection>(&mut self, key: &'k Bytes) -> OpenCollection<'k, C> {
        let target = self.target(key, Origin::Created);
        let collection = C::new(self.context(target.namespace, key));
        OpenCollection { collection, target }
    }

    /// Writes a collection's changes, with the event from the command's row. Removes the key if the collection is empty.
    ///
    /// # Errors
    /// If the changes exceed the quota, and the errors of [`State::get`].
    pub fn save<C: Collection>(&mut self, open: OpenCollection<'_, C>) -> Result<(), Stop> {
        let event = self.spec.and_then(|row| row.event);
        self.save_as(open, event.as_slice())
    }

    /// As [`State::save`], with these events.
    ///
    /// # Errors
    /// As [`State::save`].
    pub fn save_as<C: Collection>(
        &mut self,
        open: OpenCollection<'_, C>,
        events: &[EventKind],
    ) -> Result<(), Stop> {
        let OpenCollection { collection, target } = open;
        if !collection.is_changed() && target.origin != Origin::Created {
            return Ok(());
        }
        let saved = collection.save(&mut || self.new_id(target.namespace.range))?;
        self.store(&target, C::TYPE, saved, events)
    }

    /// Saves a collection. If only chunk metadata that the AOF omits has changed (a consumer's seen time), the key's record
    /// is not rewritten. WATCH and tracking then see no change, and a concurrent script or build may undo the update.
    pub(in crate::command) fn save_bookkeeping<C: Collection>(
        &mut self,
        open: OpenCollection<'_, C>,
    ) -> Result<(), Stop> {
        let OpenCollection { collection, target } = open;
        if !collection.is_changed() {
            return Ok(());
        }
        let saved = collection.save(&mut || self.new_id(target.namespace.range))?;
        let before = self.record(&internal_key(target.namespace, target.key))?;
        let is_unchanged =
            |new: &&StoredValue| before.is_some_and(|(old, _)| new.eq_ignoring_changes(&old));
        let id = saved
            .record
            .as_ref()
            .filter(is_unchanged)
            .and_then(StoredValue::id);
        match id.filter(|_| saved.journal_bytes == 0) {
            Some(id) => self.put_chunks(target.namespace, id, saved.chunks),
            None => self.store(&target, C::TYPE, saved, &[])?,
        }
        Ok(())
    }

    pub(super) fn target<'k>(&self, key: &'k Bytes, origin: Origin) -> Target<'k> {
        Target {
            key,
            namespace: self.namespace(key),
            origin,
            deadline_ms: 0,
            original: None,
        }
    }

    fn context(&mut self, namespace: Namespace, key: &Bytes) -> Context {
        Context {
            key: key.clone(),
            seed: self.random.next(),
            has_journal: self.scope.has_journal,
            has_dummy_entries: self.scope.params.semantics >= SEMANTICS_0_3,
            ..self.unseeded_context(namespace)
        }
    }

    /// The context of a handle that creates no hash table and keeps no journal.
    pub(super) fn unseeded_context(&self, namespace: Namespace) -> Context {
        Context {
            namespace,
            limits: self.scope.params.limits,
            is_legacy: self.scope.params.semantics < METERED_SINCE,
            ..Context::default()
        }
    }

    pub(super) fn store(
        &mut self,
        target: &Target<'_>,
        kind: Type,
        saved: SavedChanges,
        events: &[EventKind],
    ) -> Result<(), Stop> {
        let (namespace, key, deadline_ms) = (target.namespace, target.key, target.deadline_ms);
        let is_new = target.origin != Origin::Existing;
        let Some(record) = saved.record else {
            if self.remove(namespace, key)? {
                for &event in events.iter().filter(|_| !is_new).chain([&DELETED]) {
                    self.notify_at(namespace, key, event, None);
                }
            }
            return Ok(());
        };
        let id = record.id();
        let chunks = saved.chunks.iter();
        let lengths = chunks.map(|(_, bytes)| bytes.as_ref().map_or(0, Bytes::len));
        self.check_saved(lengths.chain([record.bytes.len()]))?;
        self.put_chunks(namespace, id.unwrap_or(0), saved.chunks);
        let value = Value::from_record(kind, record, deadline_ms);
        // Members on older versions would store the effects of a script without being able to read them.
        if self.scope.logs_effects
            && self.scope.params.semantics < METERED_SINCE
            && value.field_deadline_ms() != 0
        {
            return Err(NOT_UPGRADED.into());
        }
        let replaced = self.replace_known(namespace, key, Some(value), target.original)?;
        self.discard(namespace, replaced.filter(|old| old.collection != id))?;
        self.journal(namespace, saved.journal_bytes, |out| {
            if is_new && replaced.is_some() {
                encode::del(out, key);
            }
            out.extend_from_slice(&saved.journal);
            if is_new && deadline_ms != 0 {
                journal_deadline(out, key, deadline_ms);
            }
        });
        for &event in events.iter().chain(events.is_empty().then_some(&UNNAMED)) {
            self.notify_at(namespace, key, event, Some(kind));
        }
        Ok(())
    }

    pub(super) fn put_chunks(
        &mut self,
        namespace: Namespace,
        collection: u64,
        chunks: impl IntoIterator<Item = (u64, Option<Bytes>)>,
    ) {
        for (chunk, bytes) in chunks {
            let key = ChunkKey {
                namespace,
                collection,
                chunk,
            };
            match bytes {
                Some(bytes) => self.put_plain(&key.internal_key(), bytes),
                None => self.changes.write(&key.internal_key(), WriteOp::Delete),
            }
        }
    }

    /// Sets `to` to a copy of `value`, the current or just deleted value of `from`.
    pub(in crate::command) fn put_copy(
        &mut self,
        from: (Namespace, &Bytes),
        value: Value,
        to: &Bytes,
    ) -> Result<(), Stop> {
        if self.copy_incrementally(from, &value, to)? {
            return Ok(());
        }
        if value.kind == Type::String {
            return Ok(self.put(to, self.assemble(from.0, value)?)?);
        }
        let target = Target {
            deadline_ms: value.deadline_ms,
            ..self.target(to, Origin::Created)
        };
        let from = self.context(from.0, from.1);
        let to = self.context(target.namespace, to);
        let (kind, range) = (value.kind, target.namespace.range);
        // The copy borrows this state for reading, so its id is only allocated afterwards.
        let mut next_id = || Ok(self.range_meta(range)?.last_id + 1);
        let quota = self.scope.params.quota;
        let max_bytes = match quota {
            Quota::Memory(_) => usize::MAX,
            Quota::SavedBytes(bytes) => bytes,
        };
        let stored = value.into_stored();
        let copy = collection::copy(kind, self, from, stored, to, max_bytes, &mut next_id)?;
        let copy = copy.ok_or_else(|| quota.error_reply())?;
        if copy.record.as_ref().is_some_and(|record| record.is_large) {
            self.new_id(range)?;
        }
        let event = self.spec.and_then(|row| row.event);
        self.store(&target, kind, copy, event.as_slice())
    }

    /// [`Self::put_copy`] for a large value. Returns false if the value is small, or cannot be copied incrementally.
    fn copy_incrementally(
        &mut self,
        (namespace, from): (Namespace, &Bytes),
        value: &Value,
        to: &Bytes,
    ) -> Result<bool, Stop> {
        let header = value.clone().into_stored();
        let bytes = match value.kind {
            Type::String => self.string_of(namespace, value.clone())?.len(),
            _ => header.total_bytes(),
        };
        if value.is_large && self.should_build(bytes) {
            let sources = Sources(vec![(namespace, from.clone(), Some(value.clone()))]);
            let input = BuildInput::Chunks(namespace, header);
            let draft = self.build(self.namespace(to), value.kind, sources, &(), input)?;
            return self.link(to, value.deadline_ms, &draft).map(|()| true);
        }
        Ok(false)
    }

    /// Moves the value of `from` to another key. Within a range, its chunks are not copied.
    pub(in crate::command) fn rename(
        &mut self,
        from: &Bytes,
        value: Value,
        to: &Bytes,
    ) -> Result<(), Stop> {
        let (namespace, kind) = (self.namespace(from), value.kind);
        if value.is_whole_string() || self.namespace(to) != namespace {
            self.delete(from)?;
            return self.put_copy((namespace, from), value, to);
        }
        self.replace(namespace, from, None)?;
        let replaced = self.replace(namespace, to, Some(value))?;
        self.journal(namespace, from.len() + to.len(), |out| {
            encode::command(out, &[&b"RENAME"[..], from, to])
        });
        self.notify_at(namespace, from, ('g', "rename_from"), None);
        self.notify_at(namespace, to, ('g', "rename_to"), Some(kind));
        Ok(self.discard(namespace, replaced)?)
    }
}
