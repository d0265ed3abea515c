//! The command MEMORY.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Reply, memory_usage, parse_integer, subcommand};

use crate::Host;
use crate::Shared;
use crate::info::collect_stats;
use crate::stats::Stats;

/// What a record takes besides its key and value: its head, and its place in the hash table and in the memtable.
const RECORD_BYTES: i64 = 64;

/// Answers MEMORY; `words` are all of it.
pub async fn answer<H: Host>(words: &[Bytes], database: u8, shared: &Shared<H>, host: &H) -> Reply {
    let row = match subcommand(words) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    match (row.name, &words[2..]) {
        ("usage", [key]) => usage(key, database, host).await,
        ("usage", [key, word, count]) if word.eq_ignore_ascii_case(b"samples") => {
            match parse_integer(count) {
                Some(..0) => Reply::SYNTAX,
                Some(_) => usage(key, database, host).await,
                None => Reply::NOT_AN_INTEGER,
            }
        }
        ("stats", _) => stats(&collect_stats(host).await, shared),
        ("doctor", _) => Reply::Verbatim(diagnosis(
            &collect_stats(host).await,
            shared.live.memory(),
            shared.counters.commands.load(Relaxed),
        )),
        ("malloc-stats", _) => Reply::fixed("Stats not supported for the current allocator"),
        ("purge", _) => Reply::OK,
        ("help", _) => row.help(),
        _ => Reply::SYNTAX,
    }
}

async fn usage<H: Host>(key: &Bytes, database: u8, host: &H) -> Reply {
    let asked = vec![memory_usage(key.clone()).in_database(database)];
    let mut replies = host.execute(asked, Consistency::default()).await;
    with_overhead(key, replies.pop().unwrap_or(Reply::Null))
}

/// The reply to MEMORY USAGE, from the store's reply with the size of the value.
pub fn with_overhead(key: &[u8], size: Reply) -> Reply {
    let key_bytes = i64::try_from(key.len()).unwrap_or(i64::MAX);
    match size {
        Reply::Int(bytes) => {
            Reply::Int(bytes.saturating_add(key_bytes).saturating_add(RECORD_BYTES))
        }
        absent_or_error => absent_or_error,
    }
}

fn stats<H: Host>(stats: &Stats, shared: &Shared<H>) -> Reply {
    let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let resident = H::process(shared).resident_bytes;
    let clients = shared.hub.clients.memory_bytes() as u64;
    let pairs = [
        ("total.allocated", number(stats.memory_bytes + clients)),
        ("clients.normal", number(clients)),
        ("keys.count", number(stats.keys)),
        (
            "keys.bytes-per-key",
            number(stats.memory_bytes / stats.keys.max(1)),
        ),
        ("dataset.bytes", number(stats.memory_bytes)),
        ("allocator.resident", number(resident)),
        ("maxmemory", number(shared.live.memory())),
        ("disk.bytes", number(stats.disk_bytes)),
    ];
    Reply::Map(
        pairs
            .map(|(name, value)| (Reply::fixed(name), value))
            .into(),
    )
}

fn diagnosis(stats: &Stats, budget: u64, commands: u64) -> String {
    let cold = stats.more.iter().find(|figure| figure.name == "cold_reads");
    let cold = cold.map_or(0, |figure| figure.value);

    // Writes look keys up as well, to count them.
    let asked = (stats.hits + stats.misses).max(commands);
    if is_short(cold, asked) {
        return format!(
            "{cold} key lookups by reads and writes went to disk: the working set does not fit in the memory budget \
             of {budget} bytes. Consider raising maxmemory.\n"
        );
    }
    format!(
        "No memory problems found: {} of {budget} bytes (maxmemory) are in use, and few lookups go to disk. Data \
         that does not fit in memory is kept on disk; no keys are evicted.\n",
        stats.memory_bytes
    )
}

/// Whether so many look-ups on the disk are many for what was asked.
fn is_short(cold: u64, asked: u64) -> bool {
    cold > 1000 && cold * 5 > asked
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stats::Figure;

    fn said(cold: u64, hits: u64) -> String {
        let cold = Figure {
            name: "cold_reads",
            help: "",
            is_counter: true,
            value: cold,
        };
        let stats = Stats {
            hits,
            more: vec![cold],
            ..Stats::default()
        };
        diagnosis(&stats, 512 << 20, 0)
    }

    #[test]
    fn look_ups_of_writes_are_no_share_of_the_reads() {
        let said = said(8_637, 0);
        assert!(
            said.starts_with("8637 key lookups by reads and writes went to disk"),
            "{said}"
        );
    }

    #[test]
    fn few_look_ups_are_no_trouble() {
        for (cold, hits) in [(900, 0), (8_637, 1_000_000)] {
            assert!(said(cold, hits).contains("are in use"), "{cold} {hits}");
        }
    }
}
