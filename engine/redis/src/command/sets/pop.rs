//! SPOP.

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::random::Random;

use crate::archive::rdb::Piece;
use crate::collection::{Chunks, Collection, Page, Pager, Sampling, Set};
use crate::command::parse::args::Args;
use crate::command::parse::elements::{NOT_POSITIVE, bulks};
use crate::command::reply::long::{self, Paging, Shape};
use crate::command::{Reply, State, Stop};

pub fn parse_spop<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Option<u64>), Reply> {
    match (args.take_ref(), args.len()) {
        (key, 0) => Ok((key, None)),
        (key, 1) => Ok((key, Some(args.integer_at_least(0, NOT_POSITIVE)?))),
        _ => Err(Reply::SYNTAX),
    }
}

pub fn spop((key, count): (&Bytes, Option<u64>), state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut set = state.open::<Set>(key)?;
    let (random, sample_size) = (state.random().fork(), count.unwrap_or(1));
    let in_place = |set: &mut Set, chunks: &dyn Chunks| {
        let count = sample_size.try_into().unwrap_or(usize::MAX);
        let members = set.random(chunks, &mut random.clone(), count, Sampling::Distinct)?;
        for member in &members {
            set.remove(chunks, member)?;
        }
        Ok(members)
    };
    let members = match count.is_some() && state.scope.paging != Paging::Never {
        true => state.attempt_removal(&mut *set, in_place)?,
        false => Some(in_place(&mut set, state)?),
    };
    let Some(mut members) = members else {
        return pop_incrementally(key, sample_size, random, state);
    };
    state.save(set)?;
    Ok(match count {
        Some(_) => Reply::Set(bulks(members)),
        None => members.pop().map_or(Reply::Null, Reply::Bulk),
    })
}

/// Pops incrementally. Draws the same sample twice: once for the reply, and once to rebuild the set without it.
#[cold]
fn pop_incrementally(
    key: &Bytes,
    sample_size: u64,
    mut random: Random,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<Set>(key)?.into_inner();
    let (len, sample_size, seed) = (set.len(), sample_size.min(set.len()), random.next());
    let mut reply_sampler = Sampler {
        set,
        pager: Pager::default(),
        random: Random::new(seed),
        sample_size,
        unread_count: len,
    };
    let mut rest_sampler = reply_sampler.clone();
    let popped = move |chunks: &dyn Chunks| loop {
        match reply_sampler.page(chunks, true)? {
            Some(members) if members.is_empty() => {}
            members => return Ok(bulks(members.unwrap_or_default())),
        }
    };
    let rest = move |chunks: &dyn Chunks| {
        if sample_size == len {
            return Ok(None);
        }
        let members = rest_sampler.page(chunks, false)?;
        Ok(members.map(Piece::Set).map(Page::Elements))
    };
    let reply = long::paged(state, Shape::Set, sample_size, popped)?;
    state.replace_with_remainder(key, len, &(seed, sample_size), rest)?;
    Ok(reply)
}

/// Selection sampling: one pass chooses exactly `sample_size` members, each with the same probability.
#[derive(Clone)]
struct Sampler {
    set: Set,
    pager: Pager,
    random: Random,
    sample_size: u64,
    unread_count: u64,
}

impl Sampler {
    /// Returns the members of the next page that are in the sample if `chosen`, and otherwise those that are not.
    fn page(&mut self, chunks: &dyn Chunks, chosen: bool) -> Result<Option<Vec<Bytes>>, Abort> {
        let mut members = self.set.page(chunks, &mut self.pager)?;
        if members.is_empty() {
            return Ok(None);
        }
        members.retain(|_| {
            let is_chosen = self.random.below(self.unread_count) < self.sample_size;
            self.sample_size -= u64::from(is_chosen);
            self.unread_count = self.unread_count.saturating_sub(1);
            is_chosen == chosen
        });
        Ok(Some(members))
    }
}
