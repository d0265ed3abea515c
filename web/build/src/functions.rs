//! The functions of an encoded module, for the passes that choose indexes. walrus and wasm-opt choose their own.

use std::convert::Infallible;

use wasm_encoder::reencode::Reencode;
use wasmparser::{FunctionBody, Parser, Payload, TypeRef};

use crate::Result;

pub struct Functions<'a> {
    wasm: &'a [u8],
    /// Imported functions have the lowest indexes.
    pub imported: usize,
    pub defined: Vec<Function<'a>>,
}

pub struct Function<'a> {
    pub type_index: u32,
    pub parameters: u32,
    pub body: FunctionBody<'a>,
}

impl<'a> Functions<'a> {
    pub fn parse(wasm: &'a [u8]) -> Result<Self> {
        let (mut parameters, mut type_indexes) = (Vec::new(), Vec::new());
        let (mut imported, mut defined) = (0, Vec::new());
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::TypeSection(types) => {
                    for signature in types.into_iter_err_on_gc_types() {
                        parameters.push(u32::try_from(signature?.params().len())?);
                    }
                }
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        imported += usize::from(matches!(import?.ty, TypeRef::Func(_)));
                    }
                }
                Payload::FunctionSection(section) => {
                    type_indexes = section.into_iter().collect::<Result<_, _>>()?;
                }
                Payload::CodeSectionEntry(body) => {
                    let type_index = type_indexes[defined.len()];
                    defined.push(Function {
                        type_index,
                        parameters: parameters[type_index as usize],
                        body,
                    });
                }
                _ => {}
            }
        }
        Ok(Self {
            wasm,
            imported,
            defined,
        })
    }

    /// The whole module after `pass`.
    pub fn reencode(&self, mut pass: impl Reencode<Error = Infallible>) -> Result<Vec<u8>> {
        let mut module = wasm_encoder::Module::new();
        pass.parse_core_module(&mut module, Parser::new(0), self.wasm)?;
        Ok(module.finish())
    }
}
