//! ZUNION, ZINTER, ZDIFF, their STORE forms, and ZINTERCARD.

use std::cmp::Ordering;

use bytes::Bytes;

use super::input::Input;
use super::{Element, elements_reply, store};
use crate::archive::rdb::Piece;
use crate::collection::{Merge, Nodes, Page, ReadPages, Type};
use crate::command::args::{Args, is};
use crate::command::elements::{HANDLE_BYTES, Operator, bytes_to_combine, count};
use crate::command::state::Computed;
use crate::command::{METERED_SINCE, Reply, State, Stop};
use crate::double;
use trilith_store::abort::Abort;
use trilith_store::sorted::{sort_cold_by_key, sort_long};

/// The arguments of any of these commands.
pub struct Operands<'a> {
    destination: Option<&'a Bytes>,
    keys: &'a [Bytes],
    /// Redis reports a key of the wrong type before wrong options.
    options: Result<Options, Reply>,
}

#[derive(Default)]
struct Options {
    /// One for each key, or none.
    weights: Vec<f64>,
    aggregate: Aggregate,
    /// Whether any AGGREGATE option is COUNT, even one that a later option overrides.
    names_count: bool,
    with_scores: bool,
    /// 0 for none.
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
    fn read(word: &[u8]) -> Result<Self, Reply> {
        match word {
            _ if is(word, "sum") => Ok(Self::Sum),
            _ if is(word, "min") => Ok(Self::Min),
            _ if is(word, "max") => Ok(Self::Max),
            _ if is(word, "count") => Ok(Self::Count),
            _ => Err(Reply::SYNTAX),
        }
    }

    /// What one input contributes to a member's score.
    fn term(self, score: f64, weight: f64) -> f64 {
        match self {
            Self::Count => weight,
            _ => score * weight,
        }
    }

    /// Not `f64::min` and `max`, whose choice between 0 and -0 depends on the platform.
    fn function(self) -> Merge {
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

pub fn read<'a>(args: &mut Args<'a>) -> Result<Operands<'a>, Reply> {
    let command = args.command();
    let destination = command.ends_with("store").then(|| args.word());
    let count @ 1.. = args.integer()? else {
        let text = format!("ERR at least 1 input key is needed for '{command}' command");
        return Err(Reply::Error(text.into()));
    };
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let keys = args.next_words(count).ok_or(Reply::SYNTAX)?;
    Ok(Operands {
        destination,
        keys,
        options: read_options(args, count),
    })
}

/// Whether the command has AGGREGATE COUNT.
pub fn counts_inputs(args: &mut Args<'_>) -> bool {
    read(args)
        .and_then(|operands| operands.options)
        .is_ok_and(|options| options.names_count)
}

fn read_options(args: &mut Args<'_>, keys: usize) -> Result<Options, Reply> {
    const NOT_A_WEIGHT: Reply = Reply::error("ERR weight value is not a float");
    let command = args.command();
    let combines_scores = matches!(command, "zunion" | "zunionstore" | "zinter" | "zinterstore");
    let mut options = Options::default();
    while let Some(word) = args.next_word() {
        if is(word, "weights") && combines_scores {
            let words = args.next_words(keys).ok_or(Reply::SYNTAX)?;
            let weights = words.iter().map(|word| double::parse(word));
            options.weights = weights.collect::<Option<_>>().ok_or(NOT_A_WEIGHT)?;
        } else if is(word, "aggregate") && combines_scores {
            options.aggregate = Aggregate::read(args.word())?;
            options.names_count |= matches!(options.aggregate, Aggregate::Count);
        } else if is(word, "withscores") && matches!(command, "zunion" | "zinter" | "zdiff") {
            options.with_scores = true;
        } else if is(word, "limit") && command == "zintercard" && args.len() > 0 {
            options.limit = args.at_least(0, "ERR LIMIT can't be negative")?;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    Ok(options)
}

/// A command whose keys are open.
struct Operation {
    operator: Operator,
    /// At least one, each with its weight.
    inputs: Vec<(Input, f64)>,
    /// The weights of the inputs that repeat the first one right after it. Those are not read again.
    repetitions: Vec<f64>,
    options: Options,
}

impl Operation {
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
        if options.names_count && state.scope.bounds.semantics < METERED_SINCE {
            return Err(Reply::SYNTAX.into());
        }
        let weights = options
            .weights
            .iter()
            .copied()
            .chain(std::iter::repeat(1.0));
        let mut inputs: Vec<_> = inputs.into_iter().zip(weights).zip(operands.keys).collect();
        let mut repetitions = Vec::new();
        if operator != Operator::Difference {
            // The cheapest order for an intersection. It is also the order in which Redis adds, which decides the rounding.
            sort_cold_by_key(&mut inputs, |((input, _), _)| input.len());
            let equal = inputs
                .iter()
                .take_while(|(_, key)| *key == inputs[0].1)
                .count();
            repetitions.extend(inputs.drain(1..equal).map(|((_, weight), _)| weight));
        }
        Ok(Self {
            operator,
            inputs: inputs.into_iter().map(|(input, _)| input).collect(),
            repetitions,
            options,
        })
    }

    /// The inputs that are read in full. The others are only searched.
    fn scanned(&self) -> &[(Input, f64)] {
        match self.operator {
            Operator::Union => &self.inputs,
            _ => &self.inputs[..1],
        }
    }

    /// What some elements of the scanned input at `index` contribute to the result.
    fn select(
        &self,
        nodes: &dyn Nodes,
        mut elements: Vec<Element>,
        index: usize,
    ) -> Result<Vec<Element>, Abort> {
        let aggregate = self.options.aggregate.function();
        let term = |score, weight| self.options.aggregate.term(score, weight);
        let repetitions = if index == 0 {
            &self.repetitions[..]
        } else {
            &[]
        };
        for (_, score) in &mut elements {
            let terms = repetitions.iter().map(|weight| match self.operator {
                Operator::Union => nan_to_zero(term(*score, *weight)),
                _ => term(*score, *weight),
            });
            *score = terms.fold(nan_to_zero(term(*score, self.inputs[index].1)), aggregate);
        }
        for (input, weight) in &self.inputs[self.scanned().len()..] {
            elements = input.join(nodes, elements, |total, found| match self.operator {
                Operator::Difference => found.is_none().then_some(total),
                _ => Some(aggregate(total, term(found?, *weight))),
            })?;
        }
        Ok(elements)
    }

    /// The whole result, in order.
    fn elements(&self, nodes: &dyn Nodes) -> Result<Vec<Element>, Abort> {
        let (mut elements, mut merged_len) = (Vec::new(), 0);
        for (index, (input, _)) in self.scanned().iter().enumerate() {
            elements.append(&mut self.select(nodes, input.all(nodes)?, index)?);
            // Merging on the way keeps the memory in proportion to the result, however much the inputs overlap.
            if index > 0 && (elements.len() > 2 * merged_len || index + 1 == self.inputs.len()) {
                merge(&mut elements, self.options.aggregate);
                merged_len = elements.len();
            }
        }
        sort_long(&mut elements, |a, b| {
            (a.1, &a.0)
                .partial_cmp(&(b.1, &b.0))
                .unwrap_or(Ordering::Equal)
        });
        Ok(elements)
    }

    /// The result in pages. A union's have a member once for each input that has it.
    fn into_pages(self) -> impl ReadPages {
        let (mut index, mut at) = (0, super::input::Position::default());
        move |nodes: &dyn Nodes| {
            let Some((input, _)) = self.scanned().get(index) else {
                return Ok(None);
            };
            let (page, next) = input.page(nodes, at)?;
            let next = if page.is_empty() {
                (index + 1, Default::default())
            } else {
                (index, next)
            };
            let selected = self.select(nodes, page, index)?;
            (index, at) = next;
            Ok(Some(Page::Elements(Piece::SortedSet(selected))))
        }
    }
}

/// Stores or answers the result.
fn combine(
    operator: Operator,
    operands: Operands<'_>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let (destination, keys) = (operands.destination, operands.keys);
    let operation = Operation::open(operator, operands, state)?;
    let Some(key) = destination else {
        return Ok(elements_reply(
            operation.elements(state)?,
            operation.options.with_scores,
        ));
    };
    let sizes = operation
        .inputs
        .iter()
        .map(|(input, _)| (input.len(), input.bytes()));
    let Some(sources) =
        state.large_sources(bytes_to_combine(sizes, operation.scanned().len()), keys)?
    else {
        return store(key, operation.elements(state)?, state);
    };
    let Options {
        weights, aggregate, ..
    } = &operation.options;
    let computed = Computed {
        of: Type::SortedSet,
        parameters: (
            Vec::from_iter(weights.iter().map(|weight| weight.to_bits())),
            *aggregate as u8,
        ),
        merge: Some(aggregate.function()),
        pages: operation.into_pages(),
    };
    state.store_computed(key, 0, sources, computed).map(count)
}

/// Leaves one element for each member.
fn merge(elements: &mut Vec<Element>, aggregate: Aggregate) {
    // The sort is stable, so a member's scores stay in the order of the inputs.
    sort_long(elements, |a, b| a.0.cmp(&b.0));
    elements.dedup_by(|(member, score), (kept, total)| {
        let is_same = member == kept;
        if is_same {
            *total = aggregate.function()(*total, *score);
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
    let operation = Operation::open(Operator::Intersection, operands, state)?;
    let (smallest, _) = &operation.inputs[0];
    let limit = match operation.options.limit {
        0 => smallest.len(),
        limit => limit.min(smallest.len()),
    };
    // Batches double, so that a low limit reads little and a long search halts for cold nodes only a few times.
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
