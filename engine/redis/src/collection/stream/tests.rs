//! Tests of a stream's write sizes, freeing of chunks, and resuming of aborted dumps.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::super::{ChunkKey, Corrupt};
use super::*;

const GROUP: Bytes = Bytes::from_static(b"group");

/// One stream's records.
#[derive(Default)]
struct Records {
    header: Option<StoredValue>,
    chunks: BTreeMap<u64, Bytes>,
    /// The chunks whose next read fails.
    failing: RefCell<BTreeSet<u64>>,
}

impl Chunks for Records {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        match self.failing.borrow_mut().remove(&key.chunk) {
            true => Err(Corrupt.into()),
            false => Ok(Some(self.chunks[&key.chunk].clone())),
        }
    }

    fn prefetch(&self, _: &[ChunkKey]) -> Result<(), Abort> {
        Ok(())
    }
}

impl Records {
    /// Creates `len` entries, groups and consumers. Two of every three entries are pending, all for consumer 0.
    fn with_len(len: u64) -> Self {
        let mut records = Self::default();
        records.change(|stream, chunks, group| {
            for number in 1..=len {
                stream.append(chunks, Id::new(number, 0), &[name(0), name(number)])?;
                stream.create_group(chunks, &name(number), Position::default())?;
                stream.deliver(
                    chunks,
                    group,
                    &name(number),
                    ConsumerTimes::at(5, true),
                    &[],
                )?;
            }
            let deliveries: Vec<_> = (1..=len).filter(|ms| ms % 3 > 0).map(delivery).collect();
            stream.deliver(
                chunks,
                group,
                &name(0),
                ConsumerTimes::at(5, true),
                &deliveries,
            )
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
        let start = Position::default();
        stream.create_group(self, &GROUP, start).unwrap();
        let mut group = stream.group(self, &GROUP).unwrap().unwrap();
        change(&mut stream, self, &mut group).unwrap();
        let saved = stream.save(&mut || Ok(1)).unwrap();
        let mut written = self.header.insert(saved.record.unwrap()).bytes.len();
        for (number, chunk) in saved.chunks {
            written += chunk.as_ref().map_or(0, Bytes::len);
            match chunk {
                Some(chunk) => self.chunks.insert(number, chunk),
                None => self.chunks.remove(&number),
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
    let mut records = Records::with_len(5000);
    let (activity, acknowledged) = (ConsumerTimes::at(6, true), [Id::new(200, 0)]);
    let written = [
        records.change(|stream, chunks, _| stream.append(chunks, Id::MAX, &[name(1), name(2)])),
        records.change(|stream, chunks, _| stream.remove(chunks, Id::new(2000, 0))),
        records.change(|stream, chunks, group| {
            stream.deliver(chunks, group, &name(7), activity, &[delivery(100)])
        }),
        records.change(|stream, chunks, group| stream.acknowledge(chunks, group, &acknowledged)),
    ];
    assert!(written.iter().all(|&bytes| bytes < 10_000), "{written:?}");
    assert!(records.header.unwrap().bytes.len() < 1000);
}

#[test]
fn removing_everything_frees_every_chunk() {
    let mut records = Records::with_len(500);
    records.change(|stream, chunks, group| {
        let deliveries = [delivery(3), delivery(4)];
        stream.deliver(
            chunks,
            group,
            &name(7),
            ConsumerTimes::at(6, true),
            &deliveries,
        )?;
        assert_eq!(stream.find_idle(chunks, group, 6, 1)?, [delivery(1)]);
        let consumer = stream.consumer(chunks, group, &name(0))?.unwrap();
        stream.remove_consumer(chunks, group, consumer)?;
        assert_eq!(group.pending_len(), 2);
        for group in stream.groups(chunks, 0..u64::MAX)? {
            stream.remove_group(chunks, group)?;
        }
        stream.trim(chunks, 500)
    });
    assert_eq!(records.chunks.len(), 0);
}

#[test]
fn a_dump_resumes_after_an_abort_at_any_chunk() {
    let records = Records::with_len(1600);
    let expected = records.dump();
    records.failing.borrow_mut().extend(records.chunks.keys());
    assert!(records.dump() == expected);
    assert!(records.failing.borrow().is_empty());
}

#[test]
fn batched_deliveries_and_acknowledgements_match_a_model() {
    let mut random = trilith_store::random::Random::new(1);
    let (mut records, mut owners) = (Records::default(), BTreeMap::new());
    for iteration in 0..400 {
        let (first, stride) = (10 * iteration + 1 + random.below(200), 1 + random.below(2));
        let mut batch =
            Vec::from_iter((0..random.below(90)).map(|at| delivery(first + at * stride)));
        if random.below(5) == 0 {
            batch.push(delivery(first));
        }
        let ids: Vec<Id> = batch.iter().map(|delivery| delivery.id).collect();
        let owner = name(random.below(2));
        records.change(|stream, chunks, group| {
            if random.coin_flip() {
                stream.deliver(chunks, group, &owner, ConsumerTimes::at(5, true), &batch)?;
                owners.extend(ids.iter().map(|&id| (id, owner.clone())));
            } else {
                let removed = ids.iter().filter_map(|id| owners.remove(id)).count();
                assert_eq!(stream.acknowledge(chunks, group, &ids)?, removed as u64);
            }
            let pending = stream.pending_range(chunks, group, None, 0..u64::MAX)?;
            let actual = pending
                .iter()
                .map(|entry| (&entry.delivery.id, &entry.consumer));
            assert!(actual.eq(&owners));
            let consumer = stream.consumer(chunks, group, &owner)?.unwrap_or_default();
            let owned = stream.owned_ids(chunks, &consumer, 0..u64::MAX)?;
            assert!(
                owned
                    .iter()
                    .eq(owners.keys().filter(|id| owners[*id] == owner))
            );
            Ok(())
        });
    }
}

#[test]
fn legacy_semantics_keep_the_consumer_encoding_and_entries_read() {
    let records = Records::with_len(9);
    for (is_legacy, consumer_bytes, entries_read) in [(true, 4, 3), (false, 5, 8)] {
        let context = Context {
            is_legacy,
            ..Context::default()
        };
        let mut stream = Stream::open(context, records.header.clone().unwrap()).unwrap();
        let mut group = stream.group(&records, &GROUP).unwrap().unwrap();
        stream
            .deliver(
                &records,
                &mut group,
                &name(1),
                ConsumerTimes::at(6, false),
                &[],
            )
            .unwrap();
        let consumer = stream.consumer(&records, &group, &name(1)).unwrap();
        assert_eq!(consumer.unwrap().encode().len(), consumer_bytes);
        stream.trim(&records, 7).unwrap();
        let position = Position {
            last_id: Id::new(2, 0),
            entries_read: Some(2),
        };
        let next = stream.advance(position, Id::new(8, 0));
        assert_eq!(next.entries_read, Some(entries_read));
    }
}
