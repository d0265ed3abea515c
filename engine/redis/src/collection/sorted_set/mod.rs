//! The Redis sorted set type: members ordered by score, and then bytewise.
//!
//! A sorted set is a map from member to score. A packed map keeps its entries in that order. A large sorted set also has a
//! tree whose keys are `score · member`.

mod remove;

use std::ops::Range;

use bytes::{Buf, Bytes};

use super::buffer::at_most_one;
use super::map::{Layout, Map, find};
use super::overflow::EntryCollector;
use super::paging::relative_range;
use super::run::{Part, Run, Span, Visitor, compare_keys};
use super::score::Score;
use super::tree::Tree;
use super::{
    Chunks, Collection, Context, Corrupt, End, NoChunks, Pairs, Sampling, SavedChanges,
    StoredValue, Type, page_len, take_page,
};
use crate::double;
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// Members with their scores.
type Elements = Vec<(Bytes, f64)>;

/// A handle for a sorted set. A score must not be NaN, and -0 is stored as 0.
#[derive(Clone, Debug)]
pub struct SortedSet {
    map: Map,
    /// Empty while the map is packed.
    tree: Tree,
}

impl Collection for SortedSet {
    const TYPE: Type = Type::SortedSet;

    fn new(context: Context) -> Self {
        Self {
            map: Map::new(context),
            tree: Tree::default(),
        }
    }

    fn open(context: Context, stored: StoredValue) -> Result<Self, Abort> {
        let mut tree = Tree::default();
        let map = Map::open(context, stored, |rest| {
            Tree::decode(rest).map(|decoded| tree = decoded)
        })?;
        let has_stale = map.buffer.detached_head != 0 && map.len() > tree.len();
        if map.is_large() && map.len() != tree.len() && !has_stale {
            return Err(Corrupt.into());
        }
        Ok(Self { map, tree })
    }

    fn len(&self) -> u64 {
        match self.has_stale_entries() {
            true => self.tree.len(),
            false => self.map.len(),
        }
    }

    fn bytes(&self) -> u64 {
        self.map.bytes()
    }

    fn is_changed(&self) -> bool {
        self.map.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<SavedChanges, Abort> {
        if self.is_empty() {
            return Ok(self.map.buffer.save_packed(Run::default()));
        }
        self.map.save(new_id, |header| self.tree.encode(header))
    }
}

impl SortedSet {
    /// The score of `member`.
    pub fn score(&self, chunks: &dyn Chunks, member: &[u8]) -> Result<Option<f64>, Abort> {
        Ok(self.stored_score(chunks, member)?.map(Score::get))
    }

    /// The number of members before `member`, or `None` if it is not in the set.
    pub fn rank(&self, chunks: &dyn Chunks, member: &[u8]) -> Result<Option<u64>, Abort> {
        let score = self.stored_score(chunks, member)?;
        let rank = score.map(|score| self.count_below(chunks, score, member));
        rank.transpose()
    }

    /// Counts the members whose score is below `score`, or also equal to it if `or_equal`.
    pub fn count_below_score(
        &self,
        chunks: &dyn Chunks,
        score: f64,
        or_equal: bool,
    ) -> Result<u64, Abort> {
        let bound = Score::new(score);
        match or_equal {
            true if score == f64::INFINITY => Ok(self.len()),
            false if score == f64::NEG_INFINITY => Ok(0),
            true => self.count_below(chunks, bound.successor(), &[]),
            false => self.count_below(chunks, bound, &[]),
        }
    }

    /// Counts the members below `member`, or also equal to it if `or_equal`. As in Redis, assumes that members ascend with
    /// rank.
    pub fn count_below_member(
        &self,
        chunks: &dyn Chunks,
        member: &[u8],
        or_equal: bool,
    ) -> Result<u64, Abort> {
        let mut bound = member.to_vec();
        bound.extend(or_equal.then_some(0));
        if let Layout::Packed(run) = &self.map.layout {
            let next = run.find(|entry| *entry.key.bytes >= *bound)?;
            return Ok(next.map_or(run.len(), |entry| entry.span.index) as u64);
        }
        let element_at = |rank| -> Result<_, Abort> {
            Ok(self.range(chunks, rank..rank + 1)?.pop().ok_or(Corrupt)?)
        };
        let (mut low, mut high) = (0, self.len());
        if high > 0 {
            let score = element_at(0)?.1;
            if score == element_at(high - 1)?.1 {
                return self.count_below(chunks, Score::new(score), &bound);
            }
        }
        // Tree keys begin with the score, so if the scores differ, finding a member takes a binary search over the ranks.
        while low < high {
            let middle = low.midpoint(high);
            match element_at(middle)?.0 < bound {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }

    /// Returns the members and scores at `ranks`, clamped to the set's length.
    pub fn range(&self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<Elements, Abort> {
        self.elements(chunks, self.contents(chunks, ranks)?)
    }

    /// Visits the members at `ranks`, up to the first that is in an overflow chunk. Returns whether all were visited.
    pub fn visit_inline(
        &self,
        chunks: &dyn Chunks,
        ranks: Range<u64>,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<bool, Abort> {
        let score_len = usize::from(self.map.is_large()) * size_of::<Score>();
        let mut all_inline = true;
        let visitor: &mut Visitor<'_> = &mut |_, entry| {
            all_inline &= !entry.key.overflows;
            if all_inline {
                visit(entry.key.bytes.get(score_len..).ok_or(Corrupt)?);
            }
            Ok(())
        };
        match &self.map.layout {
            Layout::Packed(run) => run.visit(ranks, visitor)?,
            Layout::Large(_) => self.tree.visit(chunks, &self.map.buffer, ranks, visitor)?,
        }
        Ok(all_inline)
    }

    /// Estimates the size of the elements at `ranks`.
    pub fn bytes_at(&self, chunks: &dyn Chunks, ranks: &Range<u64>) -> Result<u64, Abort> {
        let len = ranks.end - ranks.start;
        let contents = || self.contents(chunks, ranks.clone());
        self.map.buffer.estimate_bytes(self, len, contents)
    }

    fn contents(&self, chunks: &dyn Chunks, ranks: Range<u64>) -> Result<EntryCollector, Abort> {
        let Layout::Packed(run) = &self.map.layout else {
            return self.tree.contents(chunks, &self.map.buffer, ranks);
        };
        let mut contents = EntryCollector::for_ranks(chunks, &ranks, self.len())?;
        run.visit(ranks, &mut |run, entry| contents.push(run, entry))?;
        Ok(contents)
    }

    fn elements(&self, chunks: &dyn Chunks, contents: EntryCollector) -> Result<Elements, Abort> {
        let pairs = contents.finish(chunks, &self.map.buffer)?;
        if let Layout::Packed(_) = self.map.layout {
            return decode_scores(pairs);
        }
        let element = |(mut key, _): (Bytes, Bytes)| {
            let score = Score::decode(key.get(..size_of::<Score>()).ok_or(Corrupt)?)?;
            key.advance(size_of::<Score>());
            Ok((key, score.get()))
        };
        pairs.into_iter().map(element).collect()
    }

    /// Reads a page from one end of `remaining`, in order from that end, and shrinks `remaining`. The page is empty at the
    /// end.
    pub fn page(
        &self,
        chunks: &dyn Chunks,
        remaining: &mut Range<u64>,
        from: End,
    ) -> Result<Elements, Abort> {
        *remaining = relative_range(remaining, 0, self.len());
        let len = page_len(self.bytes(), self.len());
        take_page(remaining, from, len, |ranks| {
            let page = self.contents(chunks, ranks)?.page(&self.map.buffer, from);
            self.elements(chunks, page)
        })
    }

    /// Returns the next cursor and about `count` members with their scores, like [`Hash::scan`](super::Hash::scan).
    pub fn scan(
        &self,
        chunks: &dyn Chunks,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Elements), Abort> {
        let (cursor, pairs) = self.map.scan(chunks, cursor, count)?;
        if !self.has_stale_entries() {
            return Ok((cursor, decode_scores(pairs)?));
        }
        self.prefetch(chunks, pairs.iter().map(|(member, _)| member))?;
        let mut elements = Vec::new();
        for (member, _) in pairs {
            elements.extend(self.score(chunks, &member)?.map(|score| (member, score)));
        }
        Ok((cursor, elements))
    }

    /// Samples `count` members uniformly, with their scores.
    pub fn random(
        &self,
        chunks: &dyn Chunks,
        random: &mut Random,
        count: usize,
        sampling: Sampling,
    ) -> Result<Elements, Abort> {
        match self.has_stale_entries() {
            true => sampling.sample_by_rank(chunks, self.len(), random, count, |ranks| {
                self.range(chunks, ranks)
            }),
            false => decode_scores(self.map.random(chunks, random, count, sampling)?),
        }
    }

    /// Prefetches the scores of `members`, to avoid a cache miss per member.
    pub fn prefetch(
        &self,
        chunks: &dyn Chunks,
        members: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        if !self.has_stale_entries() {
            return self.map.prefetch(chunks, members);
        }
        let members: Vec<_> = members.into_iter().collect();
        self.map.prefetch(chunks, &members)?;
        let mut keys = Vec::new();
        for member in members.iter().map(AsRef::as_ref) {
            let score = self.map_score(chunks, member)?;
            keys.extend(score.map(|score| score.key(member)));
        }
        self.tree.prefetch(chunks, &self.map.buffer, &keys)
    }

    /// Prefetches the chunks needed for `writes`. Each write is a member with its new score, or `None` for a removal.
    pub fn prefetch_writes(
        &self,
        chunks: &dyn Chunks,
        writes: impl IntoIterator<Item = (impl AsRef<[u8]>, Option<f64>)>,
    ) -> Result<(), Abort> {
        let writes = writes.into_iter();
        if !self.map.is_large() || at_most_one(&writes) {
            return Ok(());
        }
        let writes: Vec<_> = writes.collect();
        self.prefetch(chunks, writes.iter().map(|(member, _)| member))?;
        let mut keys = Vec::new();
        for (member, new) in &writes {
            let old = self.stored_score(chunks, member.as_ref())?;
            let scores = old.into_iter().chain(new.map(Score::new));
            keys.extend(scores.map(|score| score.key(member.as_ref())));
        }
        self.tree.prefetch(chunks, &self.map.buffer, &keys)
    }

    /// Sets the score of `member`, and returns the old score. Setting the same score does not count as a change.
    pub fn insert(
        &mut self,
        chunks: &dyn Chunks,
        member: &[u8],
        score: f64,
    ) -> Result<Option<f64>, Abort> {
        let score = Score::new(score);
        let old = self.put(chunks, member, score)?;
        if old != Some(score) {
            let args = [&double::text(score.get()), member];
            self.map.buffer.journal_variadic(chunks, "ZADD", &args)?;
        }
        Ok(old.map(Score::get))
    }

    fn stored_score(&self, chunks: &dyn Chunks, member: &[u8]) -> Result<Option<Score>, Abort> {
        self.filter_stale(chunks, member, self.map_score(chunks, member)?)
    }

    /// The score of `member` according to the map, which may be stale.
    fn map_score(&self, chunks: &dyn Chunks, member: &[u8]) -> Result<Option<Score>, Abort> {
        let stored = self.map.get(chunks, member)?;
        Ok(stored.map(|bytes| Score::decode(&bytes)).transpose()?)
    }

    fn count_below(&self, chunks: &dyn Chunks, score: Score, member: &[u8]) -> Result<u64, Abort> {
        if let Layout::Packed(run) = &self.map.layout {
            return Ok(position(run, score, member)?.index as u64);
        }
        let key = score.key(member);
        Ok(self.tree.rank(chunks, &self.map.buffer, &key)?.0)
    }

    /// Like [`Self::insert`], but without journalling.
    fn put(
        &mut self,
        chunks: &dyn Chunks,
        member: &[u8],
        score: Score,
    ) -> Result<Option<Score>, Abort> {
        let Map { buffer, layout } = &mut self.map;
        let table = match layout {
            Layout::Large(table) => table,
            Layout::Packed(run) => {
                let old = put_packed(run, member, score)?;
                if old != Some(score) {
                    self.unpack_if_full()?;
                }
                return Ok(old);
            }
        };
        let old = table.replace(chunks, buffer, member, score.short(), |buffer, run, old| {
            Ok(match old.overflows {
                true => Score::decode(&buffer.content(chunks, run, old)?)?,
                false => Score::decode(old.bytes)?,
            })
        })?;
        let old = self.filter_stale(chunks, member, old)?;
        let buffer = &mut self.map.buffer;
        match old {
            Some(old) if old == score => {}
            Some(old) => (self.tree).rekey(chunks, buffer, &old.key(member), &score.key(member))?,
            None => _ = self.tree.insert(chunks, buffer, &score.key(member), &[])?,
        }
        Ok(old)
    }

    fn unpack_if_full(&mut self) -> Result<(), Abort> {
        if let Some(run) = self.map.unpack_if_full()? {
            for entry in run.entries() {
                let entry = entry?;
                let key = Score::decode(entry.value.bytes)?.key(entry.key.bytes);
                self.tree
                    .insert(&NoChunks, &mut self.map.buffer, &key, &[])?;
            }
        }
        Ok(())
    }
}

/// The insertion position for `score` and `member` in a packed set: before the first entry that does not sort below them.
fn position(run: &Run, score: Score, member: &[u8]) -> Result<Span, Corrupt> {
    let score = score.short();
    let next = run.find(|entry| {
        compare_keys(entry.value.bytes, score)
            .then_with(|| entry.key.bytes.cmp(member))
            .is_ge()
    })?;
    Ok(next.map_or(run.end(End::Back), |entry| entry.span.before()))
}

fn put_packed(run: &mut Run, member: &[u8], score: Score) -> Result<Option<Score>, Corrupt> {
    let pair = (Part::inline(member), Part::inline(score.short()));
    let Some(entry) = find(run, member)? else {
        *run = run.splice(position(run, score, member)?, &[pair]);
        return Ok(None);
    };
    let old = Score::decode(entry.value.bytes)?;
    if old != score {
        *run = run.relocate(entry.span, position(run, score, member)?, pair);
    }
    Ok(Some(old))
}

pub(super) fn decode_scores(pairs: Pairs) -> Result<Elements, Abort> {
    let decode = |(member, score): (Bytes, Bytes)| Ok((member, Score::decode(&score)?.get()));
    pairs.into_iter().map(decode).collect()
}
