//! Plans and links values that are [built in steps](crate::command::build), and applies those steps.

use std::hash::Hash;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::sorted::SortedSet;
use xxhash_rust::xxh3::Xxh3Default;

use super::collections::{Origin, Target};
use super::{State, Stop, Value, is_alive};
use crate::collection::{self, Draft, Home, Merge, Nodes, ReadPages, Saved, Type};
use crate::command::ListOrder;
use crate::command::build::{BuildStep, Content, Plan, STAMP_NODE, Stamp};
use crate::command::elements::NOT_A_SCORE;
use crate::command::events::EventKind;
use crate::command::events::SET;
use crate::command::keyspace::{census_key, garbage_key, internal_key};
use crate::command::{Census, Placeholder, Reply};

/// The keys that a large result is computed from, with their records.
pub(in crate::command) struct Sources(pub(super) Vec<(Home, Bytes, Option<Value>)>);

/// A large result that a command computes page by page.
pub(in crate::command) struct Computed<H, R> {
    pub of: Type,
    /// What it depends on besides the command's name and its sources.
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
    /// The sources of a command that handles so many bytes, if it is to run in steps.
    pub(in crate::command) fn large_sources(
        &self,
        bytes: u64,
        keys: &[Bytes],
    ) -> Result<Option<Sources>, Abort> {
        if !self.builds_at(bytes) {
            return Ok(None);
        }
        let mut sources = Vec::new();
        for key in keys {
            let home = self.home(key);
            let record = self.record(&internal_key(home, key))?;
            let record = record.filter(|(_, meta)| is_alive(meta.deadline_ms, self.scope.now_ms));
            sources.push((
                home,
                key.clone(),
                record
                    .map(|(bytes, meta)| Value::stored(bytes, meta))
                    .transpose()?,
            ));
        }
        Ok(Some(Sources(sources)))
    }

    /// Whether so many bytes are too many for one step, and the host can take several.
    pub(in crate::command) fn builds_at(&self, bytes: u64) -> bool {
        // A flush on this overlay would remove the built value.
        self.builds.is_some()
            && bytes > self.scope.bounds.limits.step_bytes()
            && !self.changes.has_range_deletes()
    }

    /// The bytes that identify a source's record. An id that it got on this overlay will be another one in the next run.
    fn identity<'v>(&self, home: Home, value: &'v Value) -> Result<&'v [u8], Abort> {
        let census = self.below.get(&census_key(home.range))?;
        let last_id = Census::decode(census.as_ref().map(|(bytes, _)| &bytes[..]))?.last_id;
        Ok(match value.id() > Some(last_id) {
            true => &value.bytes[size_of::<u64>()..],
            false => &value.bytes,
        })
    }

    /// Replaces whatever `key` has by a large result. Returns the number of its elements.
    pub(in crate::command) fn store_computed(
        &mut self,
        key: &Bytes,
        deadline_ms: u64,
        sources: Sources,
        computed: Computed<impl Hash, impl ReadPages + 'static>,
    ) -> Result<u64, Stop> {
        let content = Content::Pages(Box::new(computed.pages), computed.merge);
        let draft = self.build(
            self.home(key),
            computed.of,
            sources,
            &computed.parameters,
            content,
        )?;
        self.link(key, deadline_ms, &draft)?;
        Ok(draft.len)
    }

    /// Replaces whatever `key` has by a list of the elements of `source`. Returns its length.
    pub(in crate::command) fn store_sorted(
        &mut self,
        key: &Bytes,
        source: &Bytes,
        order: ListOrder,
    ) -> Result<u64, Stop> {
        let (sources, content) = (
            self.only_source(source)?,
            Content::Sorted(self.pages_of(source)?, order.clone()),
        );
        let draft = self.build(self.home(key), Type::List, sources, &order, content)?;
        self.link(key, 0, &draft)?;
        Ok(draft.len)
    }

    /// The sources of a command that is known to [run in steps](Self::builds_at).
    pub(super) fn only_source(&self, key: &Bytes) -> Result<Sources, Abort> {
        self.large_sources(u64::MAX, std::slice::from_ref(key))?
            .ok_or(Abort::OverQuota)
    }

    /// The pages of the value at `key`.
    pub(super) fn pages_of(&mut self, key: &Bytes) -> Result<Box<dyn ReadPages>, Abort> {
        let Some(value) = self.get(key)? else {
            return Ok(Box::new(|_: &dyn Nodes| Ok(None)));
        };
        collection::pages(
            value.of,
            self.unseeded_context(self.home(key)),
            value.into_collection(),
        )
    }

    /// The value that the host has built for this plan. If there is none, asks for it and ends the run.
    pub(super) fn build(
        &mut self,
        home: Home,
        of: Type,
        Sources(sources): Sources,
        parameters: &dyn Parameters,
        content: Content,
    ) -> Result<Draft, Stop> {
        let ids = sources
            .iter()
            .filter_map(|(home, _, value)| Some((*home, value.as_ref()?.id()?)));
        let ids = SortedSet::from_vec(ids.collect());
        let written = self.written_nodes(|key| ids.contains(&(key.home, key.collection)))?;
        let mut hasher = Xxh3Default::new();
        (self.row.map(|row| row.name), home).hash(&mut hasher);
        parameters.hash_into(&mut hasher);
        written.hash(&mut hasher);
        for (home, _, value) in &sources {
            (
                home,
                value.as_ref().map(|value| (value.of as u8, value.is_large)),
            )
                .hash(&mut hasher);
            if let Some(value) = value {
                self.identity(*home, value)?.hash(&mut hasher);
            }
        }
        let fingerprint = hasher.digest128();
        let mut candidates = self
            .builds
            .iter()
            .flat_map(|builds| builds.built.iter().enumerate().rev());
        if let Some((index, built)) = candidates.find(|(_, built)| built.fingerprint == fingerprint)
        {
            let draft = built.draft.clone().ok_or(match content {
                Content::Sorted(..) => NOT_A_SCORE,
                _ => Reply::error("ERR Bad data format"),
            })?;
            if built.stamp.is_on(self, home, draft.id)? {
                self.builds.get_or_insert_default().built.remove(index);
                return Ok(draft);
            }
        }
        let sources = sources
            .into_iter()
            .map(|(home, key, _)| (home, key))
            .collect();
        self.builds.get_or_insert_default().wanted = Some(Plan {
            fingerprint,
            of,
            home,
            sources,
            written,
            content,
        });
        Err(Abort::OverQuota.into())
    }

    /// Replaces whatever `key` has by a built value.
    pub(super) fn link(
        &mut self,
        key: &Bytes,
        deadline_ms: u64,
        draft: &Draft,
    ) -> Result<(), Stop> {
        let event = self.row.and_then(|row| row.event).unwrap_or(SET);
        self.link_as(key, deadline_ms, draft, &[event])
    }

    /// As [`Self::link`], with these events.
    pub(super) fn link_as(
        &mut self,
        key: &Bytes,
        deadline_ms: u64,
        draft: &Draft,
        events: &[EventKind],
    ) -> Result<(), Stop> {
        let (home, mut saved) = (self.home(key), Saved::default());
        if let Some(record) = draft.record.clone() {
            if record.is_large {
                self.remove_note(home.range, &garbage_key(home, draft.id))?;
                saved.nodes.push((STAMP_NODE, None));
            }
            saved.record = Some(record.clone());
            saved.journal = Placeholder {
                key: key.clone(),
                home,
                of: draft.of,
                record,
            }
            .encode();
            self.builds.get_or_insert_default().linked.push(home.range);
        }
        let target = Target {
            deadline_ms,
            ..self.target(key, Origin::Created)
        };
        self.store(&target, draft.of, saved, events)
    }

    /// Applies a step of a build. Returns the id, or 0 if the build is void.
    pub(in crate::command) fn apply_build_step(
        &mut self,
        range: u16,
        step: &BuildStep,
    ) -> Result<u64, Abort> {
        let (home, mut id) = (
            Home {
                range,
                database: step.database,
            },
            step.id,
        );
        if step.stamp.steps == 0 {
            id = self.new_id(range)?;
            self.add_garbage(home, id)?;
        } else if !step.stamp.is_on(self, home, id)? {
            return Ok(0);
        }
        let stamp = Stamp {
            steps: step.stamp.steps.wrapping_add(1),
            ..step.stamp
        };
        self.put_nodes(
            home,
            id,
            step.nodes
                .iter()
                .cloned()
                .chain([(STAMP_NODE, Some(stamp.encode()))]),
        );
        Ok(id)
    }
}
