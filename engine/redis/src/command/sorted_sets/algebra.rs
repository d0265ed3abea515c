//! ZUNION, ZINTER, ZDIFF, their STORE forms, and ZINTERCARD.

use std::cmp::Ordering;
use std::iter::repeat;

use bytes::Bytes;

use super::input::{Input, Position};
use super::{Element, elements_reply, store};
use crate::archive::rdb::Piece;
use crate::collection::{Chunks, Merge, Page, ReadPages, Type};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements::{HANDLE_BYTES, Operator, bytes_to_combine, count};
use crate::command::state::LargeResult;
use crate::command::{METERED_SINCE, Reply, State, Stop};
use crate::double;
use trilith_store::abort::Abort;
use trilith_store::sorted::{sort_cold_by_key, sort_long};

/// The arguments of ZUNION, ZINTER, ZDIFF and their variants.
pub struct Operands<'a> {
    destination: Option<&'a Bytes>,
    keys: &'a [Bytes],
    /// An option error is deferred, because Redis reports a key of the wrong type first.
    options: Result<Options, Reply>,
}

#[derive(Default)]
struct Options {
    /// One weight for each key, or empty.
    weights: Vec<f64>,
    aggregate: Aggregate,
    /// Whether any AGGREGATE option is COUNT, even one that a later option overrides.
    has_count_aggregate: bool,
    with_scores: bool,
    /// ZINTERCARD's LIMIT; 0 means unlimited.
    limit: u64,
}

#[derive(Clone, Copy, Default)]
enum Aggregate {
    #[default]
    Sum,
    Min,
    Max,
    /// The sum of the weights of the inputs that have the member.
    Count,
}

impl Aggregate {
    fn parse(arg: &[u8]) -> Result<Self, Reply> {
        match arg {
            _ if is_keyword(arg, "sum") => Ok(Self::Sum),
            _ if is_keyword(arg, "min") => Ok(Self::Min),
            _ if is_keyword(arg, "max") => Ok(Self::Max),
            _ if is_keyword(arg, "count") => Ok(Self::Count),
            _ => Err(Reply::SYNTAX),
        }
    }

    /// One input's contribution to a member's score.
    fn term(self, score: f64, weight: f64) -> f64 {
        match self {
            Self::Count => weight,
            _ => score * weight,
        }
    }

    /// Avoids `f64::min` and `max`, whose choice between 0 and -0 depends on the platform.
    fn merge_fn(self) -> Merge {
        match self {
            Self::Sum | Self::Count => |total, score| nan_to_zero(total + score),
            Self::Min => |total, score| if score < total { score } else { total },
            Self::Max => |total, score| if score > total { score } else { total },
        }
    }
}

/// Infinity times zero, and the sum of opposite infinities, count as zero.
fn nan_to_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

pub fn parse<'a>(args: &mut Args<'a>) -> Result<Operands<'a>, Reply> {
    let command = args.command();
    let destination = command.ends_with("store").then(|| args.take_ref());
    let count @ 1.. = args.integer()? else {
        let text = format!("ERR at least 1 input key is needed for '{command}' command");
        return Err(Reply::Error(text.into()));
    };
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let keys = args.next_refs(count).ok_or(Reply::SYNTAX)?;
    Ok(Operands {
        destination,
        keys,
        options: parse_options(args, count),
    })
}

/// Whether the command has AGGREGATE COUNT.
pub fn has_count_aggregate(args: &mut Args<'_>) -> bool {
    parse(args)
        .and_then(|operands| operands.options)
        .is_ok_and(|options| options.has_count_aggregate)
}

fn parse_options(args: &mut Args<'_>, key_count: usize) -> Result<Options, Reply> {
    const NOT_A_WEIGHT: Reply = Reply::error("ERR weight value is not a float");
    let command = args.command();
    let combines_scores = matches!(command, "zunion" | "zunionstore" | "zinter" | "zinterstore");
    let returns_members = matches!(command, "zunion" | "zinter" | "zdiff");
    let mut options = Options::default();
    while let Some(arg) = args.next_ref() {
        if is_keyword(arg, "weights") && combines_scores {
            let weight_args = args.next_refs(key_count).ok_or(Reply::SYNTAX)?;
            let weights = weight_args.iter().map(|arg| double::parse(arg));
            options.weights = weights.collect::<Option<_>>().ok_or(NOT_A_WEIGHT)?;
        } else if is_keyword(arg, "aggregate") && combines_scores {
            options.aggregate = Aggregate::parse(args.take_ref())?;
            options.has_count_aggregate |= matches!(options.aggregate, Aggregate::Count);
        } else if is_keyword(arg, "withscores") && returns_members {
            options.with_scores = true;
        } else if is_keyword(arg, "limit") && command == "zintercard" && args.len() > 0 {
            options.limit = args.integer_at_least(0, "ERR LIMIT can't be negative")?;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    Ok(options)
}

/// A union, intersection or difference whose inputs have been opened.
struct SetOperation {
    operator: Operator,
    /// The inputs with their weights; never empty.
    inputs: Vec<(Input, f64)>,
    /// The weights of duplicates of the first input that directly follow it. The duplicates are not read again.
    duplicate_weights: Vec<f64>,
    options: Options,
}

impl SetOperation {
    fn open(
        operator: Operator,
        operands: Operands<'_>,
        state: &mut State<'_>,
    ) -> Result<Self, Stop> {
        state.reserve(operands.keys.len() * HANDLE_BYTES)?;
        let inputs = operands.keys.iter().map(|key| Input::open(key, state));
        let inputs = inputs.collect::<Result<Vec<_>, _>>()?;
        let options = operands.options?;
        // Older versions logged the command before they rejected this option.
        if options.has_count_aggregate && state.scope.params.semantics < METERED_SINCE {
            return Err(Reply::SYNTAX.into());
        }
        let weights = options.weights.iter().copied().chain(repeat(1.0));
        let mut inputs: Vec<_> = inputs.into_iter().zip(weights).zip(operands.keys).collect();
        let mut duplicate_weights = Vec::new();
        if operator != Operator::Difference {
            // Smallest first is cheapest for an intersection. Redis also sums in this order, which determines the rounding.
            sort_cold_by_key(&mut inputs, |((input, _), _)| input.len());
            let first = inputs[0].1;
            let equal = inputs.iter().take_while(|(_, key)| *key == first).count();
            duplicate_weights.extend(inputs.drain(1..equal).map(|((_, weight), _)| weight));
        }
        Ok(Self {
            operator,
            inputs: inputs.into_iter().map(|(input, _)| input).collect(),
            duplicate_weights,
            options,
        })
    }

    /// The inputs that are read in full. The others are only used for lookups.
    fn scanned_inputs(&self) -> &[(Input, f64)] {
        match self.operator {
            Operator::Union => &self.inputs,
            _ => &self.inputs[..1],
        }
    }

    /// Weights `elements` of the scanned input at `index`, and joins them with the inputs that are not scanned.
    fn select(
        &self,
        chunks: &dyn Chunks,
        mut elements: Vec<Element>,
        index: usize,
    ) -> Result<Vec<Element>, Abort> {
        let aggregate = self.options.aggregate.merge_fn();
        let term = |score, weight| self.options.aggregate.term(score, weight);
        let duplicate_weights = match index {
            0 => &self.duplicate_weights[..],
            _ => &[],
        };
        for (_, score) in &mut elements {
            let terms = duplicate_weights.iter().map(|weight| match self.operator {
                Operator::Union => nan_to_zero(term(*score, *weight)),
                _ => term(*score, *weight),
            });
            *score = terms.fold(nan_to_zero(term(*score, self.inputs[index].1)), aggregate);
        }
        for (input, weight) in &self.inputs[self.scanned_inputs().len()..] {
            elements = input.join(chunks, elements, |total, found| match self.operator {
                Operator::Difference => found.is_none().then_some(total),
                _ => Some(aggregate(total, term(found?, *weight))),
            })?;
        }
        Ok(elements)
    }

    /// The whole result, in order.
    fn elements(&self, chunks: &dyn Chunks) -> Result<Vec<Element>, Abort> {
        let (mut elements, mut merged_len) = (Vec::new(), 0);
        for (index, (input, _)) in self.scanned_inputs().iter().enumerate() {
            elements.append(&mut self.select(chunks, input.all(chunks)?, index)?);
            // Merging periodically keeps memory use proportional to the result, however much the inputs overlap.
            if index > 0 && (elements.len() > 2 * merged_len || index + 1 == self.inputs.len()) {
                merge(&mut elements, self.options.aggregate);
                merged_len = elements.len();
            }
        }
        sort_long(&mut elements, |a, b| {
            let order = (a.1, &a.0).partial_cmp(&(b.1, &b.0));
            order.unwrap_or(Ordering::Equal)
        });
        Ok(elements)
    }

    /// Pages through the result. For a union, a member appears once for each input that contains it.
    fn into_pages(self) -> impl ReadPages {
        let (mut index, mut position) = (0, Position::default());
        move |chunks: &dyn Chunks| {
            let Some((input, _)) = self.scanned_inputs().get(index) else {
                return Ok(None);
            };
            let (page, next) = input.page(chunks, position)?;
            let next = match page.is_empty() {
                true => (index + 1, Position::default()),
                false => (index, next),
            };
            let selected = self.select(chunks, page, index)?;
            (index, position) = next;
            Ok(Some(Page::Elements(Piece::SortedSet(selected))))
        }
    }
}

/// Computes the result, and either stores it or replies with it.
fn combine(
    operator: Operator,
    operands: Operands<'_>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let (destination, keys) = (operands.destination, operands.keys);
    let operation = SetOperation::open(operator, operands, state)?;
    let Some(key) = destination else {
        let elements = operation.elements(state)?;
        return Ok(elements_reply(elements, operation.options.with_scores));
    };
    let inputs = operation.inputs.iter();
    let sizes = inputs.map(|(input, _)| (input.len(), input.bytes()));
    let bytes = bytes_to_combine(sizes, operation.scanned_inputs().len());
    let Some(sources) = state.large_sources(bytes, keys)? else {
        return store(key, operation.elements(state)?, state);
    };
    let aggregate = operation.options.aggregate;
    let weights = operation.options.weights.iter().copied().map(f64::to_bits);
    let computed = LargeResult {
        kind: Type::SortedSet,
        parameters: (Vec::from_iter(weights), aggregate as u8),
        merge: Some(aggregate.merge_fn()),
        pages: operation.into_pages(),
    };
    state.store_computed(key, 0, sources, computed).map(count)
}

/// Merges the elements of each member into one, aggregating their scores.
fn merge(elements: &mut Vec<Element>, aggregate: Aggregate) {
    // The sort is stable, so a member's scores stay in the order of the inputs.
    sort_long(elements, |a, b| a.0.cmp(&b.0));
    elements.dedup_by(|(member, score), (kept, total)| {
        let is_same = member == kept;
        if is_same {
            *total = aggregate.merge_fn()(*total, *score);
        }
        is_same
    });
}

pub fn zunion(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    combine(Operator::Union, operands, state)
}

pub fn zinter(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    combine(Operator::Intersection, operands, state)
}

pub fn zdiff(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    combine(Operator::Difference, operands, state)
}

pub fn zintercard(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let operation = SetOperation::open(Operator::Intersection, operands, state)?;
    let (smallest, _) = &operation.inputs[0];
    let limit = match operation.options.limit {
        0 => smallest.len(),
        limit => limit.min(smallest.len()),
    };
    // The batch size doubles, so that a low limit reads little and a long search aborts on only a few cache misses.
    let (mut found, mut cursor, mut batch) = (0, 0, usize::try_from(limit).unwrap_or(usize::MAX));
    loop {
        let (next, elements) = smallest.scan(state, cursor, batch)?;
        found += operation.select(state, elements, 0)?.len() as u64;
        if next == 0 || found >= limit {
            return Ok(count(found.min(limit)));
        }
        (cursor, batch) = (next, batch.saturating_mul(2));
    }
}
