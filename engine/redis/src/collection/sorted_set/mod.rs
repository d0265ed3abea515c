//! A sorted set: members in the order of their scores, and of their bytes where scores are equal.
//!
//! It is a map from member to score. Packed, the map's entries are in that order. A large one also has a tree whose
//! keys are `score · member`.

mod remove;

use std::ops::Range;

use bytes::{Buf, Bytes};

use super::buffer::at_most_one;
use super::map::{Layout, Map, find};
use super::overflow::Contents;
use super::paging::within;
use super::run::{Part, Run, Span, order};
use super::score::Score;
use super::tree::Tree;
use super::{
    Collection, Context, Damaged, End, NoNodes, Nodes, Picks, Saved, Stored, Type, page_len,
    take_page,
};
use crate::double;
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// Members in the order of their scores. A score must not be NaN, and -0 is stored as 0.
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

    fn open(context: Context, stored: Stored) -> Result<Self, Abort> {
        let mut tree = Tree::default();
        let map = Map::open(context, stored, |rest| {
            Tree::decode(rest).map(|read| tree = read)
        })?;
        let has_stale = map.buffer.detached != 0 && map.len() > tree.len();
        if map.is_large() && map.len() != tree.len() && !has_stale {
            return Err(Damaged.into());
        }
        Ok(Self { map, tree })
    }

    fn len(&self) -> u64 {
        match self.has_stale() {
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

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<Saved, Abort> {
        if self.is_empty() {
            return Ok(self.map.buffer.save_packed(Run::default()));
        }
        self.map.save(new_id, |header| self.tree.encode(header))
    }
}

impl SortedSet {
    /// The score of `member`.
    pub fn score(&self, nodes: &dyn Nodes, member: &[u8]) -> Result<Option<f64>, Abort> {
        Ok(self.stored_score(nodes, member)?.map(Score::get))
    }

    /// The number of members before `member`, if it is there.
    pub fn rank(&self, nodes: &dyn Nodes, member: &[u8]) -> Result<Option<u64>, Abort> {
        let score = self.stored_score(nodes, member)?;
        score
            .map(|score| self.count_below(nodes, score, member))
            .transpose()
    }

    /// The number of members whose score is below `score`, or equal to it.
    pub fn count_below_score(
        &self,
        nodes: &dyn Nodes,
        score: f64,
        or_equal: bool,
    ) -> Result<u64, Abort> {
        let bound = Score::new(score);
        match or_equal {
            true if score == f64::INFINITY => Ok(self.len()),
            false if score == f64::NEG_INFINITY => Ok(0),
            true => self.count_below(nodes, bound.successor(), &[]),
            false => self.count_below(nodes, bound, &[]),
        }
    }

    /// The number of members below `member`, or equal to it. As in Redis, members are taken to ascend with rank.
    pub fn count_below_member(
        &self,
        nodes: &dyn Nodes,
        member: &[u8],
        or_equal: bool,
    ) -> Result<u64, Abort> {
        let mut bound = member.to_vec();
        bound.extend(or_equal.then_some(0));
        if let Layout::Packed(run) = &self.map.layout {
            let next = run.find(|entry| *entry.key.bytes >= *bound)?;
            return Ok(next.map_or(run.len(), |entry| entry.span.index) as u64);
        }
        let at = |rank| -> Result<_, Abort> {
            Ok(self.range(nodes, rank..rank + 1)?.pop().ok_or(Damaged)?)
        };
        let (mut low, mut high) = (0, self.len());
        if high > 0 {
            let score = at(0)?.1;
            if score == at(high - 1)?.1 {
                return self.count_below(nodes, Score::new(score), &bound);
            }
        }
        // The tree's keys begin with the score, so with several scores only a bisection of the ranks finds a member.
        while low < high {
            let middle = low.midpoint(high);
            match at(middle)?.0 < bound {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }

    /// The members and scores at those of `ranks` that the set has.
    pub fn range(&self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<Vec<(Bytes, f64)>, Abort> {
        self.elements(nodes, self.contents(nodes, ranks)?)
    }

    /// About the size of the elements at `ranks`.
    pub fn bytes_at(&self, nodes: &dyn Nodes, ranks: &Range<u64>) -> Result<u64, Abort> {
        self.map
            .buffer
            .estimate_bytes(self, ranks.end - ranks.start, || {
                self.contents(nodes, ranks.clone())
            })
    }

    fn contents(&self, nodes: &dyn Nodes, ranks: Range<u64>) -> Result<Contents, Abort> {
        let Layout::Packed(run) = &self.map.layout else {
            return self.tree.contents(nodes, &self.map.buffer, ranks);
        };
        let mut contents = Contents::for_ranks(nodes, &ranks, self.len())?;
        run.visit(ranks, &mut |run, entry| contents.push(run, entry))?;
        Ok(contents)
    }

    fn elements(&self, nodes: &dyn Nodes, contents: Contents) -> Result<Vec<(Bytes, f64)>, Abort> {
        let pairs = contents.finish(nodes, &self.map.buffer)?;
        if let Layout::Packed(_) = self.map.layout {
            return scored(pairs);
        }
        let element = |(mut key, _): (Bytes, Bytes)| {
            let score = Score::decode(key.get(..size_of::<Score>()).ok_or(Damaged)?)?;
            key.advance(size_of::<Score>());
            Ok((key, score.get()))
        };
        pairs.into_iter().map(element).collect()
    }

    /// Takes a page off one end of the ranks `left`, in order from that end. It is empty once they are used up.
    pub fn page(
        &self,
        nodes: &dyn Nodes,
        left: &mut Range<u64>,
        from: End,
    ) -> Result<Vec<(Bytes, f64)>, Abort> {
        *left = within(left, 0, self.len());
        let len = page_len(self.bytes(), self.len());
        take_page(left, from, len, |ranks| {
            self.elements(
                nodes,
                self.contents(nodes, ranks)?.page(&self.map.buffer, from),
            )
        })
    }

    /// The next cursor and about `count` members with their scores, as [`Hash::scan`](super::Hash::scan).
    pub fn scan(
        &self,
        nodes: &dyn Nodes,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<(Bytes, f64)>), Abort> {
        let (cursor, pairs) = self.map.scan(nodes, cursor, count)?;
        if !self.has_stale() {
            return Ok((cursor, scored(pairs)?));
        }
        self.prefetch(nodes, pairs.iter().map(|(member, _)| member))?;
        let mut elements = Vec::new();
        for (member, _) in pairs {
            elements.extend(self.score(nodes, &member)?.map(|score| (member, score)));
        }
        Ok((cursor, elements))
    }

    /// `count` members with their scores, each equally likely.
    pub fn random(
        &self,
        nodes: &dyn Nodes,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Vec<(Bytes, f64)>, Abort> {
        match self.has_stale() {
            true => picks.by_rank(nodes, self.len(), random, count, |ranks| {
                self.range(nodes, ranks)
            }),
            false => scored(self.map.random(nodes, random, count, picks)?),
        }
    }

    /// Loads the scores of these members, so that their reads do not halt one by one.
    pub fn prefetch(
        &self,
        nodes: &dyn Nodes,
        members: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        if !self.has_stale() {
            return self.map.prefetch(nodes, members);
        }
        let members: Vec<_> = members.into_iter().collect();
        self.map.prefetch(nodes, &members)?;
        let mut keys = Vec::new();
        for member in members.iter().map(AsRef::as_ref) {
            keys.extend(
                self.listed_score(nodes, member)?
                    .map(|score| score.key(member)),
            );
        }
        self.tree.prefetch(nodes, &self.map.buffer, &keys)
    }

    /// Loads what these writes need. Each is a member with its new score, or with `None` for its removal.
    pub fn prefetch_writes(
        &self,
        nodes: &dyn Nodes,
        writes: impl IntoIterator<Item = (impl AsRef<[u8]>, Option<f64>)>,
    ) -> Result<(), Abort> {
        let writes = writes.into_iter();
        if !self.map.is_large() || at_most_one(&writes) {
            return Ok(());
        }
        let writes: Vec<_> = writes.collect();
        self.prefetch(nodes, writes.iter().map(|(member, _)| member))?;
        let mut keys = Vec::new();
        for (member, new) in &writes {
            let old = self.stored_score(nodes, member.as_ref())?;
            let scores = old.into_iter().chain(new.map(Score::new));
            keys.extend(scores.map(|score| score.key(member.as_ref())));
        }
        self.tree.prefetch(nodes, &self.map.buffer, &keys)
    }

    /// Sets the score of `member` and returns the old one. Setting the same score is no change.
    pub fn insert(
        &mut self,
        nodes: &dyn Nodes,
        member: &[u8],
        score: f64,
    ) -> Result<Option<f64>, Abort> {
        let score = Score::new(score);
        let old = self.put(nodes, member, score)?;
        if old != Some(score) {
            let arguments = [&double::text(score.get()), member];
            self.map
                .buffer
                .journal_variadic(nodes, "ZADD", &arguments)?;
        }
        Ok(old.map(Score::get))
    }

    fn stored_score(&self, nodes: &dyn Nodes, member: &[u8]) -> Result<Option<Score>, Abort> {
        self.unless_stale(nodes, member, self.listed_score(nodes, member)?)
    }

    /// The score in the map, which may be stale.
    fn listed_score(&self, nodes: &dyn Nodes, member: &[u8]) -> Result<Option<Score>, Abort> {
        let stored = self.map.get(nodes, member)?;
        Ok(stored.map(|bytes| Score::decode(&bytes)).transpose()?)
    }

    fn count_below(&self, nodes: &dyn Nodes, score: Score, member: &[u8]) -> Result<u64, Abort> {
        match &self.map.layout {
            Layout::Packed(run) => Ok(position(run, score, member)?.index as u64),
            Layout::Large(_) => Ok(self
                .tree
                .rank(nodes, &self.map.buffer, &score.key(member))?
                .0),
        }
    }

    /// [`Self::insert`] without the journal.
    fn put(
        &mut self,
        nodes: &dyn Nodes,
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
        let old = table.replace(nodes, buffer, member, score.short(), |buffer, run, old| {
            Ok(match old.overflows {
                true => Score::decode(&buffer.content(nodes, run, old)?)?,
                false => Score::decode(old.bytes)?,
            })
        })?;
        let old = self.unless_stale(nodes, member, old)?;
        let buffer = &mut self.map.buffer;
        match old {
            Some(old) if old == score => {}
            Some(old) => (self.tree).rekey(nodes, buffer, &old.key(member), &score.key(member))?,
            None => _ = self.tree.insert(nodes, buffer, &score.key(member), &[])?,
        }
        Ok(old)
    }

    fn unpack_if_full(&mut self) -> Result<(), Abort> {
        if let Some(run) = self.map.unpack_if_full()? {
            for entry in run.entries() {
                let entry = entry?;
                let key = Score::decode(entry.value.bytes)?.key(entry.key.bytes);
                self.tree
                    .insert(&NoNodes, &mut self.map.buffer, &key, &[])?;
            }
        }
        Ok(())
    }
}

/// The position in a packed set before the first entry that is not below `score` and `member`.
fn position(run: &Run, score: Score, member: &[u8]) -> Result<Span, Damaged> {
    let score = score.short();
    let next = run.find(|entry| {
        order(entry.value.bytes, score)
            .then_with(|| entry.key.bytes.cmp(member))
            .is_ge()
    })?;
    Ok(next.map_or(run.end(End::Back), |entry| entry.span.before()))
}

fn put_packed(run: &mut Run, member: &[u8], score: Score) -> Result<Option<Score>, Damaged> {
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

pub(super) fn scored(pairs: Vec<(Bytes, Bytes)>) -> Result<Vec<(Bytes, f64)>, Abort> {
    pairs
        .into_iter()
        .map(|(member, score)| Ok((member, Score::decode(&score)?.get())))
        .collect()
}
