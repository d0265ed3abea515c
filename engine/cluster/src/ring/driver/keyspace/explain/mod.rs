//! EXPLAIN: the path that a command's keys take, as sentences for people or as fields for programs.

mod layout;

use bytes::Bytes;

use super::Keyspace;
use crate::ring::Quorum;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::membership::Configuration;
use trilith_redis::command::{Command, Reply, Scope, State, Type, internal_key};
use trilith_redis::slot::{position_of, slot_of};
use trilith_store::db::{BlockKind, BlockSource, Explanation, Step};
use trilith_store::{Result, Runtime, Storage};

use layout::Layout;

/// The path of one key.
struct Path {
    key: Bytes,
    database: u8,
    range: RangeId,
    /// The known leader of the key's range.
    leader: Option<NodeId>,
    /// What the replica here knows, if there is one.
    replica: Option<ReplicaStatus>,
    /// The outcome of asking the leader; `None` for a write.
    outcome: Option<Outcome>,
    /// The steps in which the store here has looked for the key, and after how many nanoseconds each was done.
    found: Option<(Explanation, Vec<u64>)>,
    /// Set if a collection was found.
    layout: Option<Layout>,
}

struct ReplicaStatus {
    term: u64,
    configuration: Configuration,
}

impl<S: Storage, R: Runtime> Keyspace<S, R> {
    /// The path that a command's keys take. A read is in fact carried out, as far as a replica on this node goes.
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

    async fn path_of(&self, key: &Bytes, command: &Command) -> Result<Path> {
        let (database, _) = command.split_database();
        let range = self.env.mode.range_of(key);
        let (leader, replica) = self.replica_of(range);
        let mut path = Path {
            key: key.clone(),
            database,
            range,
            leader,
            replica,
            outcome: None,
            found: None,
            layout: None,
        };
        if path.replica.is_none() {
            return Ok(path);
        }
        if !command.is_write() {
            let outcome = self.shards.read_index(range, ReadLevel::Configured).await;
            path.outcome = Some(outcome);
        }
        if path.is_looked_up() && self.shards.generation_of(range).is_some() {
            let record = internal_key(self.env.mode.namespace_of(database, key), key);
            path.found = Some(self.env.store.db().explain_steps(&record).await?);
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
        let Some(replica) = shard.node.range(range) else {
            let routes = &self.cluster.view().routes;
            return (routes.get(range as usize).copied(), None);
        };
        let known = ReplicaStatus {
            term: replica.term(),
            configuration: replica.configuration().clone(),
        };
        (replica.leader(), Some(known))
    }
}

fn id(node: NodeId) -> String {
    format!("{node:016x}")
}

impl Path {
    /// Whether the replica on this node answers.
    fn is_looked_up(&self) -> bool {
        matches!(self.outcome, None | Some(Outcome::Read { .. }))
    }

    fn type_name(&self) -> Option<&'static str> {
        let of = self.layout.map_or(Type::String, |layout| layout.of);
        self.found.as_ref()?.0.found.then(|| of.name())
    }

    /// As text for people. The wording may change: programs use the fields.
    fn lines(&self) -> Vec<String> {
        let slot = slot_of(&self.key);
        let mut lines = vec![format!(
            "key {}: slot {slot}, ring position {}, range {}",
            String::from_utf8_lossy(&self.key),
            position_of(slot),
            self.range,
        )];
        if self.database != 0 {
            lines.push(format!("database {}", self.database));
        }
        let Some(replica) = &self.replica else {
            let leader = self.leader.map_or("an unknown leader".into(), id);
            lines.push(format!("no local replica: forwarded to {leader}"));
            return lines;
        };
        let voters = &replica.configuration.voters;
        let names = Vec::from_iter(voters.members.iter().map(|member| id(member.node)));
        lines.push(format!(
            "leader {} in term {}, voters {}, N,W,R {}",
            self.leader.map_or("unknown".into(), id),
            replica.term,
            names.join(" "),
            voters.quorum
        ));
        lines.push(match &self.outcome {
            None => format!(
                "write: acknowledged once stored by {} of {} voters and applied by the leader",
                voters.quorum.acknowledge(),
                voters.quorum.replicas()
            ),
            Some(Outcome::Read {
                index,
                behind_ms: None,
            }) => format!(
                "strong read: served locally at index {index} or later, leadership confirmed by {} of {} voters",
                voters.quorum.confirm(),
                voters.quorum.replicas()
            ),
            Some(Outcome::Read {
                index,
                behind_ms: Some(ms),
            }) => format!("weak read: served locally at index {index}, {ms} ms since last contact with the leader"),
            Some(outcome) => format!("not served locally ({outcome:?}): forwarded to another replica"),
        });
        if let Some((explanation, _)) = &self.found {
            lines.extend(explanation.to_string().lines().map(Into::into));
        }
        lines.extend(self.layout.map(Layout::sentence));
        lines
    }

    /// As names and values. Every field is always present, and null if it is not known or does not apply.
    fn fields(&self) -> Reply {
        let slot = slot_of(&self.key);
        let configuration = self.replica.as_ref().map(|replica| &replica.configuration);
        let quorum = configuration.map(|configuration| configuration.voters.quorum);
        let (index, behind_ms) = match self.outcome {
            Some(Outcome::Read { index, behind_ms }) => (Some(index), behind_ms),
            _ => (None, None),
        };
        let found = self.found.as_ref();
        let steps = found.map_or_else(Vec::new, |(explanation, after_ns)| {
            let steps = explanation.steps.iter().zip(after_ns);
            steps.map(|(step, &ns)| fields_of(step, ns)).collect()
        });
        let of_quorum = |of: fn(Quorum) -> u8| or_null(quorum, |it| number(of(it).into()));
        let of_found = |of: fn(&Explanation) -> u64| or_null(found, |(it, _)| number(of(it)));
        let (term, layout) = (self.replica.as_ref().map(|it| it.term), self.layout);
        map([
            ("key", Reply::Bulk(self.key.clone())),
            ("slot", number(u64::from(slot))),
            ("position", number(u64::from(position_of(slot)))),
            ("range", number(u64::from(self.range))),
            ("leader", or_null(self.leader.map(id), Reply::text)),
            ("term", or_null(term, number)),
            ("nodes", Reply::Array(self.nodes())),
            ("n", of_quorum(|it| it.replicas())),
            ("w", of_quorum(|it| it.acknowledge())),
            ("r", of_quorum(|it| it.read())),
            ("index", or_null(index, number)),
            ("behind-ms", or_null(behind_ms, number)),
            ("steps", Reply::Array(steps)),
            ("found", of_found(|it| it.found.into())),
            ("bytes", of_found(|it| it.value_bytes as u64)),
            ("ns", of_found(|it| it.took_ns)),
            ("database", number(self.database.into())),
            ("type", or_null(self.type_name(), Reply::fixed)),
            ("layout", or_null(layout.map(Layout::name), Reply::fixed)),
            ("elements", or_null(layout, |it| number(it.elements))),
            ("total-bytes", or_null(layout, |it| number(it.bytes))),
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
        let fields =
            |(node, role)| map([("id", Reply::text(id(node))), ("role", Reply::fixed(role))]);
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

/// A step of a look-up; `found` says whether the layer has the key, or may have it.
fn fields_of(step: &Step, after_ns: u64) -> Reply {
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
        Step::Block(read) => map([
            layer("block"),
            ("table", number(read.table)),
            (
                "kind",
                Reply::fixed(match read.kind {
                    BlockKind::Data => "data",
                    BlockKind::Index => "index",
                    BlockKind::Filter => "filter",
                }),
            ),
            ("offset", number(read.offset)),
            ("bytes", number(read.bytes.into())),
            (
                "source",
                Reply::fixed(match read.source {
                    BlockSource::Pinned => "open-table",
                    BlockSource::Cache => "cache",
                    BlockSource::Storage => "disk",
                }),
            ),
            after,
        ]),
    }
}
