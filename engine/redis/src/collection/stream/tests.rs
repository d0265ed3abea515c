//! What a stream writes and frees, and dumps that halt.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::super::{Damaged, NodeKey};
use super::*;

const GROUP: Bytes = Bytes::from_static(b"group");

/// One stream's records.
#[derive(Default)]
struct Records {
    header: Option<Stored>,
    nodes: BTreeMap<u64, Bytes>,
    /// The nodes whose next read halts.
    failing: RefCell<BTreeSet<u64>>,
}

impl Nodes for Records {
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        match self.failing.borrow_mut().remove(&key.node) {
            true => Err(Damaged.into()),
            false => Ok(Some(self.nodes[&key.node].clone())),
        }
    }

    fn prefetch(&self, _: &[NodeKey]) -> Result<(), Abort> {
        Ok(())
    }
}

impl Records {
    /// `len` entries, groups and consumers. Two entries of three are pending, all for consumer 0.
    fn of(len: u64) -> Self {
        let mut records = Self::default();
        records.change(|stream, nodes, group| {
            for number in 1..=len {
                stream.append(nodes, Id::new(number, 0), &[name(0), name(number)])?;
                stream.create_group(nodes, &name(number), Position::default())?;
                stream.deliver(nodes, group, &name(number), Activity::at(5, true), &[])?;
            }
            let deliveries: Vec<_> = (1..=len).filter(|ms| ms % 3 > 0).map(delivery).collect();
            stream.deliver(nodes, group, &name(0), Activity::at(5, true), &deliveries)
        });
        records
    }

    fn open(&self) -> Stream {
        match self.header.clone() {
            Some(header) => Stream::open(Context::default(), header).unwrap(),
            None => Stream::new(Context::default()),
        }
    }

    /// Changes the stream and its group [`GROUP`]. Returns the number of bytes written.
    fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Stream, &Self, &mut Group) -> Result<T, Abort>,
    ) -> usize {
        let mut stream = self.open();
        stream
            .create_group(self, &GROUP, Position::default())
            .unwrap();
        let mut group = stream.group(self, &GROUP).unwrap().unwrap();
        change(&mut stream, self, &mut group).unwrap();
        let saved = stream.save(&mut || Ok(1)).unwrap();
        let mut written = self.header.insert(saved.record.unwrap()).bytes.len();
        for (number, node) in saved.nodes {
            written += node.as_ref().map_or(0, Bytes::len);
            match node {
                Some(node) => self.nodes.insert(number, node),
                None => self.nodes.remove(&number),
            };
        }
        written
    }

    fn dump(&self) -> Vec<u8> {
        let (stream, mut dump, mut out) = (self.open(), Dump::default(), Vec::new());
        while !matches!(dump.next(&stream, self, &mut out), Ok(false)) {}
        out
    }
}

fn name(number: u64) -> Bytes {
    number.to_string().into()
}

fn delivery(ms: u64) -> Delivery {
    Delivery {
        id: Id::new(ms, 0),
        time_ms: 5,
        count: 1,
    }
}

#[test]
fn a_write_is_small_among_thousands_of_entries_groups_and_consumers() {
    let mut records = Records::of(5000);
    let written = [
        records.change(|stream, nodes, _| stream.append(nodes, Id::MAX, &[name(1), name(2)])),
        records.change(|stream, nodes, _| stream.remove(nodes, Id::new(2000, 0))),
        records.change(|stream, nodes, group| {
            stream.deliver(
                nodes,
                group,
                &name(7),
                Activity::at(6, true),
                &[delivery(100)],
            )
        }),
        records.change(|stream, nodes, group| stream.acknowledge(nodes, group, &[Id::new(200, 0)])),
    ];
    assert!(written.iter().all(|&bytes| bytes < 10_000), "{written:?}");
    assert!(records.header.unwrap().bytes.len() < 1000);
}

#[test]
fn removing_everything_frees_every_node() {
    let mut records = Records::of(500);
    records.change(|stream, nodes, group| {
        stream.deliver(
            nodes,
            group,
            &name(7),
            Activity::at(6, true),
            &[delivery(3), delivery(4)],
        )?;
        assert_eq!(stream.find_idle(nodes, group, 6, 1)?, [delivery(1)]);
        let consumer = stream.consumer(nodes, group, &name(0))?.unwrap();
        stream.remove_consumer(nodes, group, consumer)?;
        assert_eq!(group.pending_len(), 2);
        for group in stream.groups(nodes, 0..u64::MAX)? {
            stream.remove_group(nodes, group)?;
        }
        stream.trim(nodes, 500)
    });
    assert_eq!(records.nodes.len(), 0);
}

#[test]
fn a_dump_goes_on_after_a_halt_at_any_node() {
    let records = Records::of(1600);
    let whole = records.dump();
    records.failing.borrow_mut().extend(records.nodes.keys());
    assert!(records.dump() == whole);
    assert!(records.failing.borrow().is_empty());
}

#[test]
fn batches_of_deliveries_and_acknowledgements_agree_with_a_map() {
    let mut random = trilith_store::random::Random::new(1);
    let (mut records, mut owners) = (Records::default(), BTreeMap::new());
    for step in 0..400 {
        let (first, stride) = (10 * step + 1 + random.below(200), 1 + random.below(2));
        let mut batch: Vec<_> = (0..random.below(90))
            .map(|at| delivery(first + at * stride))
            .collect();
        if random.below(5) == 0 {
            batch.push(delivery(first));
        }
        let ids: Vec<Id> = batch.iter().map(|delivery| delivery.id).collect();
        let owner = name(random.below(2));
        records.change(|stream, nodes, group| {
            if random.coin_flip() {
                stream.deliver(nodes, group, &owner, Activity::at(5, true), &batch)?;
                owners.extend(ids.iter().map(|&id| (id, owner.clone())));
            } else {
                let removed = ids.iter().filter_map(|id| owners.remove(id)).count();
                assert_eq!(stream.acknowledge(nodes, group, &ids)?, removed as u64);
            }
            let pending = stream.pending_range(nodes, group, None, 0..u64::MAX)?;
            assert!(
                pending
                    .iter()
                    .map(|one| (&one.delivery.id, &one.consumer))
                    .eq(&owners)
            );
            let consumer = stream.consumer(nodes, group, &owner)?.unwrap_or_default();
            let owned = owners.keys().filter(|id| owners[*id] == owner);
            assert!(
                stream
                    .owned(nodes, &consumer, 0..u64::MAX)?
                    .iter()
                    .eq(owned)
            );
            Ok(())
        });
    }
}

#[test]
fn a_legacy_entry_keeps_its_records_and_its_count_of_entries_read() {
    let records = Records::of(9);
    for (is_legacy, consumer_bytes, entries_read) in [(true, 4, 3), (false, 5, 8)] {
        let context = Context {
            is_legacy,
            ..Context::default()
        };
        let mut stream = Stream::open(context, records.header.clone().unwrap()).unwrap();
        let mut group = stream.group(&records, &GROUP).unwrap().unwrap();
        stream
            .deliver(&records, &mut group, &name(1), Activity::at(6, false), &[])
            .unwrap();
        let consumer = stream.consumer(&records, &group, &name(1)).unwrap();
        assert_eq!(consumer.unwrap().encode().len(), consumer_bytes);
        stream.trim(&records, 7).unwrap();
        let position = Position {
            last_id: Id::new(2, 0),
            entries_read: Some(2),
        };
        assert_eq!(
            stream.advance(position, Id::new(8, 0)).entries_read,
            Some(entries_read)
        );
    }
}
