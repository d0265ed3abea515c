//! ZUNION, ZINTER, ZDIFF, their STORE forms, and ZINTERCARD.

use std::cmp::Ordering;

use bytes::Bytes;

use super::input::Input;
use super::{Element, elements_reply, store};
use crate::collection::Nodes;
use crate::command::args::{Args, is};
use crate::command::elements::{HANDLE_BYTES, count};
use crate::command::{Reply, State, Stop};
use crate::double;
use trilith_store::halt::Halt;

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
}

impl Aggregate {
    fn read(word: &[u8]) -> Result<Self, Reply> {
        match word {
            _ if is(word, "sum") => Ok(Self::Sum),
            _ if is(word, "min") => Ok(Self::Min),
            _ if is(word, "max") => Ok(Self::Max),
            _ => Err(Reply::SYNTAX),
        }
    }

    /// Not `f64::min` and `max`, whose choice between 0 and -0 depends on the platform.
    fn apply(self, total: f64, score: f64) -> f64 {
        match self {
            Self::Sum => nan_to_zero(total + score),
            Self::Min if score < total => score,
            Self::Max if score > total => score,
            Self::Min | Self::Max => total,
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
struct Operation<'a> {
    destination: Option<&'a Bytes>,
    /// At least one, each with its weight.
    inputs: Vec<(Input, f64)>,
    options: Options,
}

impl<'a> Operation<'a> {
    fn open(operands: Operands<'a>, state: &mut State<'_>) -> Result<Self, Stop> {
        state.reserve(operands.keys.len() * HANDLE_BYTES)?;
        let inputs = operands.keys.iter().map(|key| Input::open(key, state));
        let inputs = inputs.collect::<Result<Vec<_>, _>>()?;
        let options = operands.options?;
        let weights = options
            .weights
            .iter()
            .copied()
            .chain(std::iter::repeat(1.0));
        Ok(Self {
            destination: operands.destination,
            inputs: inputs.into_iter().zip(weights).collect(),
            options,
        })
    }

    /// The cheapest order for an intersection. It is also the order in which Redis adds, which decides the rounding.
    fn smallest_first(mut self) -> Self {
        self.inputs.sort_by_key(|(input, _)| input.len());
        self
    }

    /// Keeps those elements of the first input that all others have too.
    fn intersect(
        &self,
        nodes: &dyn Nodes,
        mut elements: Vec<Element>,
    ) -> Result<Vec<Element>, Halt> {
        for (input, weight) in &self.inputs[1..] {
            elements = input.join(nodes, elements, |total, score| {
                Some(self.options.aggregate.apply(total, score? * weight))
            })?;
        }
        Ok(elements)
    }

    /// Stores or answers the result.
    fn finish(self, mut elements: Vec<Element>, state: &mut State<'_>) -> Result<Reply, Stop> {
        elements.sort_unstable_by(|a, b| {
            (a.1, &a.0)
                .partial_cmp(&(b.1, &b.0))
                .unwrap_or(Ordering::Equal)
        });
        match self.destination {
            Some(key) => store(key, elements, state),
            None => Ok(elements_reply(elements, self.options.with_scores)),
        }
    }
}

fn weighted((input, weight): &(Input, f64), nodes: &dyn Nodes) -> Result<Vec<Element>, Halt> {
    let mut elements = input.all(nodes)?;
    for (_, score) in &mut elements {
        *score = nan_to_zero(*score * weight);
    }
    Ok(elements)
}

pub fn zunion(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let operation = Operation::open(operands, state)?.smallest_first();
    let (mut elements, mut merged_len) = (Vec::new(), 0);
    for input in &operation.inputs {
        // Merging on the way keeps the memory in proportion to the result, however much the inputs overlap.
        if elements.len() > 2 * merged_len {
            merge(&mut elements, operation.options.aggregate);
            merged_len = elements.len();
        }
        elements.append(&mut weighted(input, state)?);
    }
    merge(&mut elements, operation.options.aggregate);
    operation.finish(elements, state)
}

/// Leaves one element for each member.
fn merge(elements: &mut Vec<Element>, aggregate: Aggregate) {
    // The sort is stable, so a member's scores stay in the order of the inputs.
    elements.sort_by(|a, b| a.0.cmp(&b.0));
    elements.dedup_by(|(member, score), (kept, total)| {
        let is_same = member == kept;
        if is_same {
            *total = aggregate.apply(*total, *score);
        }
        is_same
    });
}

pub fn zinter(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let operation = Operation::open(operands, state)?.smallest_first();
    let elements = operation.intersect(state, weighted(&operation.inputs[0], state)?)?;
    operation.finish(elements, state)
}

pub fn zdiff(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let operation = Operation::open(operands, state)?;
    let mut elements = operation.inputs[0].0.all(state)?;
    for (input, _) in &operation.inputs[1..] {
        elements = input.join(state, elements, |score, found| {
            found.is_none().then_some(score)
        })?;
    }
    operation.finish(elements, state)
}

pub fn zintercard(operands: Operands<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let operation = Operation::open(operands, state)?.smallest_first();
    let (smallest, _) = &operation.inputs[0];
    let limit = match operation.options.limit {
        0 => smallest.len(),
        limit => limit.min(smallest.len()),
    };
    // Batches double, so that a low limit reads little and a long search halts for cold nodes only a few times.
    let (mut found, mut cursor, mut batch) = (0, 0, usize::try_from(limit).unwrap_or(usize::MAX));
    loop {
        let (next, elements) = smallest.scan(state, cursor, batch)?;
        found += operation.intersect(state, elements)?.len() as u64;
        if next == 0 || found >= limit {
            return Ok(count(found.min(limit)));
        }
        (cursor, batch) = (next, batch.saturating_mul(2));
    }
}
