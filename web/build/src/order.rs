//! Reorders a module's functions so that it compresses better.

use std::cmp::Reverse;
use std::convert::Infallible;

use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{CodeSection, FunctionSection};
use wasmparser::{CodeSectionReader, FunctionSectionReader, Operator};

use crate::functions::{Function, Functions};
use crate::live_ranges::{InitialValue, live_ranges};
use crate::{Result, frames, similarity};

/// The number of function indexes that encode in one byte. The most frequently called functions get them.
const ONE_BYTE_INDEXES: usize = 128;

/// Renumbers the functions, and returns the re-encoded module.
pub fn reorder_functions(wasm: &[u8]) -> Result<Vec<u8>> {
    let functions = Functions::parse(wasm)?;
    let (by_calls, mut order) = (most_called_first(&functions)?, Vec::new());
    let short = ONE_BYTE_INDEXES.saturating_sub(functions.import_count);
    let (frequent, others) = by_calls.split_at(short.min(by_calls.len()));
    for tier in [frequent, others] {
        let body = |&function: &usize| masked_body(&functions.defined[function]);
        let bodies: Vec<_> = tier.iter().map(body).collect::<Result<_>>()?;
        order.extend(similarity::order(&bodies).into_iter().map(|at| tier[at]));
    }
    let mut new_indexes: Vec<_> = (0..).take(functions.import_count + order.len()).collect();
    for (new, old) in order.iter().enumerate() {
        new_indexes[functions.import_count + old] = u32::try_from(functions.import_count + new)?;
    }
    functions.reencode(Reordering {
        functions: &functions,
        order,
        new_indexes,
    })
}

/// Encodes a body with its local indexes masked, as they are allocated later. Parameters and the frame pointer stay distinct.
fn masked_body(function: &Function<'_>) -> Result<Vec<u8>> {
    const FRAME_POINTER: u32 = 126;
    const OTHER_LOCAL: u32 = 127;
    let mut code = function.decode()?;
    if code.catches_exceptions() {
        return Ok(function.body.as_bytes().to_vec());
    }
    for range in live_ranges(&code)? {
        let index = match range.initial_value {
            InitialValue::Parameter(index) => index,
            _ if frames::is_frame_pointer(&code, &range) => FRAME_POINTER,
            _ => OTHER_LOCAL,
        };
        range.assign_local(&mut code, index);
    }
    code.locals.truncate(code.parameter_count);
    Ok(code.encode()?.into_raw_body())
}

/// Returns positions in `functions.defined`, by descending number of call sites.
fn most_called_first(functions: &Functions<'_>) -> Result<Vec<usize>> {
    let mut calls = vec![0_usize; functions.import_count + functions.defined.len()];
    for function in &functions.defined {
        for operator in function.body.get_operators_reader()? {
            if let Operator::Call { function_index } = operator? {
                calls[function_index as usize] += 1;
            }
        }
    }
    let mut order: Vec<_> = (0..functions.defined.len()).collect();
    order.sort_by_key(|function| Reverse(calls[functions.import_count + function]));
    Ok(order)
}

struct Reordering<'a> {
    functions: &'a Functions<'a>,
    /// The new order, as positions in `functions.defined`.
    order: Vec<usize>,
    /// Maps each old function index to its new one.
    new_indexes: Vec<u32>,
}

impl Reencode for Reordering<'_> {
    type Error = Infallible;

    fn function_index(&mut self, old: u32) -> Result<u32, Error> {
        Ok(self.new_indexes[old as usize])
    }

    fn parse_function_section(
        &mut self,
        section: &mut FunctionSection,
        _: FunctionSectionReader<'_>,
    ) -> Result<(), Error> {
        for &function in &self.order {
            section.function(self.functions.defined[function].type_index);
        }
        Ok(())
    }

    fn parse_code_section(
        &mut self,
        section: &mut CodeSection,
        _: CodeSectionReader<'_>,
    ) -> Result<(), Error> {
        for function in self.order.clone() {
            self.parse_function_body(section, self.functions.defined[function].body.clone())?;
        }
        Ok(())
    }
}
