//! Renumbers locals so that similar code in different functions becomes the same bytes, which compress better.
//!
//! The locals of each type are numbered in the order of their first use, and integers start at fixed indexes. The frame
//! pointer, for one, then has the same index however many parameters precede it. Unused locals fill the gaps.

use std::convert::Infallible;

use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{CodeSection, Function};
use wasmparser::{FunctionBody, Operator, ValType};

use crate::Result;
use crate::functions::Functions;

const FIRST_I32: u32 = 8;
const FIRST_I64: u32 = 24;

/// Returns the module with the same locals under other indexes.
pub fn renumber_locals(wasm: &[u8]) -> Result<Vec<u8>> {
    let functions = Functions::parse(wasm)?;
    functions.reencode(Renumbering(&functions))
}

fn local_of<'a>(operator: &'a mut Operator<'_>) -> Option<&'a mut u32> {
    match operator {
        Operator::LocalGet { local_index }
        | Operator::LocalSet { local_index }
        | Operator::LocalTee { local_index } => Some(local_index),
        _ => None,
    }
}

struct Renumbering<'a>(&'a Functions<'a>);

impl Reencode for Renumbering<'_> {
    type Error = Infallible;

    /// Alignment is only a hint, and another way in which similar code differs.
    fn mem_arg(&mut self, arg: wasmparser::MemArg) -> Result<wasm_encoder::MemArg, Error> {
        Ok(wasm_encoder::MemArg {
            offset: arg.offset,
            align: 0,
            memory_index: arg.memory,
        })
    }

    fn parse_function_body(
        &mut self,
        section: &mut CodeSection,
        body: FunctionBody<'_>,
    ) -> Result<(), Error> {
        let parameters = self.0.defined[section.len() as usize].parameters;
        // wasm-opt declares one group for each type. By old index: the group, and the new index once there is one.
        let mut locals: Vec<_> = (0..parameters).map(|index| (0, Some(index))).collect();
        let (mut groups, mut next_of_group, mut end) = (Vec::new(), Vec::new(), parameters);
        for group in body.get_locals_reader()? {
            let (count, of) = group?;
            let start = end.max(match of {
                ValType::I32 => FIRST_I32,
                ValType::I64 => FIRST_I64,
                _ => 0,
            });
            locals.extend((0..count).map(|_| (groups.len(), None)));
            groups.push((start + count - end, self.val_type(of)?));
            next_of_group.push(start);
            end = start + count;
        }
        let mut function = Function::new(groups);
        for operator in body.get_operators_reader()? {
            let mut operator = operator?;
            if let Some(index) = local_of(&mut operator) {
                let (group, new) = &mut locals[*index as usize];
                let next = || {
                    next_of_group[*group] += 1;
                    next_of_group[*group] - 1
                };
                *index = *new.get_or_insert_with(next);
            }
            function.instruction(&self.instruction(operator)?);
        }
        section.function(&function);
        Ok(())
    }
}
