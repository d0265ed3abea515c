//! SCAN: one page of the keys of the ranges served here. `command/cursors.rs` describes the positions between pages.

use std::convert::Infallible;

use bytes::Bytes;
use trilith_redis::collection::Home;

use super::inner::Inner;
use crate::ring::store::KeyBudget;

use crate::ring::ids::{NodeId, RangeId};
use trilith_redis::command::{
    Position, Reply, SCAN_HASHES, SCAN_ISSUERS, ScanArgs, Type, issuer_of, pattern, scan_hash,
};
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// The most keys that one SCAN examines in key order, whatever COUNT says.
const MAX_COUNT: usize = 100_000;
/// The size of a page in hash order. Each such page reads its whole range, so it is large whatever COUNT says.
const MAX_HASH_PAGE_BYTES: usize = 2 << 20;

/// The reply so far.
struct Page {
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
    let (glob, of_type) = (scan.pattern.as_ref(), scan.of_type.as_deref());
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

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// The other node that issued a cursor, if it is reachable and resolves cursors for others.
    pub(super) fn issuer_elsewhere(&self, cursor: u64) -> Option<NodeId> {
        let view = self.view.load();
        let map = view.map.as_ref().filter(|map| map.semantics >= 4)?;
        let issuers = issuers(map.members.keys().copied());
        let &node = issuers.get(&issuer_of(cursor)?)?;
        // A node without a number would take its own cursors for those of another.
        let is_numbered = issuers.values().any(|&other| other == self.id);
        let is_own = node == self.id || self.cursors.lock().knows(cursor);
        (is_numbered && !is_own && !view.silent.contains(&node)).then_some(node)
    }

    fn own_issuer(&self) -> u64 {
        let view = self.view.load();
        let issuers = issuers(view.map.iter().flat_map(|map| map.members.keys().copied()));
        let own = issuers.iter().find(|(_, node)| **node == self.id);
        own.map_or(self.id.0 % SCAN_ISSUERS, |(&number, _)| number)
    }

    /// Some keys, and a cursor after them.
    pub(super) async fn scan(
        &self,
        ranges: &[RangeId],
        scan: &ScanArgs,
        database: u8,
    ) -> Result<Reply> {
        let (range, position) = self.cursors.lock().resolve(scan.cursor);
        let mut page = Page {
            keys: Vec::new(),
            budget: KeyBudget::of(scan.count.clamp(1, MAX_COUNT as u64) as usize),
        };
        let next = self.scan_from(ranges, range, position, scan, database, &mut page);
        let cursor = match next.await? {
            Some((range, position)) => {
                let issuer = self.own_issuer();
                self.cursors.lock().issue(issuer, range, position)
            }
            None => 0,
        };
        let found = Reply::Array(page.keys.into_iter().map(Reply::Bulk).collect());
        Ok(Reply::Array(vec![Reply::text(cursor.to_string()), found]))
    }

    /// Fills a page, and returns where the next one begins.
    async fn scan_from(
        &self,
        ranges: &[RangeId],
        first: u8,
        position: Position,
        scan: &ScanArgs,
        database: u8,
        page: &mut Page,
    ) -> Result<Option<(u8, Position)>> {
        let led = ranges.iter().copied().flat_map(u8::try_from);
        // If the range where the scan stopped is led elsewhere by now, it continues with the next.
        for range in led.filter(|&range| range >= first) {
            match if range == first {
                &position
            } else {
                &Position::START
            } {
                Position::After { key, is_restarted } => {
                    if let Some(last) = self
                        .fill_page(range, key.as_deref(), scan, database, page)
                        .await?
                    {
                        let next = Position::After {
                            key: Some(last),
                            is_restarted: *is_restarted,
                        };
                        return Ok(Some((range, next)));
                    }
                }
                &Position::FromHash(start) => {
                    let hashed = self.hash_page(range, start, scan, database).await?;
                    page.keys.extend(hashed.keys);
                    if hashed.end < SCAN_HASHES {
                        return Ok(Some((range, Position::FromHash(hashed.end))));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Adds a range's keys after `after` to a page. Returns the last key that was examined if the page is complete.
    async fn fill_page(
        &self,
        range: u8,
        after: Option<&[u8]>,
        scan: &ScanArgs,
        database: u8,
        page: &mut Page,
    ) -> Result<Option<Bytes>> {
        let prefix = pattern::literal_prefix(scan.pattern.as_deref().unwrap_or_default());
        let add = |key: &[u8], of| {
            if is_wanted(scan, key, of) {
                page.keys.push(Bytes::copy_from_slice(key));
            }
        };
        let (home, now_ms) = (
            Home {
                range: range.into(),
                database,
            },
            self.time_of(range.into()),
        );
        self.store
            .keys(home, (&prefix, after), &mut page.budget, now_ms, add)
            .await
    }

    async fn hash_page(
        &self,
        range: u8,
        start: u64,
        scan: &ScanArgs,
        database: u8,
    ) -> Result<HashPage> {
        let mut page = HashPage {
            start,
            end: SCAN_HASHES,
            keys: Vec::new(),
            bytes: 0,
        };
        let add = |key: Bytes, of| {
            if is_wanted(scan, &key, of) {
                page.add(key);
            }
            Ok::<(), Infallible>(())
        };
        let glob = scan.pattern.as_deref().unwrap_or_default();
        let Ok(()) = self
            .try_for_each_key(range.into(), database, glob, add)
            .await?;
        Ok(page)
    }
}
