//! ZADD and ZINCRBY.

use bytes::Bytes;

use super::{parse_score, score_reply};
use crate::collection::SortedSet;
use crate::command::parse::args::{Args, is_keyword};
use crate::command::{Reply, State, Stop};

/// The arguments of ZADD, ZINCRBY and GEOADD.
pub struct AddArgs<'a> {
    pub key: &'a Bytes,
    pub options: AddOptions,
    /// Members with their scores: at least one, and exactly one with INCR.
    pub elements: Vec<(&'a Bytes, f64)>,
}

/// NX, XX, CH, GT, LT and INCR.
#[derive(Clone, Copy, Default)]
pub struct AddOptions {
    only_new: bool,
    only_existing: bool,
    counts_changed: bool,
    only_greater: bool,
    only_less: bool,
    increments: bool,
}

impl AddOptions {
    /// Splits `args` into the leading options and the rest. GT, LT and INCR are options only if `has_scores`.
    pub fn split(mut args: &[Bytes], has_scores: bool) -> (Self, &[Bytes]) {
        let mut options = Self::default();
        while let [arg, rest @ ..] = args {
            match arg {
                _ if is_keyword(arg, "nx") => options.only_new = true,
                _ if is_keyword(arg, "xx") => options.only_existing = true,
                _ if is_keyword(arg, "ch") => options.counts_changed = true,
                _ if has_scores && is_keyword(arg, "gt") => options.only_greater = true,
                _ if has_scores && is_keyword(arg, "lt") => options.only_less = true,
                _ if has_scores && is_keyword(arg, "incr") => options.increments = true,
                _ => break,
            }
            args = rest;
        }
        (options, args)
    }

    /// Rejects incompatible options.
    pub fn check(self) -> Result<(), Reply> {
        if self.only_new && self.only_existing {
            return Err(Reply::error(
                "ERR XX and NX options at the same time are not compatible",
            ));
        }
        if u8::from(self.only_new) + u8::from(self.only_greater) + u8::from(self.only_less) > 1 {
            return Err(Reply::error(
                "ERR GT, LT, and/or NX options at the same time are not compatible",
            ));
        }
        Ok(())
    }

    fn needs_old_score(self) -> bool {
        self.only_new
            || self.only_existing
            || self.only_greater
            || self.only_less
            || self.increments
    }

    /// A member's new score, or `None` if a condition prevents the update.
    fn new_score(self, old: Option<f64>, given: f64) -> Result<Option<f64>, Reply> {
        let Some(old) = old else {
            return Ok((!self.only_existing).then_some(given));
        };
        if self.only_new {
            return Ok(None);
        }
        let new = if self.increments { old + given } else { given };
        if new.is_nan() {
            return Err(Reply::error("ERR resulting score is not a number (NaN)"));
        }
        let is_forbidden = self.only_greater && new <= old || self.only_less && new >= old;
        Ok((!is_forbidden).then_some(new))
    }
}

/// Parses ZADD, and ZINCRBY as ZADD with INCR.
pub fn parse<'a>(args: &mut Args<'a>) -> Result<AddArgs<'a>, Reply> {
    let key = args.take_ref();
    let (mut options, rest) = AddOptions::split(args.rest_ref(), true);
    options.increments |= args.command() == "zincrby";
    let (pairs @ [_, ..], []) = rest.as_chunks() else {
        return Err(Reply::SYNTAX);
    };
    options.check()?;
    if options.increments && pairs.len() > 1 {
        return Err(Reply::error(
            "ERR INCR option supports a single increment-element pair",
        ));
    }
    let mut elements = Vec::with_capacity(pairs.len());
    for [score, member] in pairs {
        elements.push((member, parse_score(score)?));
    }
    Ok(AddArgs {
        key,
        options,
        elements,
    })
}

pub fn zadd(add: AddArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let options = add.options;
    let mut set = state.open::<SortedSet>(add.key)?;
    let with_score = |&(member, score): &(_, f64)| (member, Some(score));
    set.prefetch_writes(state, add.elements.iter().map(with_score))?;
    let (mut counted, mut new) = (0, None);
    for (member, given) in add.elements {
        new = match options.needs_old_score() {
            true => options.new_score(set.score(state, member)?, given)?,
            false => Some(given),
        };
        if let Some(score) = new {
            let old = set.insert(state, member, score)?;
            counted += i64::from(old.is_none() || options.counts_changed && old != new);
        }
    }
    if options.increments {
        state.save_as(set, &[('z', "zincr")])?;
        return Ok(new.map_or(Reply::Null, score_reply));
    }
    state.save(set)?;
    Ok(Reply::Int(counted))
}
