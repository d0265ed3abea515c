//! SORT and SORT_RO. ALPHA compares bytes, as Redis does in the C locale: replicas must agree on the order.

mod patterns;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;
use trilith_store::sorted::partial_sort;

use crate::collection::{Collection, End, List, Set, SortedSet, Type};
use crate::command::incremental::build::{ListOrder, SortBy};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements::{NOT_A_SCORE, count};
use crate::command::{METERED_SINCE, Reply, State, Stop};
use crate::double;
use patterns::Pattern;

/// The minimum memory overhead of sorting one element.
const ELEMENT_OVERHEAD_BYTES: u64 = 32;

/// The options of SORT.
#[derive(Default)]
pub(crate) struct Options<'a> {
    /// The pattern that locates the weights. Without one, each element is its own weight.
    by: Option<Pattern<'a>>,
    /// Whether BY has a pattern without `*`, which selects the collection's own order.
    keeps_order: bool,
    offset: u64,
    count: Option<u64>,
    get: Vec<Pattern<'a>>,
    is_descending: bool,
    is_alpha: bool,
    destination: Option<&'a Bytes>,
}

pub(crate) fn parse_sort<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Options<'a>), Reply> {
    let (key, mut options) = (args.take_ref(), Options::default());
    let may_store = args.command() == "sort";
    while let Some(arg) = args.next_ref() {
        match args.len() {
            _ if is_keyword(arg, "asc") => options.is_descending = false,
            _ if is_keyword(arg, "desc") => options.is_descending = true,
            _ if is_keyword(arg, "alpha") => options.is_alpha = true,
            2.. if is_keyword(arg, "limit") => {
                options.offset = args.integer()?.try_into().unwrap_or(0);
                options.count = args.integer()?.try_into().ok();
            }
            1.. if is_keyword(arg, "store") && may_store => options.destination = args.next_ref(),
            1.. if is_keyword(arg, "get") => options.get.push(Pattern::parse(args.take_ref())),
            1.. if is_keyword(arg, "by") => match Pattern::parse(args.take_ref()) {
                pattern @ Pattern::Key { .. } => options.by = Some(pattern),
                Pattern::Element | Pattern::Constant => options.keeps_order = true,
            },
            _ => return Err(Reply::SYNTAX),
        }
    }
    if options.get.is_empty() {
        options.get.push(Pattern::Element);
    }
    Ok((key, options))
}

pub(crate) fn sort(
    (key, mut options): (&Bytes, Options<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let kind = state.meta(key)?.map_or(Type::List, |meta| meta.kind);
    // A set has no defined order, and a stored result must be deterministic.
    if kind == Type::Set && options.keeps_order && options.destination.is_some() {
        (options.keeps_order, options.is_alpha, options.by) = (false, true, None);
    }
    if let Some(destination) = options.destination
        && let Some(order) = incremental_order(key, kind, &options, state)?
    {
        return state.store_sorted(destination, key, order).map(count);
    }
    let elements = if options.keeps_order {
        unsorted(key, kind, &options, state)?
    } else {
        let elements = read_elements(key, kind, |len| 0..len, state)?;
        sorted(elements, &options, state)?
    };
    let values = patterns::look_up(&options.get, &elements, state)?;
    let Some(destination) = options.destination else {
        let reply = |value: Option<Bytes>| value.map_or(Reply::Null, Reply::Bulk);
        return Ok(Reply::Array(values.into_iter().map(reply).collect()));
    };
    let mut list = state.create::<List>(destination);
    for value in &values {
        list.push(state, End::Back, value.as_deref().unwrap_or_default())?;
    }
    state.save(list)?;
    Ok(count(values.len() as u64))
}

/// Returns the sort order if the result should be built incrementally. A SORT with BY or GET patterns never is, because a
/// build cannot delay writes to the keys that the patterns refer to.
fn incremental_order(
    key: &Bytes,
    kind: Type,
    options: &Options<'_>,
    state: &mut State<'_>,
) -> Result<Option<ListOrder>, Stop> {
    fn size(collection: &impl Collection) -> (u64, u64) {
        (collection.len(), collection.bytes())
    }
    if !state.should_build(u64::MAX)
        || options.by.is_some()
        || !matches!(options.get[..], [Pattern::Element])
    {
        return Ok(None);
    }
    let (len, bytes) = match kind {
        Type::Set => size(&*state.open::<Set>(key)?),
        Type::SortedSet => size(&*state.open::<SortedSet>(key)?),
        _ => size(&*state.open::<List>(key)?),
    };
    let ranks = options.window(len);
    let (by, read_count, bytes) = match (options.keeps_order, options.is_alpha) {
        (true, _) => {
            let window = options.unsorted_window(len);
            let bytes = match kind {
                Type::SortedSet => state.open::<SortedSet>(key)?.bytes_at(state, &window)?,
                _ => state.open::<List>(key)?.bytes_at(state, &window)?,
            };
            (SortBy::Position, window.end - window.start, bytes)
        }
        (false, true) => (SortBy::Bytes, len, bytes),
        (false, false) => (SortBy::Number, len, bytes),
    };
    let order = ListOrder {
        by,
        is_descending: options.is_descending,
        ranks,
    };
    let is_large = state.should_build(bytes + read_count * ELEMENT_OVERHEAD_BYTES);
    Ok(is_large.then_some(order))
}

/// The elements at the positions that `choose` returns for the collection's length.
fn read_elements(
    key: &Bytes,
    kind: Type,
    choose: impl FnOnce(u64) -> Range<u64>,
    state: &mut State<'_>,
) -> Result<Vec<Bytes>, Stop> {
    Ok(match kind {
        Type::List => {
            let list = state.open::<List>(key)?;
            list.range(state, choose(list.len()))?
        }
        Type::SortedSet => {
            let set = state.open::<SortedSet>(key)?;
            let scored = set.range(state, choose(set.len()))?;
            scored.into_iter().map(|(member, _)| member).collect()
        }
        Type::Set => {
            let mut members = state.open::<Set>(key)?.all(state)?;
            let Range { start, end } = choose(members.len() as u64);
            members.drain(start as usize..end as usize).collect()
        }
        _ => return Err(Reply::WRONG_TYPE.into()),
    })
}

/// The elements within LIMIT, in the collection's own order or its reverse.
fn unsorted(
    key: &Bytes,
    kind: Type,
    options: &Options<'_>,
    state: &mut State<'_>,
) -> Result<Vec<Bytes>, Stop> {
    if !options.is_descending || kind == Type::Set {
        return read_elements(key, kind, |len| options.window(len), state);
    }
    let mut elements = read_elements(key, kind, |len| options.unsorted_window(len), state)?;
    elements.reverse();
    Ok(elements)
}

/// The elements within LIMIT, in the order of their weights.
fn sorted(
    elements: Vec<Bytes>,
    options: &Options<'_>,
    state: &mut State<'_>,
) -> Result<Vec<Bytes>, Stop> {
    let by = options.by.unwrap_or(Pattern::Element);
    let weights = patterns::look_up(&[by], &elements, state)?;
    if options.is_alpha {
        return Ok(options.select(&elements, &|a, b| weights[a].cmp(&weights[b])));
    }
    let parse = match state.scope.params.semantics {
        METERED_SINCE.. => double::parse,
        _ => double::parse_sort_key,
    };
    let scores: Vec<f64> = weights
        .into_iter()
        .map(|weight| weight.as_deref().map_or(Some(0.0), parse))
        .collect::<Option<_>>()
        .ok_or(NOT_A_SCORE)?;
    Ok(options.select(&elements, &|a, b| {
        let by_score = scores[a].partial_cmp(&scores[b]).unwrap_or(Ordering::Equal);
        by_score.then_with(|| elements[a].cmp(&elements[b]))
    }))
}

impl Options<'_> {
    /// The positions within LIMIT, among `len` elements.
    fn window(&self, len: u64) -> Range<u64> {
        let start = self.offset.min(len);
        start..start + self.count.unwrap_or(len).min(len - start)
    }

    /// The positions that LIMIT selects in a collection that keeps its order.
    fn unsorted_window(&self, len: u64) -> Range<u64> {
        let window = self.window(len);
        match self.is_descending {
            true => len - window.end..len - window.start,
            false => window,
        }
    }

    /// Sorts only as many elements as LIMIT needs. `ascending` compares two indexes; equal elements keep their order.
    fn select(
        &self,
        elements: &[Bytes],
        ascending: &dyn Fn(usize, usize) -> Ordering,
    ) -> Vec<Bytes> {
        let compare = |&a: &usize, &b: &usize| match self.is_descending {
            true => ascending(b, a).then(a.cmp(&b)),
            false => ascending(a, b).then(a.cmp(&b)),
        };
        let window = self.window(elements.len() as u64);
        let (start, end) = (window.start as usize, window.end as usize);
        let mut order: Vec<usize> = (0..elements.len()).collect();
        partial_sort(&mut order, end, compare);
        let selected = order[start..end].iter();
        selected.map(|&at| elements[at].clone()).collect()
    }
}
