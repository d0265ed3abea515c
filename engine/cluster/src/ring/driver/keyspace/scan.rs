//! SCAN: returns one page of keys from the ranges that this node serves. [`Position`] describes cursor positions.

use std::convert::Infallible;

use bytes::Bytes;
use trilith_redis::collection::Namespace;

use super::Keyspace;
use crate::ring::effect::ReadLevel;
use crate::ring::ids::NodeId;
use crate::ring::store::KeyBudget;
use trilith_redis::command::{
    Position, Reply, SCAN_HASHES, SCAN_ISSUERS, ScanArgs, Type, issuer_of, pattern, scan_hash,
};
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// The maximum number of keys that one SCAN examines in key order, regardless of COUNT.
const MAX_SCAN_COUNT: usize = 100_000;
/// The size of a page in hash order. Each such page requires reading the whole range, so pages are large regardless of
/// COUNT.
const MAX_HASH_PAGE_BYTES: usize = 2 << 20;

/// A SCAN request, and the keys collected for its reply so far.
struct ScanPage<'a> {
    scan: &'a ScanArgs,
    database: u8,
    keys: Vec<Bytes>,
    /// The remaining budget of keys to examine in key order.
    budget: KeyBudget,
}

/// The keys of a page whose hashes are in `start..end`. The interval shrinks until the keys fit in `MAX_HASH_PAGE_BYTES`.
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

fn matches_filters(scan: &ScanArgs, key: &[u8], value_type: Type) -> bool {
    let (glob, type_filter) = (scan.pattern.as_ref(), scan.type_name.as_deref());
    type_filter.is_none_or(|name| name == value_type.name().as_bytes())
        && glob.is_none_or(|glob| pattern::matches(glob, key))
}

/// Maps issuer numbers, by which a cursor identifies the node that created it, to members. A number is derived from the
/// node ID, so it is stable across membership changes. On a collision, the later node takes the next free number.
fn cursor_issuers(members: impl Iterator<Item = NodeId>) -> SortedMap<u64, NodeId> {
    let mut issuers = SortedMap::new();
    for node in members {
        let mut numbers =
            (0..SCAN_ISSUERS).map(|offset| node.0.wrapping_add(offset) % SCAN_ISSUERS);
        if let Some(free) = numbers.find(|number| !issuers.contains_key(number)) {
            issuers.insert(free, node);
        }
    }
    issuers
}

impl<S: Storage, R: Runtime> Keyspace<S, R> {
    /// Returns the remote node that issued a cursor, if that node is reachable and supports resolving forwarded cursors.
    pub(super) fn remote_cursor_issuer(&self, cursor: u64) -> Option<NodeId> {
        let view = self.cluster.view();
        let map = view.map.as_ref().filter(|map| map.semantics >= 4)?;
        let issuers = cursor_issuers(map.members.keys().copied());
        let &node = issuers.get(&issuer_of(cursor)?)?;
        // A node without an issuer number would mistake its own cursors for another node's.
        let is_numbered = issuers.values().any(|&other| other == self.env.id);
        let is_own = node == self.env.id || self.cursors.lock().contains(cursor);
        (is_numbered && !is_own && !view.unreachable.contains(&node)).then_some(node)
    }

    fn own_issuer_number(&self) -> u64 {
        let view = self.cluster.view();
        let issuers = cursor_issuers(view.map.iter().flat_map(|map| map.members.keys().copied()));
        let own = issuers.iter().find(|(_, node)| **node == self.env.id);
        own.map_or(self.env.id.0 % SCAN_ISSUERS, |(&number, _)| number)
    }

    /// Returns a page of keys, and the cursor for the next page. `None` if a range is staler than `level` allows.
    pub(super) async fn scan(
        &self,
        scan: &ScanArgs,
        database: u8,
        level: ReadLevel,
    ) -> Result<Option<Reply>> {
        let (first, position) = self.cursors.lock().resolve(scan.cursor);
        let budget = KeyBudget::new(scan.count.clamp(1, MAX_SCAN_COUNT as u64) as usize);
        let mut page = ScanPage {
            scan,
            database,
            keys: Vec::new(),
            budget,
        };
        let (ranges, mut cursor) = (self.env.mode.ranges().flat_map(u8::try_from), 0);
        for range in ranges.filter(|&range| range >= first) {
            match self.serves(range.into(), level) {
                Some(true) => {}
                // Even if the last page ended in this range, which another node now leads.
                Some(false) => continue,
                None => return Ok(None),
            }
            let start = Position::START;
            let from = if range == first { &position } else { &start };
            if let Some(next) = self.fill_page(&mut page, range.into(), from).await? {
                let issuer = self.own_issuer_number();
                cursor = self.cursors.lock().issue(issuer, range, next);
                break;
            }
        }
        let found = Reply::Array(page.keys.into_iter().map(Reply::Bulk).collect());
        Ok(Some(Reply::Array(vec![
            Reply::text(cursor.to_string()),
            found,
        ])))
    }

    /// Adds keys of a range to a page. Returns the start of the next page if this page is full.
    async fn fill_page(
        &self,
        page: &mut ScanPage<'_>,
        range: u16,
        from: &Position,
    ) -> Result<Option<Position>> {
        let (scan, database) = (page.scan, page.database);
        let namespace = Namespace { range, database };
        let glob = scan.pattern.as_deref().unwrap_or_default();
        match *from {
            Position::After {
                ref key,
                is_restarted,
            } => {
                let add = |key: &[u8], value_type| {
                    if matches_filters(scan, key, value_type) {
                        page.keys.push(Bytes::copy_from_slice(key));
                    }
                };
                let (store, prefix) = (&self.env.store, pattern::literal_prefix(glob));
                let from = (&prefix[..], key.as_deref());
                let (budget, now_ms) = (&mut page.budget, self.logs.time_of(range.into()));
                let key = store.keys(namespace, from, budget, now_ms, add).await?;
                let is_full = key.is_some();
                Ok(is_full.then_some(Position::After { key, is_restarted }))
            }
            Position::FromHash(start) => {
                let mut hash_page = HashPage {
                    start,
                    end: SCAN_HASHES,
                    keys: Vec::new(),
                    bytes: 0,
                };
                let add = |key: Bytes, value_type| {
                    if matches_filters(scan, &key, value_type) {
                        hash_page.add(key);
                    }
                    Ok::<(), Infallible>(())
                };
                let Ok(()) = self.try_for_each_key(namespace, glob, add).await?;
                page.keys.extend(hash_page.keys);
                Ok((hash_page.end < SCAN_HASHES).then_some(Position::FromHash(hash_page.end)))
            }
        }
    }
}
