//! Plans and links values that are [built incrementally](crate::command::incremental::build), and applies the increments.

use std::hash::Hash;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::sorted::SortedSet;
use xxhash_rust::xxh3::Xxh3Default;

use super::collections::{Origin, Target};
use super::{State, Stop, Value, is_alive};
use crate::collection::{
    self, Chunks, Merge, Namespace, ReadPages, SavedChanges, Type, ValueBuilder,
};
use crate::command::incremental::build::{
    BUILD_PROGRESS_CHUNK, BuildIncrement, BuildInput, BuildPlan, BuildProgress,
};
use crate::command::keyspace::events::{EventKind, SET};
use crate::command::keyspace::{garbage_key, internal_key, range_meta_key};
use crate::command::parse::elements::NOT_A_SCORE;
use crate::command::{ListOrder, Placeholder, RangeMeta, Reply};

/// The keys that a large result is computed from, with their records.
pub(in crate::command) struct Sources(pub(super) Vec<(Namespace, Bytes, Option<Value>)>);

/// A large result that a command computes page by page.
pub(in crate::command) struct LargeResult<H, R> {
    pub kind: Type,
    /// Everything that the result depends on besides the command's name and its sources.
    pub parameters: H,
    pub pages: R,
    pub merge: Option<Merge>,
}

/// `Hash` as a trait object, so that planning a build is compiled once.
pub(in crate::command) trait Parameters {
    fn hash_into(&self, hasher: &mut Xxh3Default);
}

impl<T: Hash> Parameters for T {
    fn hash_into(&self, hasher: &mut Xxh3Default) {
        self.hash(hasher);
    }
}

impl State<'_> {
    /// Returns the sources of a command that processes `bytes`, if it should run incrementally.
    pub(in crate::command) fn large_sources(
        &self,
        bytes: u64,
        keys: &[Bytes],
    ) -> Result<Option<Sources>, Abort> {
        if !self.should_build(bytes) {
            return Ok(None);
        }
        let mut sources = Vec::new();
        for key in keys {
            let namespace = self.namespace(key);
            let record = self.record(&internal_key(namespace, key))?;
            let record = record.filter(|(_, meta)| is_alive(meta.deadline_ms, self.scope.now_ms));
            let value = record.map(|(bytes, meta)| Value::from_stored(bytes, meta));
            sources.push((namespace, key.clone(), value.transpose()?));
        }
        Ok(Some(Sources(sources)))
    }

    /// Whether `bytes` exceeds one increment, and the host supports incremental builds.
    pub(in crate::command) fn should_build(&self, bytes: u64) -> bool {
        // No build after a flush on this overlay, because the flush would remove the built value.
        self.builds.is_some()
            && bytes > self.scope.params.limits.increment_bytes()
            && !self.changes.has_range_deletes()
    }

    /// The bytes that identify a source key's record. An uncommitted collection id is omitted, because a retry of the command
    /// may allocate a different one.
    fn identity<'v>(&self, namespace: Namespace, value: &'v Value) -> Result<&'v [u8], Abort> {
        let range_meta = self.records.get(&range_meta_key(namespace.range))?;
        let last_id = RangeMeta::decode(range_meta.as_ref().map(|(bytes, _)| &bytes[..]))?.last_id;
        Ok(match value.id() > Some(last_id) {
            true => &value.bytes[size_of::<u64>()..],
            false => &value.bytes,
        })
    }

    /// Replaces any value at `key` with a large result. Returns its number of elements.
    pub(in crate::command) fn store_computed(
        &mut self,
        key: &Bytes,
        deadline_ms: u64,
        sources: Sources,
        computed: LargeResult<impl Hash, impl ReadPages + 'static>,
    ) -> Result<u64, Stop> {
        let input = BuildInput::Pages(Box::new(computed.pages), computed.merge);
        let (namespace, kind) = (self.namespace(key), computed.kind);
        let draft = self.build(namespace, kind, sources, &computed.parameters, input)?;
        self.link(key, deadline_ms, &draft)?;
        Ok(draft.len)
    }

    /// Replaces any value at `key` with a list of the elements of `source`. Returns its length.
    pub(in crate::command) fn store_sorted(
        &mut self,
        key: &Bytes,
        source: &Bytes,
        order: ListOrder,
    ) -> Result<u64, Stop> {
        let sources = self.single_source(source)?;
        let input = BuildInput::Sorted(self.pages_of(source)?, order.clone());
        let draft = self.build(self.namespace(key), Type::List, sources, &order, input)?;
        self.link(key, 0, &draft)?;
        Ok(draft.len)
    }

    /// The single source of a command that is known to [run incrementally](Self::should_build).
    pub(super) fn single_source(&self, key: &Bytes) -> Result<Sources, Abort> {
        self.large_sources(u64::MAX, std::slice::from_ref(key))?
            .ok_or(Abort::OverQuota)
    }

    /// The pages of the value at `key`.
    pub(super) fn pages_of(&mut self, key: &Bytes) -> Result<Box<dyn ReadPages>, Abort> {
        let Some(value) = self.get(key)? else {
            return Ok(Box::new(|_: &dyn Chunks| Ok(None)));
        };
        let context = self.unseeded_context(self.namespace(key));
        collection::pages(value.kind, context, value.into_stored())
    }

    /// Returns the value that the host has built for this plan. If there is none, requests the build and aborts the run.
    pub(super) fn build(
        &mut self,
        namespace: Namespace,
        kind: Type,
        Sources(sources): Sources,
        parameters: &dyn Parameters,
        input: BuildInput,
    ) -> Result<ValueBuilder, Stop> {
        let ids = sources
            .iter()
            .filter_map(|(namespace, _, value)| Some((*namespace, value.as_ref()?.id()?)));
        let ids = SortedSet::from_vec(ids.collect());
        let written = self.written_chunks(|key| ids.contains(&(key.namespace, key.collection)))?;
        let mut hasher = Xxh3Default::new();
        (self.spec.map(|row| row.name), namespace).hash(&mut hasher);
        parameters.hash_into(&mut hasher);
        written.hash(&mut hasher);
        for (namespace, _, value) in &sources {
            let layout = value
                .as_ref()
                .map(|value| (value.kind as u8, value.is_large));
            (namespace, layout).hash(&mut hasher);
            if let Some(value) = value {
                self.identity(*namespace, value)?.hash(&mut hasher);
            }
        }
        let fingerprint = hasher.digest128();
        let mut candidates = self
            .builds
            .iter()
            .flat_map(|builds| builds.built.iter().enumerate().rev());
        if let Some((index, built)) = candidates.find(|(_, built)| built.fingerprint == fingerprint)
        {
            let builder = built.value.clone().ok_or(match input {
                BuildInput::Sorted(..) => NOT_A_SCORE,
                _ => Reply::error("ERR Bad data format"),
            })?;
            if built.progress.is_current(self, namespace, builder.id)? {
                self.builds.get_or_insert_default().built.remove(index);
                return Ok(builder);
            }
        }
        let sources = sources
            .into_iter()
            .map(|(namespace, key, _)| (namespace, key))
            .collect();
        self.builds.get_or_insert_default().requested = Some(BuildPlan {
            fingerprint,
            kind,
            namespace,
            sources,
            written,
            content: input,
        });
        Err(Abort::OverQuota.into())
    }

    /// Replaces any value at `key` with a built value.
    pub(super) fn link(
        &mut self,
        key: &Bytes,
        deadline_ms: u64,
        builder: &ValueBuilder,
    ) -> Result<(), Stop> {
        let event = self.spec.and_then(|row| row.event).unwrap_or(SET);
        self.link_as(key, deadline_ms, builder, &[event])
    }

    /// As [`Self::link`], with these events.
    pub(super) fn link_as(
        &mut self,
        key: &Bytes,
        deadline_ms: u64,
        builder: &ValueBuilder,
        events: &[EventKind],
    ) -> Result<(), Stop> {
        let (namespace, mut saved) = (self.namespace(key), SavedChanges::default());
        if let Some(record) = builder.record.clone() {
            if record.is_large {
                self.remove_marker(namespace.range, &garbage_key(namespace, builder.id))?;
                saved.chunks.push((BUILD_PROGRESS_CHUNK, None));
            }
            saved.record = Some(record.clone());
            saved.journal = Placeholder {
                key: key.clone(),
                namespace,
                kind: builder.kind,
                record,
            }
            .encode();
            let builds = self.builds.get_or_insert_default();
            builds.linked_ranges.push(namespace.range);
        }
        let target = Target {
            deadline_ms,
            ..self.target(key, Origin::Created)
        };
        self.store(&target, builder.kind, saved, events)
    }

    /// Applies a build increment. Returns the value's id, or 0 if the build is no longer valid.
    pub(in crate::command) fn apply_build_increment(
        &mut self,
        range: u16,
        increment: &BuildIncrement,
    ) -> Result<u64, Abort> {
        let database = increment.database;
        let namespace = Namespace { range, database };
        let mut id = increment.id;
        if increment.progress.increment_count == 0 {
            id = self.new_id(range)?;
            self.add_garbage(namespace, id)?;
        } else if !increment.progress.is_current(self, namespace, id)? {
            return Ok(0);
        }
        let progress = BuildProgress {
            increment_count: increment.progress.increment_count.wrapping_add(1),
            ..increment.progress
        };
        let progress_chunk = (BUILD_PROGRESS_CHUNK, Some(progress.encode()));
        let chunks = increment.chunks.iter().cloned().chain([progress_chunk]);
        self.put_chunks(namespace, id, chunks);
        Ok(id)
    }
}
