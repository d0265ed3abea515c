//! Finds what is due to be removed from a range: expired keys, and the nodes of collections that are gone. The range's
//! leader proposes the removal, so that all replicas do the same.

use bytes::Bytes;

use super::RangeStore;
use super::keys::number_of;
use crate::collection::{Home, NodeKey};
use crate::command::{
    Sweep, deadlines_of, expire_payload, garbage_of, split_deadline, split_garbage, sweep_payload,
};
use crate::db::Range;
use crate::ring::ids::RangeId;
use crate::{Result, Runtime, Storage};

/// The most keys or nodes that one entry removes.
const AT_ONCE: usize = 512;

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The payloads that remove some of what is due, and when more will be.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn due(&self, range: RangeId, now_ms: u64) -> Result<(Vec<Bytes>, Option<u64>)> {
        let range = number_of(range)?;
        let census = self.census(range).await?;
        let (mut payloads, mut next_ms) = (Vec::new(), Vec::new());
        for database in census.expiring() {
            let (expired, later_ms) = self.expired(Home { range, database }, now_ms).await?;
            payloads.extend((!expired.is_empty()).then(|| expire_payload(database, &expired)));
            next_ms.extend(later_ms);
        }
        if census.garbage > 0 {
            payloads.push(sweep_payload(&self.garbage(range).await?));
            next_ms.push(now_ms);
        }
        Ok((payloads, next_ms.into_iter().min()))
    }

    /// Some keys that have expired, with their deadlines, and the next deadline after them.
    async fn expired(&self, home: Home, now_ms: u64) -> Result<(Vec<(u64, Bytes)>, Option<u64>)> {
        let (start, end) = deadlines_of(home);
        let mut found = Vec::new();
        let mut deadlines = self.scan(Range::between(&start, &end))?;
        while let Some((place, _)) = deadlines.next().await? {
            let Some((deadline_ms, key)) = split_deadline(place) else {
                continue;
            };
            if deadline_ms > now_ms || found.len() == AT_ONCE {
                return Ok((found, Some(deadline_ms)));
            }
            found.push((deadline_ms, Bytes::copy_from_slice(key)));
        }
        Ok((found, None))
    }

    /// Some nodes that are garbage.
    async fn garbage(&self, range: u16) -> Result<Vec<Sweep>> {
        let (start, end) = garbage_of(range);
        let mut notes = self.scan(Range::between(&start, &end))?;
        let (mut sweeps, mut left) = (Vec::new(), AT_ONCE);
        while left > 0
            && let Some((place, value)) = notes.next().await?
            && let Some(first) = split_garbage(place, value)
        {
            let sweep = self.nodes_from(first, left).await?;
            // Its note and the census are written too.
            left = left.saturating_sub(sweep.nodes.len() + 2);
            sweeps.push(sweep);
        }
        Ok(sweeps)
    }

    async fn nodes_from(&self, first: NodeKey, most: usize) -> Result<Sweep> {
        let end = NodeKey {
            collection: first.collection + 1,
            node: 0,
            ..first
        };
        let mut records = self.scan(Range::between(&first.internal_key(), &end.internal_key()))?;
        let mut nodes = Vec::new();
        while nodes.len() <= most
            && let Some((place, _)) = records.next().await?
        {
            nodes.extend(place.last_chunk().copied().map(u64::from_be_bytes));
        }
        let next_node = if nodes.len() > most {
            nodes.pop()
        } else {
            None
        };
        Ok(Sweep {
            database: first.home.database,
            collection: first.collection,
            nodes,
            next_node,
        })
    }
}
