//! Fills a server with data of which 99 % has expired or was deleted.

use std::io;
use std::time::Duration;

use super::{first_error, words};
use crate::Client;

/// One in this many elements stays alive.
const LIVE_ONE_IN: usize = 100;
/// The number of elements in one command, and of commands in one pipeline.
const BATCH: usize = 200;

/// How much data there is, the dead part included.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The fields of each hash.
    pub fields: usize,
    /// The length of their values.
    pub value_bytes: usize,
    /// The keys that expire. As many are deleted.
    pub keys: usize,
    /// The elements of the list, the set, the sorted set and the stream.
    pub elements: usize,
}

/// Turns the sweep off, so that expired data stays, and writes the data.
pub fn load(client: &mut Client, size: Size) -> io::Result<()> {
    run(client, ["DEBUG SET-ACTIVE-EXPIRE 0".to_owned()])?;
    load_hashes(client, size)?;
    load_keys(client, size.keys)?;
    load_collections(client, size.elements)?;
    load_stream(client, size.elements)?;
    std::thread::sleep(Duration::from_millis(5));
    Ok(())
}

fn load_hashes(client: &mut Client, size: Size) -> io::Result<()> {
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
            batches(dead(size.fields).map(pair), set(hash, "PX 1")),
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
    run(client, dead(keys).map(|key| format!("DEL deleted:{key}")))?;
    run(client, ["SET {d}expired v PX 1".to_owned()])
}

fn load_collections(client: &mut Client, elements: usize) -> io::Result<()> {
    let command = |head: &'static str| move |_, tail| format!("{head} {tail}");
    let all = || (0..elements).map(|element| element.to_string());
    let removed = || dead(elements).map(|element| element.to_string());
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

/// One group has acknowledged the deleted entries. The other has read a tenth, and keeps the deleted ones pending.
fn load_stream(client: &mut Client, entries: usize) -> io::Result<()> {
    let command = |head: &'static str| move |_, tail| format!("{head} {tail}");
    let removed = || dead(entries).map(|entry| format!("1-{entry}"));
    run(
        client,
        (0..entries).map(|entry| format!("XADD {{d}}stream 1-{entry} f v")),
    )?;
    for (group, delivered) in [("acked", entries), ("unacked", entries / 10)] {
        run(client, [format!("XGROUP CREATE {{d}}stream {group} 0")])?;
        let read = format!("XREADGROUP GROUP {group} reader COUNT {BATCH} STREAMS {{d}}stream >");
        run(client, std::iter::repeat_n(read, delivered.div_ceil(BATCH)))?;
    }
    run(client, batches(removed(), command("XACK {d}stream acked")))?;
    run(client, batches(removed(), command("XDEL {d}stream")))
}

fn dead(count: usize) -> impl Iterator<Item = usize> {
    (0..count).filter(|number| !number.is_multiple_of(LIVE_ONE_IN))
}

/// Commands that `command` makes of the number of some items and their text.
fn batches(
    mut items: impl Iterator<Item = String>,
    command: impl Fn(usize, String) -> String,
) -> impl Iterator<Item = String> {
    std::iter::from_fn(move || {
        let batch: Vec<String> = items.by_ref().take(BATCH).collect();
        (!batch.is_empty()).then(|| command(batch.len(), batch.join(" ")))
    })
}

fn run(client: &mut Client, lines: impl IntoIterator<Item = String>) -> io::Result<()> {
    let mut lines = lines.into_iter();
    while let commands = Vec::from_iter(lines.by_ref().take(BATCH).map(|line| words(&line)))
        && !commands.is_empty()
    {
        if let Some(error) = first_error(&client.pipeline(&commands)?) {
            return Err(io::Error::other(format!("cannot load the data: {error}")));
        }
    }
    Ok(())
}
