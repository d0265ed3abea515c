//! RANDOMKEY: by rank among few keys, and by seeking among many.

use bytes::Bytes;

use super::keyspace::keys_of;
use super::{KeyScan, KeySnapshot};
use crate::collection::Home;
use trilith_store::db::Range;
use trilith_store::random::Random;
use trilith_store::{Result, Runtime, Storage};

/// Among this many keys, one is chosen by reading all of them.
const MAX_LISTED_KEYS: usize = 32;
/// Bounds the descent through keys that differ late, one after the other.
const MAX_LEVELS: usize = 64;
/// How often to draw a byte that no key continues with, before the next higher one that a key has is accepted.
const MAX_DRAWS: usize = 16;

/// The live key of this rank, counted in order through the ranges; the last one if there are fewer.
///
/// # Errors
/// Those of storage.
pub async fn key_of_rank<S: Storage, R: Runtime>(
    homes: impl IntoIterator<Item = (Home, u64)>,
    mut rank: u64,
    snapshot: &KeySnapshot<'_, S, R>,
) -> Result<Option<Bytes>> {
    let mut last = None;
    for (home, now_ms) in homes {
        let (start, end) = keys_of(home);
        let mut walk = snapshot.scan((home, now_ms), Range::between(&start, &end))?;
        while let Some(key) = walk.next_alive().await? {
            if rank == 0 {
                return Ok(Some(key));
            }
            rank -= 1;
            last = Some(key);
        }
    }
    Ok(last)
}

/// A random live key, found with a bounded number of seeks.
///
/// It descends through the keys' prefixes, and draws one of the bytes that follow at each level. So keys that share a
/// prefix with many others are less likely than those that do not.
///
/// # Errors
/// Those of storage.
pub async fn key_by_seeking<S: Storage, R: Runtime>(
    (home, now_ms): (Home, u64),
    mut random: Random,
    snapshot: &KeySnapshot<'_, S, R>,
) -> Result<Option<Bytes>> {
    let (database, _) = keys_of(home);
    let open = |range| snapshot.scan((home, now_ms), range);
    let under = |prefix: &[u8]| Range::prefix(&[&database, prefix].concat());
    let (mut prefix, mut listed) = (Bytes::new(), Vec::new());
    for _ in 0..MAX_LEVELS {
        listed = first_keys(open(under(&prefix))?, MAX_LISTED_KEYS).await?;
        if listed.len() < MAX_LISTED_KEYS {
            break;
        }
        let backwards = Range {
            reverse: true,
            ..under(&prefix)
        };
        let last = open(backwards)?.next_alive().await?;
        let (first, last) = (&listed[0], last.unwrap_or_default());
        let shared = first.iter().zip(&last).take_while(|(a, b)| a == b).count();
        // The first key may be a prefix of all others, and is then not found by any next byte.
        if first.len() == shared && random.index(MAX_LISTED_KEYS) == 0 {
            return Ok(Some(first.clone()));
        }
        let low = listed.iter().find_map(|key| key.get(shared));
        let (Some(&low), Some(&high)) = (low, last.get(shared)) else {
            break;
        };
        let bounds = under(&first[..shared]);
        for _ in 0..MAX_DRAWS {
            let byte = low + random.index(usize::from(high.saturating_sub(low)) + 1) as u8;
            let from = Range {
                start: Some([&database, &first[..shared], &[byte]].concat().into()),
                ..bounds.clone()
            };
            let found = open(from)?.next_alive().await?;
            if let Some(key) = found {
                prefix = key.slice(..=shared);
            }
            if prefix.get(shared) == Some(&byte) {
                break;
            }
        }
    }
    Ok((!listed.is_empty()).then(|| listed.swap_remove(random.index(listed.len()))))
}

async fn first_keys<S: Storage, R: Runtime>(
    mut scan: KeyScan<'_, S, R>,
    count: usize,
) -> Result<Vec<Bytes>> {
    let mut keys = Vec::new();
    while keys.len() < count
        && let Some(key) = scan.next_alive().await?
    {
        keys.push(key);
    }
    Ok(keys)
}
