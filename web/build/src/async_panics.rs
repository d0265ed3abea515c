//! Removes the panic that each `async` block has for being polled after completion. No executor here polls a completed
//! future, so a trap is enough. This saves the panics' source locations, which do not compress.

use walrus::ir::{Const, Instr, InstrSeq, Unreachable, Value, VisitorMut, dfs_pre_order_mut};
use walrus::{FunctionId, Module};

use crate::Result;
use crate::locations::{LOCATION_BYTES, edit_static_data};

const PANIC_SYMBOL: &str = "panic_const_async_fn_resumed";

/// Replaces "resumed after completion" panics with traps, and zeroes their source locations.
pub fn remove_panics(module: &mut Module) -> Result<()> {
    let is_panic = |name: &str| name.ends_with(PANIC_SYMBOL);
    let mut functions = module.funcs.iter();
    let panic = functions.find(|function| function.name.as_deref().is_some_and(is_panic));
    let panic = panic.ok_or(format!("the module has no {PANIC_SYMBOL}"))?;
    let mut calls = PanicCalls {
        panic: panic.id(),
        locations: Vec::new(),
    };
    drop(functions);
    for (_, function) in module.funcs.iter_local_mut() {
        dfs_pre_order_mut(&mut calls, function, function.entry_block());
    }
    edit_static_data(module, |start, data| {
        let offsets = calls.locations.iter();
        for at in offsets.filter_map(|address| usize::try_from(address - start).ok()) {
            if let Some(location) = data.get_mut(at..at + LOCATION_BYTES) {
                location.fill(0);
            }
        }
    });
    Ok(())
}

struct PanicCalls {
    panic: FunctionId,
    /// The addresses of the source locations that the removed calls passed.
    locations: Vec<i32>,
}

impl VisitorMut for PanicCalls {
    fn start_instr_seq_mut(&mut self, block: &mut InstrSeq) {
        block.instrs.dedup_by(|(instruction, _), (previous, _)| {
            if let (Instr::Const(Const { value }), Instr::Call(call)) = (&previous, instruction)
                && let Value::I32(address) = *value
                && call.func == self.panic
            {
                self.locations.push(address);
                *previous = Unreachable {}.into();
                return true;
            }
            false
        });
    }
}
