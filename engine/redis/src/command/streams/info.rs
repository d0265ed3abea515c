//! XINFO.

use super::{SubcommandArgs, entry_reply, id_reply, open_existing};
use crate::archive::rdb::stream::MAX_BLOCK_ENTRIES;
use crate::collection::stream::{Consumer, ConsumerTimes, Group, PendingEntry};
use crate::collection::{Collection, End, Stream};
use crate::command::parse::args::is_keyword;
use crate::command::parse::elements;
use crate::command::{Reply, State, Stop, parse_integer};

/// FULL's default COUNT, which limits the entries and each pending list.
const DEFAULT_COUNT: u64 = 10;
const NEVER: Reply = Reply::Int(-1);

type Field = (&'static str, Reply);

pub(crate) fn xinfo(args: SubcommandArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let stream = &*open_existing(args.key, state)?;
    let info = Info { stream, state };
    match (args.name, args.arguments) {
        ("consumers", [group]) => info.consumers(&args.group(stream, group, state)?),
        ("groups", []) => info.groups(),
        ("stream", []) => info.summary(),
        ("stream", [full]) if is_keyword(full, "full") => info.full(DEFAULT_COUNT),
        ("stream", [full, option, count])
            if is_keyword(full, "full") && is_keyword(option, "count") =>
        {
            info.full(match parse_integer(count).ok_or(Reply::NOT_AN_INTEGER)? {
                0 => u64::MAX,
                count => u64::try_from(count).unwrap_or(DEFAULT_COUNT),
            })
        }
        _ => Ok(args.syntax_error()),
    }
}

struct Info<'a, 's> {
    stream: &'a Stream,
    state: &'a State<'s>,
}

impl Info<'_, '_> {
    fn consumers(&self, group: &Group) -> Result<Reply, Stop> {
        self.each_consumer(group, |consumer| {
            let ConsumerTimes { seen_ms, active_ms } = consumer.activity;
            let since = |ms| elements::count(self.state.now_ms().saturating_sub(ms));
            Ok(map_reply([
                ("name", Reply::Bulk(consumer.name.clone())),
                ("pending", elements::count(consumer.pending_len())),
                ("idle", since(seen_ms)),
                ("inactive", active_ms.map_or(NEVER, since)),
            ]))
        })
    }

    fn groups(&self) -> Result<Reply, Stop> {
        self.each_group(|group| {
            let sizes = [
                ("name", Reply::Bulk(group.name.clone())),
                ("consumers", elements::count(group.consumers_len())),
                ("pending", elements::count(group.pending_len())),
            ];
            Ok(map_reply(sizes.into_iter().chain(self.position(group))))
        })
    }

    fn summary(&self) -> Result<Reply, Stop> {
        let mut fields = self.counters();
        fields.push(("groups", elements::count(self.stream.groups_len())));
        for (name, end) in [("first-entry", End::Front), ("last-entry", End::Back)] {
            let entry = self.stream.end_entry(self.state, end)?;
            fields.push((name, entry.map_or(Reply::Null, entry_reply)));
        }
        Ok(map_reply(fields))
    }

    fn full(&self, count: u64) -> Result<Reply, Stop> {
        let entries = self.stream.range(self.state, 0..count)?;
        let entries = Reply::Array(entries.into_iter().map(entry_reply).collect());
        let groups = self.each_group(|group| self.full_group(group, count))?;
        let mut fields = self.counters();
        fields.extend([("entries", entries), ("groups", groups)]);
        Ok(map_reply(fields))
    }

    fn full_group(&self, group: &Group, count: u64) -> Result<Reply, Stop> {
        let consumers = self.each_consumer(group, |consumer| {
            let ConsumerTimes { seen_ms, active_ms } = consumer.activity;
            Ok(map_reply([
                ("name", Reply::Bulk(consumer.name.clone())),
                ("seen-time", elements::count(seen_ms)),
                ("active-time", active_ms.map_or(NEVER, elements::count)),
                ("pel-count", elements::count(consumer.pending_len())),
                ("pending", self.pending(group, Some(consumer), count)?),
            ]))
        })?;
        let mut fields = vec![("name", Reply::Bulk(group.name.clone()))];
        fields.extend(self.position(group));
        fields.extend([
            ("pel-count", elements::count(group.pending_len())),
            ("pending", self.pending(group, None, count)?),
            ("consumers", consumers),
        ]);
        Ok(map_reply(fields))
    }

    fn pending(&self, group: &Group, owner: Option<&Consumer>, count: u64) -> Result<Reply, Stop> {
        let row = |PendingEntry { delivery, consumer }| {
            let mut row = vec![id_reply(delivery.id)];
            row.extend(owner.is_none().then_some(Reply::Bulk(consumer)));
            row.push(elements::count(delivery.time_ms));
            row.push(Reply::Int(delivery.count));
            Reply::Array(row)
        };
        let Self { stream, state } = *self;
        let pending = stream.pending_range(state, group, owner, 0..count)?;
        Ok(Reply::Array(pending.into_iter().map(row).collect()))
    }

    fn counters(&self) -> Vec<Field> {
        let counters = self.stream.counters();
        // There is no radix tree, but clients expect these fields, so they are estimates of Redis's values.
        let blocks = self.stream.len().div_ceil(MAX_BLOCK_ENTRIES);
        vec![
            ("length", elements::count(self.stream.len())),
            ("radix-tree-keys", elements::count(blocks)),
            ("radix-tree-nodes", elements::count(blocks + 1)),
            ("last-generated-id", id_reply(counters.last_id)),
            ("max-deleted-entry-id", id_reply(counters.max_deleted_id)),
            ("entries-added", Reply::Int(counters.entries_added)),
            ("recorded-first-entry-id", id_reply(self.stream.first_id())),
        ]
    }

    fn position(&self, group: &Group) -> [Field; 3] {
        let if_known = |count: Option<i64>| count.map_or(Reply::Null, Reply::Int);
        [
            ("last-delivered-id", id_reply(group.position.last_id)),
            ("entries-read", if_known(group.position.entries_read)),
            ("lag", if_known(self.stream.lag(group.position))),
        ]
    }

    fn each_group(&self, describe: impl Fn(&Group) -> Result<Reply, Stop>) -> Result<Reply, Stop> {
        let groups = self.stream.groups(self.state, 0..u64::MAX)?;
        let replies: Result<_, _> = groups.iter().map(describe).collect();
        replies.map(Reply::Array)
    }

    fn each_consumer(
        &self,
        group: &Group,
        describe: impl Fn(&Consumer) -> Result<Reply, Stop>,
    ) -> Result<Reply, Stop> {
        let consumers = self.stream.consumers(self.state, group, 0..u64::MAX)?;
        let replies: Result<_, _> = consumers.iter().map(describe).collect();
        replies.map(Reply::Array)
    }
}

fn map_reply(fields: impl IntoIterator<Item = Field>) -> Reply {
    let entry = |(name, value)| (Reply::fixed(name), value);
    Reply::Map(fields.into_iter().map(entry).collect())
}
