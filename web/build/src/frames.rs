//! Makes function epilogues identical, so that they compress better. LLVM restores the stack pointer by adding the frame's
//! size to the frame pointer, and that size differs between functions.

use wasmparser::Operator::{
    self, End, GlobalGet, GlobalSet, I32Add, I32Const, I32Sub, LocalGet, LocalTee,
};

use crate::Result;
use crate::functions::{Code, Functions};
use crate::live_ranges::LiveRange;

/// Rewrites functions to keep the caller's stack pointer on the operand stack, and to restore it from there.
pub fn shorten_epilogues(wasm: &[u8]) -> Result<Vec<u8>> {
    Functions::parse(wasm)?.edit(|function, code| {
        shorten_epilogue(&mut code.operators, function.signature.results().len());
        Ok(())
    })
}

fn shorten_epilogue(operators: &mut Vec<Operator<'_>>, results: usize) {
    let [
        GlobalGet { global_index },
        _,
        _,
        LocalTee { local_index },
        GlobalSet { .. },
        ..,
    ] = operators[..]
    else {
        return;
    };
    // The saved pointer is on top of the operand stack only if the results are pushed after the epilogue.
    let body = match (results, &operators[..]) {
        (0, [body @ .., End]) | (1, [body @ .., LocalGet { .. } | I32Const { .. }, End]) => body,
        _ => return,
    };
    if let [.., get, _, _, set] = body
        && (get, set) == (&LocalGet { local_index }, &GlobalSet { global_index })
        && let global_set = body.len() - 1
        && let Some(allocated) = addend(&operators[..3])
        && addend(&body[..global_set]) == Some(-allocated)
    {
        operators.drain(global_set - 3..global_set);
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
