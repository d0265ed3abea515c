//! A keyspace in a map: what commands do, without a store. Tests compare stores with it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::keyspace::{InternalKeyKind, internal_key_kind, span_of, split_key};
use super::payload::{Bounds, Quota};
use super::{Command, Reply, Scope, State, Value, apply};
use crate::Mode;
use crate::collection::{Limits, Type};
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Counts, Records, WriteOp};

/// See the module. Expired keys and the nodes of removed collections are never swept.
#[derive(Clone, Debug, Default)]
pub struct Volatile {
    pub(super) records: BTreeMap<Bytes, (Bytes, Meta)>,
    /// The sizes that collections aim at.
    pub limits: Limits,
    /// The commands so far, which seed the next one.
    runs: u64,
}

impl Volatile {
    /// Runs a command at a time, in milliseconds since the Unix epoch.
    pub fn run(&mut self, command: &Command, now_ms: u64) -> Reply {
        self.run_within(command, now_ms, Quota::Memory(u64::MAX)).0
    }

    /// The same with a quota. Also returns what it has done.
    pub(super) fn run_within(
        &mut self,
        command: &Command,
        now_ms: u64,
        quota: Quota,
    ) -> (Reply, Changes) {
        self.runs += 1;
        let scope = Scope {
            bounds: Bounds {
                limits: self.limits,
                ..Bounds::of(quota)
            },
            journals: true,
            ..Scope::at(Mode::Cluster, now_ms, self.runs)
        };
        let mut changes = Changes::default();
        let reply = apply(command, &mut State::new(self, &mut changes, scope));
        self.commit(&changes);
        let reply = reply.unwrap_or_else(|halt| Reply::Error(format!("ERR {halt:?}").into()));
        (reply, changes)
    }

    pub(super) fn commit(&mut self, changes: &Changes) {
        for (key, action) in changes.writes() {
            match action {
                WriteOp::Put(value, meta) => {
                    self.records
                        .insert(Bytes::copy_from_slice(key), (value.clone(), *meta));
                }
                WriteOp::Delete => drop(self.records.remove(key)),
                WriteOp::DeleteRange(end) => {
                    self.records.retain(|other, _| other < key || other >= end)
                }
            }
        }
    }

    /// Each key with its database and its record or whole string, expired ones included, in order.
    pub fn keys(&self) -> BTreeMap<(u8, Bytes), Value> {
        let keys = self.records.iter().filter_map(|(place, (bytes, meta))| {
            let (database, key) = split_key(place)?;
            let mut value = Value::stored(bytes.clone(), *meta).ok()?;
            if value.of == Type::String {
                let mut changes = Changes::default();
                let state = State::new(self, &mut changes, Scope::at(Mode::Cluster, 0, 0));
                value = state
                    .assemble(Mode::Cluster.home_of(database, key), value)
                    .ok()?;
            }
            Some(((database, place.slice_ref(key)), value))
        });
        keys.collect()
    }
}

impl Records for Volatile {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort> {
        Ok(self.records.get(key).cloned())
    }

    fn counts(&self, range: u32) -> Result<Counts, Abort> {
        let start = span_of(range).start;
        let places = self.records.range(start.clone()..).map(|(place, _)| place);
        let places = places.take_while(|place| place.starts_with(&start));
        let count = |kind| {
            places
                .clone()
                .filter(|place| internal_key_kind(place) == Some(kind))
                .count() as i64
        };
        Ok(Counts {
            keys: count(InternalKeyKind::Key),
            with_deadline: count(InternalKeyKind::Deadline),
        })
    }
}
