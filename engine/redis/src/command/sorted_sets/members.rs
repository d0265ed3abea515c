//! Commands that find members by name, at random or by a cursor.

use bytes::Bytes;

use super::{elements_reply, flatten, score_reply};
use crate::collection::{Collection, Sampling, SortedSet};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements::{SampleArgs, Scan, count};
use crate::command::{Reply, State, Stop};
use crate::double;

pub fn zcard(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(count(state.open::<SortedSet>(key)?.len()))
}

pub fn zscore((key, member): (&Bytes, &Bytes), state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(key)?;
    Ok(set.score(state, member)?.map_or(Reply::Null, score_reply))
}

pub fn zmscore((key, members): (&Bytes, &[Bytes]), state: &mut State<'_>) -> Result<Reply, Stop> {
    map_scores(key, members, state, |score| {
        score.map_or(Reply::Null, score_reply)
    })
}

/// Replies with an array that applies `reply` to each member's score.
pub fn map_scores(
    key: &Bytes,
    members: &[Bytes],
    state: &mut State<'_>,
    reply: fn(Option<f64>) -> Reply,
) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(key)?;
    set.prefetch(state, members)?;
    let replies = members
        .iter()
        .map(|member| set.score(state, member).map(reply));
    Ok(Reply::Array(replies.collect::<Result<_, _>>()?))
}

/// The arguments of ZRANK and ZREVRANK.
pub struct RankArgs<'a> {
    key: &'a Bytes,
    member: &'a Bytes,
    with_score: bool,
    is_reversed: bool,
}

pub fn parse_rank<'a>(args: &mut Args<'a>) -> Result<RankArgs<'a>, Reply> {
    Ok(RankArgs {
        key: args.take_ref(),
        member: args.take_ref(),
        with_score: match args.rest_ref() {
            [] => false,
            [option] if is_keyword(option, "withscore") => true,
            [_] => return Err(Reply::SYNTAX),
            _ => return Err(Reply::wrong_arity(args.command())),
        },
        is_reversed: args.command() == "zrevrank",
    })
}

pub fn zrank(query: RankArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(query.key)?;
    let rank = set.rank(state, query.member)?;
    let rank = rank.map(|rank| match query.is_reversed {
        true => count(set.len() - 1 - rank),
        false => count(rank),
    });
    if !query.with_score {
        return Ok(rank.unwrap_or(Reply::Null));
    }
    let rank_and_score = rank.zip(set.score(state, query.member)?);
    Ok(rank_and_score.map_or(Reply::NullArray, |(rank, score)| {
        Reply::Array(vec![rank, score_reply(score)])
    }))
}

pub fn zrem((key, members): (&Bytes, &[Bytes]), state: &mut State<'_>) -> Result<Reply, Stop> {
    let removed = state.remove_named::<SortedSet>(key, members, |set, chunks| {
        set.prefetch_writes(chunks, members.iter().map(|member| (member, None)))?;
        members
            .iter()
            .map(|member| set.remove(chunks, member).map(u64::from))
            .sum()
    })?;
    Ok(count(removed))
}

pub fn parse_zrandmember<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, Option<SampleArgs>), Reply> {
    let key = args.take_ref();
    Ok((key, SampleArgs::parse(args, Some("withscores"))?))
}

pub fn zrandmember(
    (key, sample): (&Bytes, Option<SampleArgs>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(key)?;
    let mut random = state.random().fork();
    let Some(sample) = sample else {
        let picked = set.random(state, &mut random, 1, Sampling::Repeating)?;
        return Ok(flatten(picked, false).pop().unwrap_or(Reply::Null));
    };
    let picked = set.random(state, &mut random, sample.count(&*set)?, sample.sampling)?;
    Ok(elements_reply(picked, sample.with_values))
}

pub fn zscan(scan: Scan<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(scan.key)?;
    let (cursor, found) = set.scan(state, scan.cursor, scan.count(&*set)?)?;
    let with_text = |(member, score)| (member, Some(double::text(score)));
    Ok(scan.reply(cursor, found.into_iter().map(with_text)))
}
