//! EXPLAIN: reports the path that each of a command's keys takes, as human-readable text or as structured fields.

mod layout;

use bytes::Bytes;

use super::Keyspace;
use crate::ring::Quorum;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::membership::Configuration;
use trilith_redis::command::{Command, Reply, Scope, State, Type, internal_key};
use trilith_redis::slot::{hash_space_position, slot_of};
use trilith_store::db::{BlockKind, BlockSource, Explanation, Step};
use trilith_store::{Result, Runtime, Storage};

use layout::Layout;

/// The routing and lookup path of one key.
struct KeyPath {
    key: Bytes,
    database: u8,
    range: RangeId,
    /// The known leader of the key's range.
    leader: Option<NodeId>,
    /// The status of the local replica, if there is one.
    replica: Option<ReplicaStatus>,
    /// The outcome of the read index request; `None` for a write.
    outcome: Option<Outcome>,
    /// The stages of the local store's lookup, and the elapsed nanoseconds at the end of each.
    lookup: Option<(Explanation, Vec<u64>)>,
    /// The storage layout of the value, if the key holds a collection.
    layout: Option<Layout>,
}

struct ReplicaStatus {
    term: u64,
    configuration: Configuration,
}

impl<S: Storage, R: Runtime> Keyspace<S, R> {
    /// Explains the path of each of a command's keys. If this node has a replica of the key's range, the key is actually
    /// read from that replica.
    pub(super) async fn explain(&self, command: &Command, as_fields: bool) -> Result<Reply> {
        let mut replies = Vec::new();
        for key in command.keys() {
            let path = self.path_of(key, command).await?;
            if as_fields {
                replies.push(path.fields());
            } else {
                replies.extend(path.lines().into_iter().map(Reply::text));
            }
        }
        Ok(Reply::Array(replies))
    }

    async fn path_of(&self, key: &Bytes, command: &Command) -> Result<KeyPath> {
        let (database, _) = command.split_database();
        let range = self.env.mode.range_of(key);
        let (leader, replica) = self.replica_of(range);
        let mut path = KeyPath {
            key: key.clone(),
            database,
            range,
            leader,
            replica,
            outcome: None,
            lookup: None,
            layout: None,
        };
        if path.replica.is_none() {
            return Ok(path);
        }
        if !command.is_write() {
            let outcome = self.shards.read_index(range, ReadLevel::Default).await;
            path.outcome = Some(outcome);
        }
        if path.is_served_locally() && self.shards.generation_of(range).is_some() {
            let record = internal_key(self.env.mode.namespace_of(database, key), key);
            path.lookup = Some(self.env.store.db().explain_steps(&record).await?);
            let scope = Scope::at(self.env.mode, self.logs.time_of(range), 0);
            let read = |state: &mut State<'_>| {
                state.select(database);
                Layout::read(key, state)
            };
            path.layout = self.env.store.overlay().run(&scope, read).await?;
        }
        Ok(path)
    }

    fn replica_of(&self, range: RangeId) -> (Option<NodeId>, Option<ReplicaStatus>) {
        let shard = self.shards.lock(range);
        let Some(replica) = shard.mux.replica(range) else {
            let routes = &self.cluster.view().routes;
            return (routes.get(range as usize).copied(), None);
        };
        let status = ReplicaStatus {
            term: replica.term(),
            configuration: replica.configuration().clone(),
        };
        (replica.leader(), Some(status))
    }
}

fn format_id(node: NodeId) -> String {
    format!("{node:016x}")
}

impl KeyPath {
    /// Whether the local replica serves the lookup.
    fn is_served_locally(&self) -> bool {
        matches!(self.outcome, None | Some(Outcome::Read { .. }))
    }

    fn type_name(&self) -> Option<&'static str> {
        let value_type = self.layout.map_or(Type::String, |layout| layout.value_type);
        self.lookup.as_ref()?.0.found.then(|| value_type.name())
    }

    /// Formats the path as human-readable text. The wording may change, so programs should use the fields.
    fn lines(&self) -> Vec<String> {
        let slot = slot_of(&self.key);
        let mut lines = vec![format!(
            "key {}: slot {slot}, ring position {}, range {}",
            String::from_utf8_lossy(&self.key),
            hash_space_position(slot),
            self.range,
        )];
        if self.database != 0 {
            lines.push(format!("database {}", self.database));
        }
        let Some(replica) = &self.replica else {
            let leader = self.leader.map_or("an unknown leader".into(), format_id);
            lines.push(format!("no local replica: forwarded to {leader}"));
            return lines;
        };
        let voters = &replica.configuration.voters;
        let names = Vec::from_iter(voters.members.iter().map(|member| format_id(member.node)));
        lines.push(format!(
            "leader {} in term {}, voters {}, N,W,R {}",
            self.leader.map_or("unknown".into(), format_id),
            replica.term,
            names.join(" "),
            voters.quorum
        ));
        lines.push(match &self.outcome {
            None => format!(
                "write: acknowledged once stored by {} of {} voters and applied by the leader",
                voters.quorum.write_quorum(),
                voters.quorum.replica_count()
            ),
            Some(Outcome::Read {
                index,
                behind_ms: None,
            }) => format!(
                "strong read: served locally at index {index} or later, leadership confirmed by {} of {} voters",
                voters.quorum.confirm_quorum(),
                voters.quorum.replica_count()
            ),
            Some(Outcome::Read {
                index,
                behind_ms: Some(ms),
            }) => format!("weak read: served locally at index {index}, {ms} ms since last contact with the leader"),
            Some(outcome) => format!("not served locally ({outcome:?}): forwarded to another replica"),
        });
        if let Some((explanation, _)) = &self.lookup {
            lines.extend(explanation.to_string().lines().map(Into::into));
        }
        lines.extend(self.layout.map(Layout::describe));
        lines
    }

    /// Formats the path as a map. Every field is always present, and is null if unknown or not applicable.
    fn fields(&self) -> Reply {
        let slot = slot_of(&self.key);
        let configuration = self.replica.as_ref().map(|replica| &replica.configuration);
        let quorum = configuration.map(|configuration| configuration.voters.quorum);
        let (index, behind_ms) = match self.outcome {
            Some(Outcome::Read { index, behind_ms }) => (Some(index), behind_ms),
            _ => (None, None),
        };
        let lookup = self.lookup.as_ref();
        let steps = lookup.map_or_else(Vec::new, |(explanation, after_ns)| {
            let steps = explanation.steps.iter().zip(after_ns);
            steps.map(|(step, &ns)| stage_fields(step, ns)).collect()
        });
        let quorum_field =
            |get: fn(Quorum) -> u8| or_null(quorum, |quorum| number(get(quorum).into()));
        let lookup_field = |get: fn(&Explanation) -> u64| {
            or_null(lookup, |(explanation, _)| number(get(explanation)))
        };
        let term = self.replica.as_ref().map(|replica| replica.term);
        let layout_field = |get: fn(Layout) -> Reply| or_null(self.layout, get);
        map([
            ("key", Reply::Bulk(self.key.clone())),
            ("slot", number(u64::from(slot))),
            ("position", number(u64::from(hash_space_position(slot)))),
            ("range", number(u64::from(self.range))),
            ("leader", or_null(self.leader.map(format_id), Reply::text)),
            ("term", or_null(term, number)),
            ("nodes", Reply::Array(self.nodes())),
            ("n", quorum_field(Quorum::replica_count)),
            ("w", quorum_field(Quorum::write_quorum)),
            ("r", quorum_field(Quorum::read_quorum)),
            ("index", or_null(index, number)),
            ("behind-ms", or_null(behind_ms, number)),
            ("steps", Reply::Array(steps)),
            ("found", lookup_field(|lookup| lookup.found.into())),
            ("bytes", lookup_field(|lookup| lookup.value_bytes as u64)),
            ("ns", lookup_field(|lookup| lookup.took_ns)),
            ("database", number(self.database.into())),
            ("type", or_null(self.type_name(), Reply::fixed)),
            ("layout", layout_field(|layout| Reply::fixed(layout.name()))),
            ("elements", layout_field(|layout| number(layout.elements))),
            ("total-bytes", layout_field(|layout| number(layout.bytes))),
        ])
    }

    /// The nodes that have a replica of the range, and the role of each.
    fn nodes(&self) -> Vec<Reply> {
        let Some(ReplicaStatus { configuration, .. }) = &self.replica else {
            return Vec::new();
        };
        let voters = configuration.voters.members.iter().map(|member| {
            let leads = self.leader == Some(member.node);
            (member.node, if leads { "leader" } else { "follower" })
        });
        let learners = configuration.learners.iter();
        let nodes = voters.chain(learners.map(|member| (member.node, "learner")));
        let fields = |(node, role)| {
            let id = Reply::text(format_id(node));
            map([("id", id), ("role", Reply::fixed(role))])
        };
        nodes.map(fields).collect()
    }
}

fn map<const N: usize>(fields: [(&'static str, Reply); N]) -> Reply {
    let fields = fields.map(|(name, value)| (Reply::fixed(name), value));
    Reply::Map(fields.into())
}

fn number(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

fn or_null<V>(value: Option<V>, reply: impl FnOnce(V) -> Reply) -> Reply {
    value.map_or(Reply::Null, reply)
}

/// Formats one stage of a lookup. The `found` field reports whether the layer contains, or may contain, the key.
fn stage_fields(step: &Step, after_ns: u64) -> Reply {
    let after = ("after-ns", number(after_ns));
    let layer = |name| ("layer", Reply::fixed(name));
    match *step {
        Step::HashTable { answer } => map([
            layer("hash-table"),
            ("found", number((answer != "miss").into())),
            ("answer", Reply::fixed(answer)),
            after,
        ]),
        Step::Memtable { memtable, found } => map([
            layer("memtable"),
            ("memtable", number(memtable)),
            ("found", number(found.into())),
            after,
        ]),
        Step::Table { table, level } => map([
            layer("table"),
            ("table", number(table)),
            ("level", number(level as u64)),
            after,
        ]),
        Step::Filter { table, may_hold } => map([
            layer("filter"),
            ("table", number(table)),
            ("found", number(may_hold.into())),
            after,
        ]),
        Step::Block(read) => {
            let kind = match read.kind {
                BlockKind::Data => "data",
                BlockKind::Index => "index",
                BlockKind::Filter => "filter",
            };
            let source = match read.source {
                BlockSource::Pinned => "open-table",
                BlockSource::Cache => "cache",
                BlockSource::Storage => "disk",
            };
            map([
                layer("block"),
                ("table", number(read.table)),
                ("kind", Reply::fixed(kind)),
                ("offset", number(read.offset)),
                ("bytes", number(read.bytes.into())),
                ("source", Reply::fixed(source)),
                after,
            ])
        }
    }
}
