//! An in-memory keyspace that runs commands without a store. Tests use it as a reference model.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::Mode;
use crate::collection::{Limits, Type};
use crate::command::entry::payload::{ApplyParams, Quota};
use crate::command::keyspace::{InternalKeyKind, internal_key_kind, span_of, split_key};
use crate::command::{Command, Reply, Scope, State, Value, apply};
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Counts, Records, WriteOp};

/// A keyspace in a `BTreeMap`. Expired keys and the chunks of removed collections are never swept.
#[derive(Clone, Debug, Default)]
pub struct MemoryKeyspace {
    pub(crate) records: BTreeMap<Bytes, (Bytes, Meta)>,
    /// The size limits of packed collections and chunks.
    pub limits: Limits,
    /// The number of commands run so far, which seeds the next one.
    runs: u64,
}

impl MemoryKeyspace {
    /// Runs a command at `now_ms`, in milliseconds since the Unix epoch.
    pub fn run(&mut self, command: &Command, now_ms: u64) -> Reply {
        let (reply, _) = self.run_with_quota(command, now_ms, Quota::Memory(u64::MAX));
        reply
    }

    /// Like [`Self::run`], with a quota. Also returns the command's changes.
    pub(crate) fn run_with_quota(
        &mut self,
        command: &Command,
        now_ms: u64,
        quota: Quota,
    ) -> (Reply, Changes) {
        self.runs += 1;
        let scope = Scope {
            params: ApplyParams {
                limits: self.limits,
                ..ApplyParams::with_quota(quota)
            },
            has_journal: true,
            ..Scope::at(Mode::Cluster, now_ms, self.runs)
        };
        let mut changes = Changes::default();
        let reply = apply(command, &mut State::new(self, &mut changes, scope));
        self.commit(&changes);
        let reply = reply.unwrap_or_else(|abort| Reply::Error(format!("ERR {abort:?}").into()));
        (reply, changes)
    }

    pub(crate) fn commit(&mut self, changes: &Changes) {
        for (key, op) in changes.writes() {
            match op {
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

    /// All keys by database and name, including expired ones, each with its record or its whole string.
    pub fn keys(&self) -> BTreeMap<(u8, Bytes), Value> {
        let keys = self.records.iter().filter_map(|(stored, (bytes, meta))| {
            let (database, key) = split_key(stored)?;
            let mut value = Value::from_stored(bytes.clone(), *meta).ok()?;
            if value.kind == Type::String {
                let mut changes = Changes::default();
                let state = State::new(self, &mut changes, Scope::at(Mode::Cluster, 0, 0));
                let namespace = Mode::Cluster.namespace_of(database, key);
                value = state.assemble(namespace, value).ok()?;
            }
            Some(((database, stored.slice_ref(key)), value))
        });
        keys.collect()
    }
}

impl Records for MemoryKeyspace {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort> {
        Ok(self.records.get(key).cloned())
    }

    fn counts(&self, range: u32) -> Result<Counts, Abort> {
        let start = span_of(range).start;
        let keys = self.records.range(start.clone()..).map(|(key, _)| key);
        let keys = keys.take_while(|key| key.starts_with(&start));
        let kinds = keys.filter_map(|key| internal_key_kind(key));
        let count = |wanted| kinds.clone().filter(|&kind| kind == wanted).count() as i64;
        Ok(Counts {
            keys: count(InternalKeyKind::Key),
            with_deadline: count(InternalKeyKind::Deadline),
        })
    }
}
