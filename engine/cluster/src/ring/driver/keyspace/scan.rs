//! SCAN: one page of the keys of the ranges served here. `command/cursors.rs` describes the positions between pages.

use std::convert::Infallible;

use bytes::Bytes;
use trilith_redis::collection::Namespace;

use super::Keyspace;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::store::KeyBudget;
use trilith_redis::command::{
    Position, Reply, SCAN_HASHES, SCAN_ISSUERS, ScanArgs, Type, issuer_of, pattern, scan_hash,
};
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// The most keys that one SCAN examines in key order, whatever COUNT says.
const MAX_COUNT: usize = 100_000;
/// The size of a page in hash order. Each such page reads its whole range, so it is large whatever COUNT says.
const MAX_HASH_PAGE_BYTES: usize = 2 << 20;

/// A SCAN, and its reply so far.
struct Page<'a> {
    scan: &'a ScanArgs,
    database: u8,
    keys: Vec<Bytes>,
    /// What may still be examined in key order.
    budget: KeyBudget,
}

/// The keys of a page whose hashes are in `start..end`. The interval shrinks until they fit.
struct HashPage {
    start: u64,
    end: u64,
    keys: Vec<Bytes>,
    bytes: usize,
}

impl HashPage {
    fn add(&mut self, key: Bytes) {
        if !(self.start..self.end).contains(&scan_hash(&key)) {
            return;
        }
        let size = |key: &Bytes| size_of::<Reply>() + key.len();
        self.bytes += size(&key);
        self.keys.push(key);
        while self.bytes > MAX_HASH_PAGE_BYTES && self.end - self.start > 1 {
            self.end = self.start.midpoint(self.end);
            self.keys.retain(|key| scan_hash(key) < self.end);
            self.bytes = self.keys.iter().map(size).sum();
        }
    }
}

fn is_wanted(scan: &ScanArgs, key: &[u8], of: Type) -> bool {
    let (glob, of_type) = (scan.pattern.as_ref(), scan.type_name.as_deref());
    of_type.is_none_or(|name| name == of.name().as_bytes())
        && glob.is_none_or(|glob| pattern::matches(glob, key))
}

/// The members by the numbers that name them in cursors. A number derives from its node's id, so that it outlasts changes
/// of the membership. Where two collide, the later node takes the next free one.
fn issuers(members: impl Iterator<Item = NodeId>) -> SortedMap<u64, NodeId> {
    let mut issuers = SortedMap::new();
    for node in members {
        let mut numbers = (0..SCAN_ISSUERS).map(|step| node.0.wrapping_add(step) % SCAN_ISSUERS);
        if let Some(free) = numbers.find(|number| !issuers.contains_key(number)) {
            issuers.insert(free, node);
        }
    }
    issuers
}

impl<S: Storage, R: Runtime> Keyspace<S, R> {
    /// The other node that issued a cursor, if it is reachable and resolves cursors for others.
    pub(super) fn issuer_elsewhere(&self, cursor: u64) -> Option<NodeId> {
        let view = self.cluster.view();
        let map = view.map.as_ref().filter(|map| map.semantics >= 4)?;
        let issuers = issuers(map.members.keys().copied());
        let &node = issuers.get(&issuer_of(cursor)?)?;
        // A node without a number would take its own cursors for those of another.
        let is_numbered = issuers.values().any(|&other| other == self.env.id);
        let is_own = node == self.env.id || self.cursors.lock().contains(cursor);
        (is_numbered && !is_own && !view.silent.contains(&node)).then_some(node)
    }

    fn own_issuer(&self) -> u64 {
        let view = self.cluster.view();
        let issuers = issuers(view.map.iter().flat_map(|map| map.members.keys().copied()));
        let own = issuers.iter().find(|(_, node)| **node == self.env.id);
        own.map_or(self.env.id.0 % SCAN_ISSUERS, |(&number, _)| number)
    }

    /// Some keys, and a cursor after them.
    pub(super) async fn scan(
        &self,
        ranges: &[RangeId],
        scan: &ScanArgs,
        database: u8,
    ) -> Result<Reply> {
        let (first, position) = self.cursors.lock().resolve(scan.cursor);
        let budget = KeyBudget::of(scan.count.clamp(1, MAX_COUNT as u64) as usize);
        let mut page = Page {
            scan,
            database,
            keys: Vec::new(),
            budget,
        };
        let (served, mut cursor) = (ranges.iter().copied().flat_map(u8::try_from), 0);
        // If the range where the scan stopped is led elsewhere by now, it continues with the next.
        for range in served.filter(|&range| range >= first) {
            let start = Position::START;
            let from = if range == first { &position } else { &start };
            if let Some(next) = self.fill(&mut page, range.into(), from).await? {
                let issuer = self.own_issuer();
                cursor = self.cursors.lock().issue(issuer, range, next);
                break;
            }
        }
        let found = Reply::Array(page.keys.into_iter().map(Reply::Bulk).collect());
        Ok(Reply::Array(vec![Reply::text(cursor.to_string()), found]))
    }

    /// Adds keys of a range to a page. Returns where the next page begins, if this one is complete.
    async fn fill(
        &self,
        page: &mut Page<'_>,
        range: u16,
        from: &Position,
    ) -> Result<Option<Position>> {
        let (scan, database) = (page.scan, page.database);
        let (home, glob) = (
            Namespace { range, database },
            scan.pattern.as_deref().unwrap_or_default(),
        );
        match *from {
            Position::After {
                ref key,
                is_restarted,
            } => {
                let add = |key: &[u8], of| {
                    if is_wanted(scan, key, of) {
                        page.keys.push(Bytes::copy_from_slice(key));
                    }
                };
                let (store, prefix) = (&self.env.store, pattern::literal_prefix(glob));
                let (from, now_ms) = (
                    (&prefix[..], key.as_deref()),
                    self.logs.time_of(range.into()),
                );
                let key = store
                    .keys(home, from, &mut page.budget, now_ms, add)
                    .await?;
                Ok(key
                    .is_some()
                    .then_some(Position::After { key, is_restarted }))
            }
            Position::FromHash(start) => {
                let mut hashed = HashPage {
                    start,
                    end: SCAN_HASHES,
                    keys: Vec::new(),
                    bytes: 0,
                };
                let add = |key: Bytes, of| {
                    if is_wanted(scan, &key, of) {
                        hashed.add(key);
                    }
                    Ok::<(), Infallible>(())
                };
                let Ok(()) = self.try_for_each_key(home, glob, add).await?;
                page.keys.extend(hashed.keys);
                Ok((hashed.end < SCAN_HASHES).then_some(Position::FromHash(hashed.end)))
            }
        }
    }
}
