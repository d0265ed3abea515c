//! Allocates locals so that similar code becomes the same bytes, which compress better.
//!
//! wasm-opt minimises the number of locals. This pass instead gives each live range the local that yields the longest matches
//! with earlier code in gzip's window, so the functions must already be in their final order. Nearly all functions declare
//! the same locals, most of them unused.

use std::cmp::Reverse;

use wasmparser::ValType;

use crate::functions::{Code, Functions};
use crate::gzip_matches::History;
use crate::live_ranges::{InitialValue, LiveRange, live_ranges};
use crate::{Result, frames};

/// The index of the frame pointer, however many parameters precede it.
const FRAME_POINTER: usize = 8;
/// Every function has `i32` locals from its parameters up to this index, and then `i64` locals up to `COMMON_LOCALS`.
const FIRST_I64: usize = 36;
const COMMON_LOCALS: usize = 44;
/// Preferred local indexes when scores tie. These bytes are also frequent opcodes and offsets, so their Huffman codes are
/// short.
const PREFERRED_LOCALS: [usize; 12] = [16, 32, 11, 12, 24, 33, 34, 20, 28, 40, 36, 41];

/// Reassigns the locals of every function, and returns the re-encoded module.
pub fn allocate_locals(wasm: &[u8]) -> Result<Vec<u8>> {
    let mut history = History::default();
    Functions::parse(wasm)?.edit(|_, code| {
        let ranges = live_ranges(code)?;
        history.push(code)?;
        allocate(code, &ranges, &mut history);
        check_data_flow(&ranges, &live_ranges(code)?)
    })
}

fn allocate(code: &mut Code<'_>, ranges: &[LiveRange], history: &mut History) {
    code.locals.truncate(code.parameter_count);
    let common = (code.parameter_count..COMMON_LOCALS).map(|index| match index < FIRST_I64 {
        true => ValType::I32,
        false => ValType::I64,
    });
    code.locals.extend(common);
    let mut order: Vec<_> = ranges.iter().enumerate().collect();
    order.sort_by_key(|(_, range)| {
        let is_parameter = matches!(range.initial_value, InitialValue::Parameter(_));
        let is_frame_pointer = frames::is_frame_pointer(code, range);
        Reverse((is_parameter, is_frame_pointer, range.accesses.len()))
    });
    let mut chosen = vec![None; ranges.len()];
    // The second round chooses each local again, with the knowledge of all others.
    for &(index, range) in order.iter().chain(&order) {
        let mut is_free: Vec<_> = code.locals.iter().map(|&ty| ty == range.ty).collect();
        for taken in range.interfering.iter().filter_map(|&other| chosen[other]) {
            is_free[taken] = false;
        }
        if range.initial_value == InitialValue::Zero {
            is_free[..code.parameter_count].fill(false);
        }
        let local = best_local(code, range, &is_free, history).unwrap_or_else(|| {
            code.locals.push(range.ty);
            code.locals.len() - 1
        });
        chosen[index] = Some(local);
        range.assign_local(code, local as u32);
        history.assign(&range.accesses, local as u32);
    }
}

/// Returns `None` if the range needs an additional local.
fn best_local(
    code: &Code<'_>,
    range: &LiveRange,
    is_free: &[bool],
    history: &mut History,
) -> Option<usize> {
    if let InitialValue::Parameter(index) = range.initial_value {
        return Some(index as usize);
    }
    if frames::is_frame_pointer(code, range) && is_free[FRAME_POINTER] {
        return Some(FRAME_POINTER);
    }
    let scores = history.scores(&range.accesses, is_free.len());
    let candidates = PREFERRED_LOCALS.into_iter().chain(0..is_free.len());
    let free = candidates.filter(|&local| is_free[local] && local != FRAME_POINTER);
    free.min_by_key(|&local| Reverse(scores[local]))
}

/// Checks that the same writes still reach each read. WebAssembly validation would not detect a clobbered value.
fn check_data_flow(before: &[LiveRange], after: &[LiveRange]) -> Result<()> {
    let same = |(a, b): (&LiveRange, &LiveRange)| {
        a.initial_value == b.initial_value && a.accesses == b.accesses
    };
    match before.len() == after.len() && before.iter().zip(after).all(same) {
        true => Ok(()),
        false => Err("allocating locals changed the data flow of a function".into()),
    }
}

#[cfg(test)]
mod tests {
    use wasmparser::BlockType::Empty;
    use wasmparser::Operator::{self, BrIf, Drop, Else, End, If, Loop};

    use super::*;

    fn get(local_index: u32) -> Operator<'static> {
        Operator::LocalGet { local_index }
    }

    fn set(local_index: u32) -> Operator<'static> {
        Operator::LocalSet { local_index }
    }

    /// Builds a function with one parameter.
    fn function(locals: usize, operators: &[Operator<'static>]) -> Code<'static> {
        Code {
            parameter_count: 1,
            locals: vec![ValType::I32; locals],
            operators: [operators, &[End]].concat(),
        }
    }

    fn run_allocator(mut code: Code<'static>) -> Result<Code<'static>> {
        let (ranges, mut history) = (live_ranges(&code)?, History::default());
        history.push(&code)?;
        allocate(&mut code, &ranges, &mut history);
        check_data_flow(&ranges, &live_ranges(&code)?)?;
        Ok(code)
    }

    #[test]
    fn values_share_a_local_unless_a_loop_reads_the_first_again() -> Result<()> {
        for (last, is_shared) in [(Drop, true), (BrIf { relative_depth: 0 }, false)] {
            let start = [get(0), set(1), Loop { blockty: Empty }];
            let body = [&start[..], &[get(1), set(2), get(2), last, End]].concat();
            let code = run_allocator(function(3, &body))?;
            assert_eq!(code.operators[1] == code.operators[4], is_shared);
        }
        Ok(())
    }

    #[test]
    fn a_local_starts_at_zero_unless_both_branches_write_it() -> Result<()> {
        for (otherwise, start) in [
            (&[][..], InitialValue::Zero),
            (&[Else], InitialValue::Zero),
            (&[Else, get(0), set(1)], InitialValue::Write),
        ] {
            let then = [get(0), If { blockty: Empty }, get(0), set(1)];
            let body = [&then, otherwise, &[End, get(1), Drop]].concat();
            let ranges = live_ranges(&run_allocator(function(2, &body))?)?;
            assert_eq!(ranges.len(), 2);
            assert_eq!(ranges[1].initial_value, start);
        }
        Ok(())
    }

    #[test]
    fn locals_are_added_when_the_common_ones_are_exhausted() -> Result<()> {
        let writes = (1..100).flat_map(|local| [get(0), set(local)]);
        let reads = (1..100).flat_map(|local| [get(local), Drop]);
        let code = run_allocator(function(100, &Vec::from_iter(writes.chain(reads))))?;
        assert!(code.locals.len() >= 100);
        Ok(())
    }

    #[test]
    fn the_check_rejects_an_overwritten_value() -> Result<()> {
        let ranges = |second| {
            let body = [get(0), set(1), get(0), set(second), get(1), Drop];
            live_ranges(&function(3, &body))
        };
        assert!(check_data_flow(&ranges(2)?, &ranges(0)?).is_ok());
        assert!(check_data_flow(&ranges(2)?, &ranges(1)?).is_err());
        Ok(())
    }
}
