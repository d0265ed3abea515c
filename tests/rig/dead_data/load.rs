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
    run(client, ["DEBUG SET-ACTIVE-EXPIRE 0".to_owned()])?;
    load_hashes(client, size)?;
    load_keys(client, size.keys)?;
    load_collections(client, size.elements)?;
    load_stream(client, size.elements)?;
    std::thread::sleep(Duration::from_millis(5));
    Ok(())
}

fn load_hashes(client: &mut Client, size: DataSize) -> io::Result<()> {
    let pair = |field: usize| format!("{field} {}", "v".repeat(size.value_bytes));
    let live = || (0..size.fields).step_by(LIVE_ONE_IN);
    let set =
        |hash, ttl| move |count, pairs| format!("HSETEX {{d}}{hash} {ttl} FIELDS {count} {pairs}");
    run(client, batches(live().map(pair), set("timed", "EX 100000")))?;
    run(client, batches(live().map(pair), set("hash", "EX 100000")))?;
    run(
        client,
        batches(live().step_by(2).map(pair), set("hash", "")),
    )?;
    run(
        client,
        ["HSET {d}lone 0 v", "HSET {d}void 0 v"].map(String::from),
    )?;
    for hash in ["hash", "timed", "lone", "void"] {
        run(
            client,
            batches(dead_indexes(size.fields).map(pair), set(hash, "PX 1")),
        )?;
    }
    run(client, ["HPEXPIRE {d}void 1 FIELDS 1 0".to_owned()])
}

fn load_keys(client: &mut Client, keys: usize) -> io::Result<()> {
    let ttl = |key: usize| {
        if key.is_multiple_of(LIVE_ONE_IN) {
            "EX 100000"
        } else {
            "PX 1"
        }
    };
    run(
        client,
        (0..keys).map(|key| format!("SET expired:{key} v {}", ttl(key))),
    )?;
    run(client, (0..keys).map(|key| format!("SET deleted:{key} v")))?;
    run(
        client,
        dead_indexes(keys).map(|key| format!("DEL deleted:{key}")),
    )?;
    run(client, ["SET {d}expired v PX 1".to_owned()])
}

fn load_collections(client: &mut Client, elements: usize) -> io::Result<()> {
    let command = |head: &'static str| move |_, tail| format!("{head} {tail}");
    let all = || (0..elements).map(|element| element.to_string());
    let removed = || dead_indexes(elements).map(|element| element.to_string());
    run(client, batches(all(), command("RPUSH {d}list")))?;
    run(
        client,
        [format!("LTRIM {{d}}list -{} -1", elements / LIVE_ONE_IN)],
    )?;
    run(client, batches(all(), command("SADD {d}set")))?;
    run(client, batches(removed(), command("SREM {d}set")))?;
    let scored = all().map(|member| format!("{member} {member}"));
    run(client, batches(scored, command("ZADD {d}zset")))?;
    run(client, batches(removed(), command("ZREM {d}zset")))
}

/// Writes a stream with two consumer groups. One has acknowledged the deleted entries. The other has read a tenth of the
/// entries, and keeps the deleted ones pending.
fn load_stream(client: &mut Client, entries: usize) -> io::Result<()> {
    let command = |head: &'static str| move |_, tail| format!("{head} {tail}");
    let removed = || dead_indexes(entries).map(|entry| format!("1-{entry}"));
    run(
        client,
        (0..entries).map(|entry| format!("XADD {{d}}stream 1-{entry} f v")),
    )?;
    for (group, delivered) in [("acked", entries), ("unacked", entries / 10)] {
        run(client, [format!("XGROUP CREATE {{d}}stream {group} 0")])?;
        let read =
            format!("XREADGROUP GROUP {group} reader COUNT {BATCH_SIZE} STREAMS {{d}}stream >");
        run(
            client,
            std::iter::repeat_n(read, delivered.div_ceil(BATCH_SIZE)),
        )?;
    }
    run(client, batches(removed(), command("XACK {d}stream acked")))?;
    run(client, batches(removed(), command("XDEL {d}stream")))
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

fn run(client: &mut Client, lines: impl IntoIterator<Item = String>) -> io::Result<()> {
    let mut lines = lines.into_iter();
    while let commands = Vec::from_iter(
        lines
            .by_ref()
            .take(BATCH_SIZE)
            .map(|line| split_args(&line)),
    ) && !commands.is_empty()
    {
        if let Some(error) = first_error(&client.pipeline(&commands)?) {
            return Err(io::Error::other(format!("cannot load the data: {error}")));
        }
    }
    Ok(())
}
