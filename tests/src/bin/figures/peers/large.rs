//! One large collection of each kind: a queue, a leaderboard, a table and a stream.

use std::io;
use std::net::SocketAddr;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use trilith::random::Random;
use trilith_tests::Reply;

use super::Options;
use super::clients::{self, AT_ONCE, Caller, Script, value};
use super::sections::{Load, PIPELINE, Workload};
use super::servers::Running;

const GROUPS: [&str; 3] = ["first", "second", "third"];

/// Scores are below this.
const SCORES: u64 = 1_000_000_000;

/// Bytes of a member or a field, and of a score.
const NAME_BYTES: u64 = 12;
const SCORE_BYTES: u64 = 8;

/// How long another client goes on writing after the hash is deleted.
const AFTER_DEL: Duration = Duration::from_secs(1);

/// The length of the list and of the stream.
fn waiting(options: &Options) -> u64 {
    options.elements / 5
}

pub fn describe(options: &Options) -> String {
    let (elements, waiting, value_bytes) = (
        options.elements,
        waiting(options),
        options.value_bytes as u64,
    );
    let bytes = elements * (2 * NAME_BYTES + SCORE_BYTES + value_bytes) + 2 * waiting * value_bytes;
    format!(
        "Hash and sorted set of {elements}, list and stream of {waiting} ({} MiB)",
        bytes >> 20
    )
}

pub fn fill(address: SocketAddr, options: &Options) -> io::Result<()> {
    let value = |number| value(number, options);
    let scored = |number| format!("{} {number:012}", Random::new(number).below(SCORES));
    let field = |number| format!("{number:012} {}", value(number));
    clients::fill(address, "LPUSH queue", AT_ONCE, waiting(options), value)?;
    clients::fill(address, "XADD stream * job", 1, waiting(options), value)?;
    clients::fill(address, "ZADD board", AT_ONCE, options.elements, scored)?;
    clients::fill(address, "HSET table", AT_ONCE, options.elements, field)?;
    let groups = GROUPS.map(|group| format!("XGROUP CREATE stream {group} 0"));
    Caller::connect(address)?.call(groups).map(drop)
}

pub fn workloads(options: &Options) -> Vec<Workload> {
    let all = options.clients;
    // Ranks are asked for one at a time: a server that counts to them takes seconds for each.
    let rows: [(&str, u16, Script); 7] = [
        ("HGET", all, hget),
        ("HSET", all, hset),
        ("ZRANK, one client", 1, zrank),
        ("ZRANGE of 10 by rank, one client", 1, zrange),
        ("ZADD", all, zadd),
        ("LPUSH and RPOP", all, queue),
        ("XADD, 3 x XREADGROUP and XACK", all, stream),
    ];
    let workload = |(name, count, script): (&str, _, _)| Workload {
        name: name.into(),
        load: Load::Clients(count, script),
    };
    rows.map(workload).into()
}

fn hget(caller: &mut Caller, random: &mut Random, options: &Options) -> io::Result<()> {
    // Forked, so that HSET does not find the same fields cached.
    let mut random = random.fork();
    let get = |_| format!("HGET table {:012}", random.below(options.elements));
    caller.call((0..PIPELINE).map(get)).map(drop)
}

fn hset(caller: &mut Caller, random: &mut Random, options: &Options) -> io::Result<()> {
    let value = value(random.next(), options);
    let set = |_| format!("HSET table {:012} {value}", random.below(options.elements));
    caller.call((0..PIPELINE).map(set)).map(drop)
}

fn zrank(caller: &mut Caller, random: &mut Random, options: &Options) -> io::Result<()> {
    caller
        .call([format!(
            "ZRANK board {:012}",
            random.below(options.elements)
        )])
        .map(drop)
}

fn zrange(caller: &mut Caller, random: &mut Random, options: &Options) -> io::Result<()> {
    let rank = random.below(options.elements);
    caller
        .call([format!("ZRANGE board {rank} {}", rank + 9)])
        .map(drop)
}

fn zadd(caller: &mut Caller, random: &mut Random, options: &Options) -> io::Result<()> {
    let add = |_| {
        format!(
            "ZADD board {} {:012}",
            random.below(SCORES),
            random.below(options.elements)
        )
    };
    caller.call((0..PIPELINE).map(add)).map(drop)
}

fn queue(caller: &mut Caller, random: &mut Random, options: &Options) -> io::Result<()> {
    let push = format!("LPUSH queue {}", value(random.next(), options));
    caller
        .call(
            [push, "RPOP queue".into()]
                .into_iter()
                .cycle()
                .take(PIPELINE),
        )
        .map(drop)
}

/// Adds a pipeline of entries; each group reads as many, and acknowledges them.
fn stream(caller: &mut Caller, random: &mut Random, options: &Options) -> io::Result<()> {
    let add = format!("XADD stream * job {}", value(random.next(), options));
    caller.call(vec![add; PIPELINE])?;
    let read = |group| format!("XREADGROUP GROUP {group} worker COUNT {PIPELINE} STREAMS stream >");
    let mut acknowledgements = Vec::new();
    for (group, reply) in GROUPS.iter().zip(caller.call(GROUPS.map(read))?) {
        let ids =
            ids_of(&reply).ok_or_else(|| io::Error::other(format!("XREADGROUP: {reply:?}")))?;
        acknowledgements.push(format!("XACK stream {group} {}", ids.join(" ")));
    }
    caller.call(acknowledgements).map(drop)
}

/// The IDs in a reply to XREADGROUP on one stream.
fn ids_of(reply: &Reply) -> Option<Vec<&str>> {
    let entries = items(items(items(reply)?.first()?)?.get(1)?)?;
    let ids = entries.iter().map(|entry| match items(entry)?.first()? {
        Reply::Bulk(id) => std::str::from_utf8(id).ok(),
        _ => None,
    });
    ids.collect()
}

fn items(reply: &Reply) -> Option<&[Reply]> {
    match reply {
        Reply::Array(items) => Some(items),
        _ => None,
    }
}

/// How long the DEL of the hash takes, and the longest SET of another client during it and in the second after.
pub fn delete_hash(server: &Running) -> io::Result<(Duration, Duration)> {
    let timed = |caller: &mut Caller, line: &str| {
        let start = Instant::now();
        caller.call([line.into()]).map(|_| start.elapsed())
    };
    let (mut deleter, mut other) = (
        Caller::connect(server.address)?,
        Caller::connect(server.address)?,
    );
    timed(&mut deleter, "PING")?;
    let times = scope(|scope| {
        let deleting =
            scope.spawn(|| timed(&mut deleter, "DEL table").inspect(|_| sleep(AFTER_DEL)));
        let mut longest = Duration::ZERO;
        while !deleting.is_finished() {
            longest = longest.max(timed(&mut other, "SET {table}other 1")?);
        }
        let took = deleting
            .join()
            .map_err(|_| io::Error::other("a client ended"))?;
        took.map(|took| (took, longest))
    })?;
    server.await_idle()?;
    Ok(times)
}
