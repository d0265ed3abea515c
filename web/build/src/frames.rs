//! Makes function prologues and epilogues alike, so that they compress better. Both contain the frame's size, which differs
//! between functions.

use wasmparser::Operator::{
    self, End, GlobalGet, GlobalSet, I32Add, I32Const, I32Sub, LocalGet, LocalTee,
};

use crate::Result;
use crate::functions::{Code, Functions};
use crate::live_ranges::LiveRange;

/// The number of operators that allocate a frame.
const PROLOGUE_LEN: usize = 5;

/// Rounds the frames' sizes. Rewrites functions to keep the caller's stack pointer on the operand stack, and to restore it
/// from there.
pub fn unify_frames(wasm: &[u8]) -> Result<Vec<u8>> {
    Functions::parse(wasm)?.edit(|function, code| {
        round_frame(&mut code.operators);
        shorten_epilogue(&mut code.operators, function.signature.results().len());
        Ok(())
    })
}

/// Enlarges the frame to one of a few sizes, at most four times its own. Does nothing unless every use of the stack pointer
/// is the prologue or an epilogue.
fn round_frame(operators: &mut [Operator<'_>]) {
    let Some((global_index, local_index, bytes)) = prologue(operators) else {
        return;
    };
    let uses_stack_pointer = |&at: &usize| matches!(operators[at], GlobalGet { global_index: other } | GlobalSet { global_index: other } if other == global_index);
    let uses = Vec::from_iter((PROLOGUE_LEN..operators.len()).filter(uses_stack_pointer));
    let is_epilogue = |&at: &usize| restores(&operators[..=at], global_index, local_index, bytes);
    if !uses.iter().all(is_epilogue) {
        return;
    }
    let rounded = match bytes {
        ..=64 => 64,
        65..=256 => 256,
        _ => (bytes as u32).next_power_of_two() as i32,
    };
    // -64 encodes in one byte, and 64 does not.
    operators[1..3].clone_from_slice(&[I32Const { value: -rounded }, I32Add]);
    for at in uses {
        operators[at - 2..at].clone_from_slice(&[I32Const { value: -rounded }, I32Sub]);
    }
}

/// If a function starts by allocating a frame, returns the stack pointer's global, the frame pointer's local, and the size.
fn prologue(operators: &[Operator<'_>]) -> Option<(u32, u32, i64)> {
    match *operators {
        [
            GlobalGet { global_index },
            _,
            _,
            LocalTee { local_index },
            GlobalSet { .. },
            ..,
        ] => Some((global_index, local_index, -addend(&operators[..3])?)),
        _ => None,
    }
}

/// Whether the last operators free a frame of `bytes`.
fn restores(operators: &[Operator<'_>], global_index: u32, local_index: u32, bytes: i64) -> bool {
    let [.., get, _, _, set] = operators else {
        return false;
    };
    (get, set) == (&LocalGet { local_index }, &GlobalSet { global_index })
        && addend(&operators[..operators.len() - 1]) == Some(bytes)
}

fn shorten_epilogue(operators: &mut Vec<Operator<'_>>, results: usize) {
    let Some((global_index, local_index, bytes)) = prologue(operators) else {
        return;
    };
    // The saved pointer is on top of the operand stack only if the results are pushed after the epilogue.
    let body = match (results, &operators[..]) {
        (0, [body @ .., End]) | (1, [body @ .., LocalGet { .. } | I32Const { .. }, End]) => body,
        _ => return,
    };
    if restores(body, global_index, local_index, bytes) {
        let end = body.len();
        operators.drain(end - 4..end - 1);
        operators.insert(0, GlobalGet { global_index });
    }
}

/// Whether a live range starts by allocating a stack frame.
pub fn is_frame_pointer(code: &Code<'_>, range: &LiveRange) -> bool {
    let before = &code.operators[..range.accesses[0]];
    matches!(before, [.., GlobalGet { .. }, _, _]) && addend(before).is_some()
}

/// The constant that the last two operators add. wasm-opt negates a constant if that shortens its encoding.
fn addend(operators: &[Operator<'_>]) -> Option<i64> {
    match *operators {
        [.., I32Const { value }, I32Add] => Some(i64::from(value)),
        [.., I32Const { value }, I32Sub] => Some(-i64::from(value)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STACK: u32 = 0;

    fn frame(bytes: i32, exit: &[Operator<'static>]) -> Vec<Operator<'static>> {
        let (global_index, local_index) = (STACK, 1);
        let entry = [
            GlobalGet { global_index },
            I32Const { value: bytes },
            I32Sub,
            LocalTee { local_index },
            GlobalSet { global_index },
        ];
        [&entry, exit, &[GlobalSet { global_index }, End]].concat()
    }

    #[test]
    fn a_frame_is_rounded_only_if_all_its_epilogues_are_known() {
        let exit = |local_index| [LocalGet { local_index }, I32Const { value: 80 }, I32Add];
        let mut known = frame(80, &exit(1));
        round_frame(&mut known);
        assert_eq!(prologue(&known), Some((STACK, 1, 256)));
        assert!(restores(&known[..known.len() - 1], STACK, 1, 256));

        let mut unknown = frame(80, &exit(2));
        round_frame(&mut unknown);
        assert_eq!(unknown, frame(80, &exit(2)));
    }
}
