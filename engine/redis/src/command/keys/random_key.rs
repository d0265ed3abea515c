//! RANDOMKEY: selects by rank if there are few keys, and by seeking if there are many.

use bytes::Bytes;

use crate::collection::Namespace;
use crate::command::keyspace::key_record_bounds;
use crate::command::{KeyScan, KeySnapshot};
use trilith_store::db::Range;
use trilith_store::random::Random;
use trilith_store::{Result, Runtime, Storage};

/// If fewer keys than this share a prefix, they are all read and one is chosen.
const MAX_LISTED_KEYS: usize = 32;
/// Limits the depth of the descent, for keys that branch one at a time along a long prefix.
const MAX_LEVELS: usize = 64;
/// The attempts to draw a next byte that some key has, before accepting the next higher byte that occurs.
const MAX_DRAWS: usize = 16;

/// Returns the live key at `rank`, counting through the namespaces in order, or the last key if there are too few.
///
/// # Errors
/// On a storage error.
pub async fn key_at_rank<S: Storage, R: Runtime>(
    namespaces: impl IntoIterator<Item = (Namespace, u64)>,
    mut rank: u64,
    snapshot: &KeySnapshot<'_, S, R>,
) -> Result<Option<Bytes>> {
    let mut last = None;
    for (namespace, now_ms) in namespaces {
        let (start, end) = key_record_bounds(namespace);
        let mut scan = snapshot.scan((namespace, now_ms), Range::between(&start, &end))?;
        while let Some(key) = scan.next_live().await? {
            if rank == 0 {
                return Ok(Some(key));
            }
            rank -= 1;
            last = Some(key);
        }
    }
    Ok(last)
}

/// Returns a random live key, using a bounded number of seeks.
///
/// Descends through the keys' prefixes, and picks a random next byte at each level. Keys that share a prefix with many
/// others are therefore less likely to be chosen.
///
/// # Errors
/// On a storage error.
pub async fn random_key_by_seeking<S: Storage, R: Runtime>(
    (namespace, now_ms): (Namespace, u64),
    mut rng: Random,
    snapshot: &KeySnapshot<'_, S, R>,
) -> Result<Option<Bytes>> {
    let (database_prefix, _) = key_record_bounds(namespace);
    let open = |range| snapshot.scan((namespace, now_ms), range);
    let with_prefix = |prefix: &[u8]| Range::prefix(&[&database_prefix, prefix].concat());
    let (mut prefix, mut listed) = (Bytes::new(), Vec::new());
    for _ in 0..MAX_LEVELS {
        listed = first_keys(open(with_prefix(&prefix))?, MAX_LISTED_KEYS).await?;
        if listed.len() < MAX_LISTED_KEYS {
            break;
        }
        let backwards = Range {
            reverse: true,
            ..with_prefix(&prefix)
        };
        let last = open(backwards)?.next_live().await?;
        let (first, last) = (&listed[0], last.unwrap_or_default());
        let common_len = first.iter().zip(&last).take_while(|(a, b)| a == b).count();
        // The first key may be a prefix of all others, in which case no next byte leads to it.
        if first.len() == common_len && rng.index(MAX_LISTED_KEYS) == 0 {
            return Ok(Some(first.clone()));
        }
        let low = listed.iter().find_map(|key| key.get(common_len));
        let (Some(&low), Some(&high)) = (low, last.get(common_len)) else {
            break;
        };
        let bounds = with_prefix(&first[..common_len]);
        for _ in 0..MAX_DRAWS {
            let byte = low + rng.index(usize::from(high.saturating_sub(low)) + 1) as u8;
            let start = [&database_prefix, &first[..common_len], &[byte]].concat();
            let from = Range {
                start: Some(start.into()),
                ..bounds.clone()
            };
            let found = open(from)?.next_live().await?;
            if let Some(key) = found {
                prefix = key.slice(..=common_len);
            }
            if prefix.get(common_len) == Some(&byte) {
                break;
            }
        }
    }
    Ok((!listed.is_empty()).then(|| listed.swap_remove(rng.index(listed.len()))))
}

async fn first_keys<S: Storage, R: Runtime>(
    mut scan: KeyScan<'_, S, R>,
    count: usize,
) -> Result<Vec<Bytes>> {
    let mut keys = Vec::new();
    while keys.len() < count
        && let Some(key) = scan.next_live().await?
    {
        keys.push(key);
    }
    Ok(keys)
}
