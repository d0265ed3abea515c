//! The MEMORY command.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Reply, memory_usage, parse_integer, subcommand};

use crate::info::collect_stats;
use crate::stats::Stats;
use crate::{Host, Shared};

/// The memory that a record uses besides its key and value: its header, and its entries in the hash table and the memtable.
const RECORD_OVERHEAD_BYTES: i64 = 64;

/// Executes MEMORY. `args` includes the command name.
pub async fn execute<H: Host>(args: &[Bytes], database: u8, shared: &Shared<H>, host: &H) -> Reply {
    let spec = match subcommand(args) {
        Ok(spec) => spec,
        Err(reply) => return reply,
    };
    match (spec.name, &args[2..]) {
        ("usage", [key]) => usage(key, database, host).await,
        ("usage", [key, arg, count]) if arg.eq_ignore_ascii_case(b"samples") => {
            match parse_integer(count) {
                Some(..0) => Reply::SYNTAX,
                Some(_) => usage(key, database, host).await,
                None => Reply::NOT_AN_INTEGER,
            }
        }
        ("stats", _) => stats(&collect_stats(host).await, shared),
        ("doctor", _) => Reply::Verbatim(diagnosis(
            &collect_stats(host).await,
            shared.settings.memory_budget(),
            shared.counters.commands.load(Relaxed),
        )),
        ("malloc-stats", _) => Reply::fixed("Stats not supported for the current allocator"),
        ("purge", _) => Reply::OK,
        ("help", _) => spec.help(),
        _ => Reply::SYNTAX,
    }
}

async fn usage<H: Host>(key: &Bytes, database: u8, host: &H) -> Reply {
    let commands = vec![memory_usage(key.clone()).in_database(database)];
    let mut replies = host.execute(commands, Consistency::default()).await;
    with_overhead(key, replies.pop().unwrap_or(Reply::Null))
}

/// Builds the reply to MEMORY USAGE by adding the key and the record overhead to the value's `size`.
pub fn with_overhead(key: &[u8], size: Reply) -> Reply {
    let key_bytes = i64::try_from(key.len()).unwrap_or(i64::MAX);
    let overhead = key_bytes.saturating_add(RECORD_OVERHEAD_BYTES);
    match size {
        Reply::Int(bytes) => Reply::Int(bytes.saturating_add(overhead)),
        absent_or_error => absent_or_error,
    }
}

fn stats<H: Host>(stats: &Stats, shared: &Shared<H>) -> Reply {
    let resident = H::process(shared).resident_bytes;
    let clients = shared.hub.clients.memory_bytes() as u64;
    let fields = [
        ("total.allocated", stats.memory_bytes + clients),
        ("clients.normal", clients),
        ("keys.count", stats.keys),
        ("keys.bytes-per-key", stats.memory_bytes / stats.keys.max(1)),
        ("dataset.bytes", stats.memory_bytes),
        ("allocator.resident", resident),
        ("maxmemory", shared.settings.memory_budget()),
        ("disk.bytes", stats.disk_bytes),
    ];
    let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let pairs = fields.map(|(name, value)| (Reply::fixed(name), number(value)));
    Reply::Map(pairs.into())
}

fn diagnosis(stats: &Stats, budget: u64, commands: u64) -> String {
    let mut metrics = stats.metrics.iter();
    let cold_reads = metrics.find(|metric| metric.name == "cold_reads");
    let cold_reads = cold_reads.map_or(0, |metric| metric.value);
    // Writes also look keys up, to maintain the key count.
    let lookups = (stats.hits + stats.misses).max(commands);
    if is_miss_rate_high(cold_reads, lookups) {
        return format!(
            "{cold_reads} key lookups by reads and writes went to disk: the working set does not fit in the memory budget \
             of {budget} bytes. Consider raising maxmemory.\n"
        );
    }
    format!(
        "No memory problems found: {} of {budget} bytes (maxmemory) are in use, and few lookups go to disk. Data \
         that does not fit in memory is kept on disk; no keys are evicted.\n",
        stats.memory_bytes
    )
}

/// Whether enough lookups went to disk to suggest that the memory budget is too small.
fn is_miss_rate_high(cold_reads: u64, lookups: u64) -> bool {
    cold_reads > 1000 && cold_reads * 5 > lookups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stats::Metric;

    fn diagnose(cold_reads: u64, hits: u64) -> String {
        let metric = Metric {
            name: "cold_reads",
            help: "",
            is_counter: true,
            value: cold_reads,
        };
        let stats = Stats {
            hits,
            metrics: vec![metric],
            ..Stats::default()
        };
        diagnosis(&stats, 512 << 20, 0)
    }

    #[test]
    fn disk_lookups_by_writes_are_not_reported_as_a_share_of_reads() {
        let report = diagnose(8_637, 0);
        let expected = "8637 key lookups by reads and writes went to disk";
        assert!(report.starts_with(expected), "{report}");
    }

    #[test]
    fn few_disk_lookups_are_not_reported_as_a_problem() {
        for (cold_reads, hits) in [(900, 0), (8_637, 1_000_000)] {
            let report = diagnose(cold_reads, hits);
            assert!(report.contains("are in use"), "{cold_reads} {hits}");
        }
    }
}
