//! Fills a server with data of which 99 % has expired or was deleted.

use std::io;
use std::time::Duration;

use super::{first_error, split_args};
use crate::Client;

/// One in this many elements stays alive.
const LIVE_ONE_IN: usize = 100;
/// The number of elements in one command, and of commands in one pipeline.
const BATCH_SIZE: usize = 200;

/// The size of the data set, including expired and deleted data.
#[derive(Clone, Copy, Debug)]
pub struct DataSize {
    /// The number of fields in each hash.
    pub fields: usize,
    /// The length of each hash value.
    pub value_bytes: usize,
    /// The number of keys in each of two groups: keys that expire, and keys that are deleted.
    pub keys: usize,
    /// The number of elements in each of the list, the set, the sorted set and the stream.
    pub elements: usize,
}

/// Disables active expiry, so that expired data remains, and writes the data set.
pub fn load(client: &mut Client, size: DataSize) -> io::Result<()> {
    let mut loader = Loader(client);
    loader.send(["DEBUG SET-ACTIVE-EXPIRE 0"])?;
    loader.hashes(size)?;
    loader.keys(size.keys)?;
    loader.collections(size.elements)?;
    loader.stream(size.elements)?;
    std::thread::sleep(Duration::from_millis(5));
    Ok(())
}

struct Loader<'a>(&'a mut Client);

impl Loader<'_> {
    fn hashes(&mut self, size: DataSize) -> io::Result<()> {
        let pair = |field: usize| format!("{field} {}", "v".repeat(size.value_bytes));
        let live = || (0..size.fields).step_by(LIVE_ONE_IN).map(pair);
        let dead = || dead_indexes(size.fields).map(pair);
        let set = |hash, ttl| {
            move |count, pairs| format!("HSETEX {{d}}{hash} {ttl} FIELDS {count} {pairs}")
        };
        self.send(batches(live(), set("timed", "EX 100000")))?;
        self.send(batches(live(), set("hash", "EX 100000")))?;
        self.send(batches(live().step_by(2), set("hash", "")))?;
        self.send(["HSET {d}lone 0 v", "HSET {d}void 0 v"])?;
        for hash in ["hash", "timed", "lone", "void"] {
            self.send(batches(dead(), set(hash, "PX 1")))?;
        }
        self.send(["HPEXPIRE {d}void 1 FIELDS 1 0"])
    }

    fn keys(&mut self, keys: usize) -> io::Result<()> {
        let ttl = |key: usize| match key % LIVE_ONE_IN {
            0 => "EX 100000",
            _ => "PX 1",
        };
        self.send((0..keys).map(|key| format!("SET expired:{key} v {}", ttl(key))))?;
        self.send((0..keys).map(|key| format!("SET deleted:{key} v")))?;
        self.send(dead_indexes(keys).map(|key| format!("DEL deleted:{key}")))?;
        self.send(["SET {d}expired v PX 1"])
    }

    fn collections(&mut self, elements: usize) -> io::Result<()> {
        let all = || (0..elements).map(|element| element.to_string());
        let removed = || dead_indexes(elements).map(|element| element.to_string());
        self.send_each("RPUSH {d}list", all())?;
        self.send([format!("LTRIM {{d}}list -{} -1", elements / LIVE_ONE_IN)])?;
        self.send_each("SADD {d}set", all())?;
        self.send_each("SREM {d}set", removed())?;
        let scored = all().map(|member| format!("{member} {member}"));
        self.send_each("ZADD {d}zset", scored)?;
        self.send_each("ZREM {d}zset", removed())
    }

    /// Writes a stream with two consumer groups. One has acknowledged the deleted entries. The other has read a tenth of the
    /// entries, and keeps the deleted ones pending.
    fn stream(&mut self, entries: usize) -> io::Result<()> {
        let removed = || dead_indexes(entries).map(|entry| format!("1-{entry}"));
        self.send((0..entries).map(|entry| format!("XADD {{d}}stream 1-{entry} f v")))?;
        for (group, delivered) in [("acked", entries), ("unacked", entries / 10)] {
            self.send([format!("XGROUP CREATE {{d}}stream {group} 0")])?;
            let read =
                format!("XREADGROUP GROUP {group} reader COUNT {BATCH_SIZE} STREAMS {{d}}stream >");
            self.send(std::iter::repeat_n(read, delivered.div_ceil(BATCH_SIZE)))?;
        }
        self.send_each("XACK {d}stream acked", removed())?;
        self.send_each("XDEL {d}stream", removed())
    }

    /// Sends `command` with each batch of `items` as its last arguments.
    fn send_each(&mut self, command: &str, items: impl Iterator<Item = String>) -> io::Result<()> {
        self.send(batches(items, |_, items| format!("{command} {items}")))
    }

    fn send(&mut self, lines: impl IntoIterator<Item: AsRef<str>>) -> io::Result<()> {
        let mut commands = lines.into_iter().map(|line| split_args(line.as_ref()));
        while let pipeline = Vec::from_iter(commands.by_ref().take(BATCH_SIZE))
            && !pipeline.is_empty()
        {
            if let Some(error) = first_error(&self.0.pipeline(&pipeline)?) {
                return Err(io::Error::other(format!("cannot load the data: {error}")));
            }
        }
        Ok(())
    }
}

fn dead_indexes(count: usize) -> impl Iterator<Item = usize> {
    (0..count).filter(|number| !number.is_multiple_of(LIVE_ONE_IN))
}

/// Groups `items` into batches, and builds one command from each batch's length and space-separated items.
fn batches(
    mut items: impl Iterator<Item = String>,
    command: impl Fn(usize, String) -> String,
) -> impl Iterator<Item = String> {
    std::iter::from_fn(move || {
        let batch: Vec<String> = items.by_ref().take(BATCH_SIZE).collect();
        (!batch.is_empty()).then(|| command(batch.len(), batch.join(" ")))
    })
}
