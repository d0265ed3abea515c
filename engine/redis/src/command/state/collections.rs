//! Opens and saves collections, and moves values of any type between keys.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;

use super::builds::Sources;
use super::write::{Replaced, journal_deadline};
use super::{State, Stop, Value};
use crate::archive::aof::encode;
use crate::collection::{self, Collection, Context, Expiring, Home, NodeKey, Saved, Stored, Type};
use crate::command::build::Content;
use crate::command::events::{DELETED, EventKind, UNNAMED};
use crate::command::keyspace::internal_key;
use crate::command::{METERED_SINCE, Quota, Reply, SEMANTICS_0_3};
use trilith_store::ranges::WriteOp;

const NOT_UPGRADED: Reply =
    Reply::error("ERR hash fields cannot have a TTL until every node of the cluster is upgraded");

/// A collection that a command works on. Nothing changes until it is [saved](State::save).
pub struct Open<'k, C> {
    collection: C,
    target: Target<'k>,
}

/// The key that a collection is saved to.
pub(super) struct Target<'k> {
    pub key: &'k Bytes,
    pub home: Home,
    pub origin: Origin,
    pub deadline_ms: u64,
    /// The record that the collection was opened from.
    pub read: Option<Replaced>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The key had the collection.
    Found,
    /// The key did not exist.
    Absent,
    /// The collection replaces whatever the key has.
    Created,
}

impl<C> Open<'_, C> {
    /// Whether the key had it when it was opened.
    pub fn exists(&self) -> bool {
        self.target.origin == Origin::Found
    }

    /// The collection, only to be read.
    pub fn into_inner(self) -> C {
        self.collection
    }

    /// Gives a collection that was [created](State::create) a deadline; 0 for never.
    pub fn expire_at(&mut self, deadline_ms: u64) {
        self.target.deadline_ms = deadline_ms;
    }
}

impl<C> Deref for Open<'_, C> {
    type Target = C;

    fn deref(&self) -> &C {
        &self.collection
    }
}

impl<C> DerefMut for Open<'_, C> {
    fn deref_mut(&mut self) -> &mut C {
        &mut self.collection
    }
}

impl State<'_> {
    /// The collection at `key`; an empty one if the key does not exist.
    ///
    /// # Errors
    /// WRONGTYPE, and those of [`State::get`].
    pub fn open<'k, C: Collection>(&mut self, key: &'k Bytes) -> Result<Open<'k, C>, Stop> {
        let (open, expiring) = self.open_timeless(key)?;
        self.depend_on(key, expiring.has_expired(), expiring.next_ms);
        Ok(open)
    }

    /// The same, but the caller records how its reply depends on the deadlines of elements.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn open_timeless<'k, C: Collection>(
        &mut self,
        key: &'k Bytes,
    ) -> Result<(Open<'k, C>, Expiring), Stop> {
        let mut target = self.target(key, Origin::Absent);
        let context = self.context(target.home, key);
        // The handle of a hash finds out by itself whether all of its fields have expired.
        let found = match C::TYPE {
            Type::Hash => self.get_stored(target.home, key)?,
            _ => self.get_at(target.home, key)?,
        };
        let mut collection = match found {
            None => C::new(context),
            Some(value) if value.of != C::TYPE => return Err(Reply::WRONG_TYPE.into()),
            Some(value) => {
                (target.origin, target.deadline_ms) = (Origin::Found, value.deadline_ms);
                target.read = Some(Replaced::of(&value));
                C::open(context, value.into_collection())?
            }
        };
        let expiring = collection.hide_expired(self, self.scope.now_ms)?;
        if expiring.has_expired()
            && collection.is_empty()
            && self.scope.bounds.semantics >= SEMANTICS_0_3
        {
            self.depend_on(key, true, None);
            target = self.target(key, Origin::Absent);
            collection = C::new(self.context(target.home, key));
        }
        Ok((Open { collection, target }, expiring))
    }

    /// An empty collection. Saving it replaces whatever `key` has, and its deadline.
    pub fn create<'k, C: Collection>(&mut self, key: &'k Bytes) -> Open<'k, C> {
        let target = self.target(key, Origin::Created);
        let collection = C::new(self.context(target.home, key));
        Open { collection, target }
    }

    /// Writes a collection's changes, with the event of the command's row. The key of an empty one is removed.
    ///
    /// # Errors
    /// They exceed the quota; and those of [`State::get`].
    pub fn save<C: Collection>(&mut self, open: Open<'_, C>) -> Result<(), Stop> {
        let event = self.row.and_then(|row| row.event);
        self.save_as(open, event.as_slice())
    }

    /// As [`State::save`], with these events.
    ///
    /// # Errors
    /// As [`State::save`].
    pub fn save_as<C: Collection>(
        &mut self,
        open: Open<'_, C>,
        events: &[EventKind],
    ) -> Result<(), Stop> {
        let Open { collection, target } = open;
        if !collection.is_changed() && target.origin != Origin::Created {
            return Ok(());
        }
        let saved = collection.save(&mut || self.new_id(target.home.range))?;
        self.store(&target, C::TYPE, saved, events)
    }

    /// Saves a collection. If only bookkeeping in its nodes has changed, which the AOF lacks too, the key's record stays as it
    /// is. That is then no change for WATCH or tracking, and a script or build that overlaps it may undo it.
    pub(in crate::command) fn save_bookkeeping<C: Collection>(
        &mut self,
        open: Open<'_, C>,
    ) -> Result<(), Stop> {
        let Open { collection, target } = open;
        if !collection.is_changed() {
            return Ok(());
        }
        let saved = collection.save(&mut || self.new_id(target.home.range))?;
        let before = self.record(&internal_key(target.home, target.key))?;
        let unchanged = saved
            .record
            .as_ref()
            .filter(|new| before.is_some_and(|(old, _)| new.has_shape_of(&old)));
        match unchanged
            .and_then(Stored::id)
            .filter(|_| saved.journal_bytes == 0)
        {
            Some(id) => self.put_nodes(target.home, id, saved.nodes),
            None => self.store(&target, C::TYPE, saved, &[])?,
        }
        Ok(())
    }

    pub(super) fn target<'k>(&self, key: &'k Bytes, origin: Origin) -> Target<'k> {
        Target {
            key,
            home: self.home(key),
            origin,
            deadline_ms: 0,
            read: None,
        }
    }

    fn context(&mut self, home: Home, key: &Bytes) -> Context {
        Context {
            key: key.clone(),
            seed: self.random.next(),
            journals: self.scope.journals,
            has_stand_ins: self.scope.bounds.semantics >= SEMANTICS_0_3,
            ..self.unseeded_context(home)
        }
    }

    /// The context of a handle that creates no hash table and keeps no journal.
    pub(super) fn unseeded_context(&self, home: Home) -> Context {
        Context {
            home,
            limits: self.scope.bounds.limits,
            is_legacy: self.scope.bounds.semantics < METERED_SINCE,
            ..Context::default()
        }
    }

    pub(super) fn store(
        &mut self,
        target: &Target<'_>,
        of: Type,
        saved: Saved,
        events: &[EventKind],
    ) -> Result<(), Stop> {
        let (home, key, deadline_ms) = (target.home, target.key, target.deadline_ms);
        let is_new = target.origin != Origin::Found;
        let Some(record) = saved.record else {
            if self.remove(home, key)? {
                for &event in events.iter().filter(|_| !is_new).chain([&DELETED]) {
                    self.notify_at(home, key, event, None);
                }
            }
            return Ok(());
        };
        let id = record.id();
        let lengths = saved
            .nodes
            .iter()
            .map(|(_, bytes)| bytes.as_ref().map_or(0, Bytes::len));
        self.check_saved(lengths.chain([record.bytes.len()]))?;
        self.put_nodes(home, id.unwrap_or(0), saved.nodes);
        let value = Value::of_record(of, record, deadline_ms);
        // Older members would store the effects of a script without being able to read them.
        if self.scope.logs_effects
            && self.scope.bounds.semantics < METERED_SINCE
            && value.field_deadline_ms() != 0
        {
            return Err(NOT_UPGRADED.into());
        }
        let replaced = self.replace_known(home, key, Some(value), target.read)?;
        self.discard(home, replaced.filter(|replaced| replaced.collection != id))?;
        self.journal(home, saved.journal_bytes, |out| {
            if is_new && replaced.is_some() {
                encode::del(out, key);
            }
            out.extend_from_slice(&saved.journal);
            if is_new && deadline_ms != 0 {
                journal_deadline(out, key, deadline_ms);
            }
        });
        for &event in if events.is_empty() {
            &[UNNAMED]
        } else {
            events
        } {
            self.notify_at(home, key, event, Some(of));
        }
        Ok(())
    }

    /// Writes or deletes nodes.
    pub(super) fn put_nodes(
        &mut self,
        home: Home,
        collection: u64,
        nodes: impl IntoIterator<Item = (u64, Option<Bytes>)>,
    ) {
        for (node, bytes) in nodes {
            let place = NodeKey {
                home,
                collection,
                node,
            }
            .internal_key();
            match bytes {
                Some(bytes) => self.put_plain(&place, bytes),
                None => self.changes.write(&place, WriteOp::Delete),
            }
        }
    }

    /// Sets `to` to a copy of a value, which `from` has or has just had.
    pub(in crate::command) fn put_copy(
        &mut self,
        from: (Home, &Bytes),
        value: Value,
        to: &Bytes,
    ) -> Result<(), Stop> {
        if self.copy_in_steps(from, &value, to)? {
            return Ok(());
        }
        if value.of == Type::String {
            return Ok(self.put(to, self.assemble(from.0, value)?)?);
        }
        let target = Target {
            deadline_ms: value.deadline_ms,
            ..self.target(to, Origin::Created)
        };
        let (from, to) = (self.context(from.0, from.1), self.context(target.home, to));
        let (of, range) = (value.of, target.home.range);
        // The copy reads through this state, so its id is only taken afterwards.
        let mut next_id = || Ok(self.census(range)?.last_id + 1);
        let quota = self.scope.bounds.quota;
        let max_bytes = match quota {
            Quota::Memory(_) => usize::MAX,
            Quota::Saved(bytes) => bytes,
        };
        let copy = collection::copy(
            of,
            self,
            from,
            value.into_collection(),
            to,
            max_bytes,
            &mut next_id,
        )?;
        let copy = copy.ok_or_else(|| quota.refusal())?;
        if copy.record.as_ref().is_some_and(|record| record.is_large) {
            self.new_id(range)?;
        }
        let event = self.row.and_then(|row| row.event);
        self.store(&target, of, copy, event.as_slice())
    }

    /// [`Self::put_copy`] for a large value. False if it is small, or cannot be copied in steps.
    fn copy_in_steps(
        &mut self,
        (home, from): (Home, &Bytes),
        value: &Value,
        to: &Bytes,
    ) -> Result<bool, Stop> {
        let header = value.clone().into_collection();
        let bytes = match value.of {
            Type::String => self.string_of(home, value.clone())?.len(),
            _ => header.total_bytes(),
        };
        if value.is_large && self.builds_at(bytes) {
            let sources = Sources(vec![(home, from.clone(), Some(value.clone()))]);
            let draft = self.build(
                self.home(to),
                value.of,
                sources,
                &(),
                Content::Nodes(home, header),
            )?;
            return self.link(to, value.deadline_ms, &draft).map(|()| true);
        }
        Ok(false)
    }

    /// Moves the value of `from` to another key. Within a range its nodes stay where they are.
    pub(in crate::command) fn rename(
        &mut self,
        from: &Bytes,
        value: Value,
        to: &Bytes,
    ) -> Result<(), Stop> {
        let (home, of) = (self.home(from), value.of);
        if value.is_whole_string() || self.home(to) != home {
            self.delete(from)?;
            return self.put_copy((home, from), value, to);
        }
        self.replace(home, from, None)?;
        let replaced = self.replace(home, to, Some(value))?;
        self.journal(home, from.len() + to.len(), |out| {
            encode::command(out, &[&b"RENAME"[..], from, to])
        });
        self.notify_at(home, from, ('g', "rename_from"), None);
        self.notify_at(home, to, ('g', "rename_to"), Some(of));
        Ok(self.discard(home, replaced)?)
    }
}
