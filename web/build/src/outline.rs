//! Replaces each `memory.copy` of a few bytes with a call to a shared function. The call is shorter, and also faster,
//! because WebAssembly engines implement `memory.copy` as a call into their runtime.

use std::collections::BTreeMap;

use walrus::ir::{
    Call, Const, Instr, InstrSeq, LoadKind, MemArg, StoreKind, Value, VisitorMut, dfs_pre_order_mut,
};
use walrus::{FunctionBuilder, FunctionId, MemoryId, Module, ValType};

use crate::Result;

const WORD_BYTES: u64 = 8;
const MAX_COPY_BYTES: u64 = 64;

/// Adds one copy function for each length from 8 to 64 bytes, and replaces each `memory.copy` of such a constant length with
/// a call. The module must have exactly one memory. wasm-opt later removes the unused functions.
pub fn outline_copies(module: &mut Module) -> Result<()> {
    let memory = module.get_memory_id()?;
    let shared =
        (WORD_BYTES..=MAX_COPY_BYTES).map(|len| (len as i32, add_copy(module, memory, len)));
    let mut copies = CopiesByLength(shared.collect());
    for (_, function) in module.funcs.iter_local_mut() {
        dfs_pre_order_mut(&mut copies, function, function.entry_block());
    }
    Ok(())
}

/// Adds a function `(to, from)` that copies `len` bytes. All loads precede the stores, so the regions may overlap.
fn add_copy(module: &mut Module, memory: MemoryId, len: u64) -> FunctionId {
    let [to, from] = [(); 2].map(|()| module.locals.add(ValType::I32));
    let mut builder = FunctionBuilder::new(&mut module.types, &[ValType::I32; 2], &[]);
    let mut body = builder.func_body();
    let words = (0..len.div_ceil(WORD_BYTES)).map(|word| MemArg {
        align: 1,
        offset: (word * WORD_BYTES).min(len - WORD_BYTES),
    });
    for word in words.clone() {
        body.local_get(to).local_get(from);
        body.load(memory, LoadKind::I64 { atomic: false }, word);
    }
    for word in words.rev() {
        body.store(memory, StoreKind::I64 { atomic: false }, word);
    }
    builder.finish(vec![to, from], &mut module.funcs)
}

struct CopiesByLength(BTreeMap<i32, FunctionId>);

impl VisitorMut for CopiesByLength {
    fn start_instr_seq_mut(&mut self, block: &mut InstrSeq) {
        block.instrs.dedup_by(|(instruction, _), (previous, _)| {
            if let (Instr::Const(Const { value }), Instr::MemoryCopy(_)) = (&previous, instruction)
                && let Value::I32(len) = value
                && let Some(&func) = self.0.get(len)
            {
                *previous = Call { func }.into();
                return true;
            }
            false
        });
    }
}
