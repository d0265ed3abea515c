//! Counts the keys of each database, for INFO.

use std::time::Duration;

use trilith_cluster::ring::{Mode, RangeId};
use trilith_redis::command::{DatabaseCounts, HashCounts, Reply};

use crate::Platform;
use crate::broadcast::Broadcast;
use crate::wait::timeout;

/// How long INFO waits for the key counts, which are unavailable for a while after a crash.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long INFO waits for the local replica to catch up with the leader.
const READ_TIMEOUT: Duration = Duration::from_millis(250);

/// The key counts of each database.
#[derive(Default)]
pub struct Keyspace {
    pub databases: DatabaseCounts,
    /// The number of hashes that have a field with a deadline; `None` until they are counted.
    pub expiring_hashes: Option<HashCounts>,
}

/// Key counts per database, or `None` if they are not available yet, as can happen shortly after a crash.
pub async fn databases<H: Platform>(host: &H) -> Option<Keyspace> {
    if host.mode() == Mode::Standalone {
        if !host.has_replica(0) {
            let replies = Broadcast::CountKeys.send(host).await;
            return replies.iter().find_map(decode_keyspace);
        }
        // Without a leader, the possibly stale local counts are reported.
        let _current = timeout(host, READ_TIMEOUT, host.await_applied(0)).await;
    }
    local_keyspace(host).await
}

/// Handles `Broadcast::CountKeys`. The response has two numbers for each database, followed by each database's expiring
/// hashes if they are counted. It is nil if this node has no current counts.
pub async fn handle_count_keys<H: Platform>(host: &H) -> Reply {
    // A replica that is still catching up has only some of the keys.
    let is_current = timeout(host, READ_TIMEOUT, host.await_applied(0));
    if !host.has_replica(0) || is_current.await != Some(true) {
        return Reply::Null;
    }
    local_keyspace(host).await.map_or(Reply::Null, |keyspace| {
        let databases = keyspace.databases.iter();
        let numbers = databases.flat_map(|counts| [counts.keys, counts.with_deadline]);
        let numbers = numbers.chain(keyspace.expiring_hashes.into_iter().flatten());
        Reply::Array(numbers.map(Reply::Int).collect())
    })
}

async fn local_keyspace<H: Platform>(host: &H) -> Option<Keyspace> {
    let ranges: Vec<RangeId> = host.mode().ranges().collect();
    let counted = host.store().database_counts(&ranges);
    let databases = timeout(host, COUNT_TIMEOUT, counted).await?.ok()?;
    let hashes = timeout(host, COUNT_TIMEOUT, host.store().expiring_hashes());
    Some(Keyspace {
        databases,
        expiring_hashes: hashes.await.flatten(),
    })
}

/// Decodes a response of [`handle_count_keys`].
fn decode_keyspace(reply: &Reply) -> Option<Keyspace> {
    let Reply::Array(numbers) = reply else {
        return None;
    };
    let mut databases = DatabaseCounts::default();
    for (counts, pair) in databases.iter_mut().zip(numbers.chunks(2)) {
        let &[Reply::Int(keys), Reply::Int(with_deadline)] = pair else {
            return None;
        };
        (counts.keys, counts.with_deadline) = (keys, with_deadline);
    }
    let hashes = numbers.iter().skip(2 * databases.len());
    let hashes = hashes.filter_map(|number| match number {
        Reply::Int(number) => Some(*number),
        _ => None,
    });
    Some(Keyspace {
        databases,
        expiring_hashes: Vec::from_iter(hashes).try_into().ok(),
    })
}
