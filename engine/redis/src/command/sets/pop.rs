//! SPOP.

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::random::Random;

use crate::archive::rdb::Piece;
use crate::collection::{Collection, Nodes, Page, Pager, Picks, Set};
use crate::command::args::Args;
use crate::command::elements::{NOT_POSITIVE, bulks};
use crate::command::long::{self, Paging, Shape};
use crate::command::{Reply, State, Stop};

pub fn read_spop<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Option<u64>), Reply> {
    match (args.word(), args.len()) {
        (key, 0) => Ok((key, None)),
        (key, 1) => Ok((key, Some(args.at_least(0, NOT_POSITIVE)?))),
        _ => Err(Reply::SYNTAX),
    }
}

pub fn spop((key, count): (&Bytes, Option<u64>), state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut set = state.open::<Set>(key)?;
    let (random, wanted) = (state.random().fork(), count.unwrap_or(1));
    let in_place = |set: &mut Set, nodes: &dyn Nodes| {
        let members = set.random(
            nodes,
            &mut random.clone(),
            wanted.try_into().unwrap_or(usize::MAX),
            Picks::Distinct,
        )?;
        for member in &members {
            set.remove(nodes, member)?;
        }
        Ok(members)
    };
    let members = match count.is_some() && state.scope.paging != Paging::Never {
        true => state.attempt_removal(&mut *set, in_place)?,
        false => Some(in_place(&mut set, state)?),
    };
    let Some(mut members) = members else {
        return pop_in_steps(key, wanted, random, state);
    };
    state.save(set)?;
    Ok(match count {
        Some(_) => Reply::Set(bulks(members)),
        None => members.pop().map_or(Reply::Null, Reply::Bulk),
    })
}

/// Draws the same sample twice: for the reply, and to rebuild the set without it.
#[cold]
fn pop_in_steps(
    key: &Bytes,
    wanted: u64,
    mut random: Random,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<Set>(key)?.into_inner();
    let (len, wanted, seed) = (set.len(), wanted.min(set.len()), random.next());
    let mut taken = Sampler {
        set,
        pager: Pager::default(),
        random: Random::new(seed),
        wanted,
        unread: len,
    };
    let mut kept = taken.clone();
    let reply = long::paged(state, Shape::Set, wanted, move |nodes: &dyn Nodes| {
        loop {
            match taken.page(nodes, true)? {
                Some(members) if members.is_empty() => {}
                members => return Ok(bulks(members.unwrap_or_default())),
            }
        }
    })?;
    state.replace_by_rest(key, len, &(seed, wanted), move |nodes: &dyn Nodes| {
        if wanted == len {
            return Ok(None);
        }
        Ok(kept.page(nodes, false)?.map(Piece::Set).map(Page::Elements))
    })?;
    Ok(reply)
}

/// Selection sampling: one pass chooses exactly `wanted` members, each with the same probability.
#[derive(Clone)]
struct Sampler {
    set: Set,
    pager: Pager,
    random: Random,
    wanted: u64,
    unread: u64,
}

impl Sampler {
    /// The `chosen` members of the next page, or the others.
    fn page(&mut self, nodes: &dyn Nodes, chosen: bool) -> Result<Option<Vec<Bytes>>, Abort> {
        let mut members = self.set.page(nodes, &mut self.pager)?;
        if members.is_empty() {
            return Ok(None);
        }
        members.retain(|_| {
            let is_chosen = self.random.below(self.unread) < self.wanted;
            self.wanted -= u64::from(is_chosen);
            self.unread = self.unread.saturating_sub(1);
            is_chosen == chosen
        });
        Ok(Some(members))
    }
}
