//! PFADD, PFCOUNT and PFMERGE: estimates of the number of distinct elements.
//!
//! A sketch is a string in Redis's format, so it can be moved between the two servers with GET and SET. PFCOUNT is a
//! plain read: unlike Redis it does not write its estimate into the string's header.

mod dense;
mod estimate;
mod sketch;
mod sparse;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::state::{Stop, string};
use super::{Reply, SEMANTICS_0_3, State, Value};
use crate::collection::Collection;
use estimate::index_and_rank;
use sketch::Sketch;

/// The number of hash bits that select an element's register.
const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const REGISTER_BITS: usize = 6;

/// The registers of a sketch, unpacked to one byte each.
type Registers = [u8; REGISTERS];

const CORRUPT: Reply = Reply::error("INVALIDOBJ Corrupted HLL object detected");

pub(super) fn pfadd(
    (key, elements): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut command = vec![b"PFADD", &key[..]];
    command.extend(elements.iter().map(|element| &element[..]));
    let updates = elements.iter().map(|element| index_and_rank(element));
    let mut string = state.open_string(key)?;
    if dense::is_dense(&string, state)? {
        let keeps_histogram = state.scope.params.semantics >= SEMANTICS_0_3;
        dense::raise(&mut string, state, updates, keeps_histogram)?;
        let is_changed = string.is_changed();
        state.save_string(key, string, &command)?;
        return Ok(Reply::Int(is_changed.into()));
    }
    let value = Value::string(string.read(state, 0..usize::MAX)?, string.deadline_ms());
    let old = string.exists().then_some(&value);
    let (mut sketch, mut is_changed) = (open(old)?, old.is_none());
    for (index, rank) in updates {
        is_changed |= sketch.raise(index, rank)?;
    }
    if sketch.is_dense() || old.is_none() {
        // Servers differ in when they convert a sparse sketch to dense, so the AOF stores the bytes instead of the command.
        state.put(key, updated_value(old, sketch))?;
    } else if is_changed {
        state.put_edited(key, old, updated_value(old, sketch), &command)?;
    }
    Ok(Reply::Int(is_changed.into()))
}

pub(super) fn pfcount(
    (key, others): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let value = match state.string_record(key)? {
        Some(header) if header.is_large => {
            let string = state.string_of(state.namespace(key), header)?;
            if let ([], Some(histogram)) = (others, dense::stored_histogram(&string)) {
                return Ok(Reply::Int(estimate::count(&histogram)));
            }
            Some(Value::string(string.read(state, 0..usize::MAX)?, 0))
        }
        value => value,
    };
    let sketch = open(value.as_ref())?;
    let histogram = match (others, sketch.cached_count()) {
        ([], Some(count)) => return Ok(Reply::Int(count)),
        ([], None) => sketch.histogram()?,
        _ => {
            let (registers, _) = union(&sketch, others, state)?;
            estimate::histogram(registers.as_chunks().0.iter().copied())
        }
    };
    Ok(Reply::Int(estimate::count(&histogram)))
}

pub(super) fn pfmerge(
    (key, sources): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let old = string(key, state)?;
    let mut sketch = open(old.as_ref())?;
    let (registers, is_dense) = union(&sketch, sources, state)?;
    if is_dense {
        sketch.set_dense(&registers);
    } else {
        for (index, &rank) in registers.iter().enumerate() {
            if rank > 0 {
                sketch.raise(index, rank)?;
            }
        }
    }
    state.put(key, updated_value(old.as_ref(), sketch))?;
    Ok(Reply::OK)
}

fn open(value: Option<&Value>) -> Result<Sketch<'_>, Reply> {
    value.map_or(Ok(Sketch::EMPTY), |value| Sketch::open(&value.bytes))
}

/// Returns the updated sketch as a value with the deadline of `old`.
fn updated_value(old: Option<&Value>, sketch: Sketch<'_>) -> Value {
    Value::string(sketch.finish(), old.map_or(0, |old| old.deadline_ms))
}

/// Returns the register-wise maximum of several sketches, and whether any of them is dense.
fn union(
    first: &Sketch<'_>,
    others: &[Bytes],
    state: &mut State<'_>,
) -> Result<(Registers, bool), Stop> {
    let mut registers = [0; REGISTERS];
    first.merge_into(&mut registers)?;
    let mut is_dense = first.is_dense();
    for key in others {
        let value = string(key, state)?;
        let sketch = open(value.as_ref())?;
        sketch.merge_into(&mut registers)?;
        is_dense |= sketch.is_dense();
    }
    Ok((registers, is_dense))
}
