//! Decodes and re-encodes functions for passes that assign function or local indexes, which walrus would renumber.

use std::convert::Infallible;

use wasm_encoder::CodeSection;
use wasm_encoder::reencode::{Error, Reencode, RoundtripReencoder};
use wasmparser::{
    CodeSectionReader, FuncType, FunctionBody, Operator, Parser, Payload, TypeRef, ValType,
};

use crate::Result;

pub struct Functions<'a> {
    wasm: &'a [u8],
    /// Imported functions have the lowest indexes.
    pub import_count: usize,
    pub defined: Vec<Function<'a>>,
}

pub struct Function<'a> {
    pub type_index: u32,
    pub signature: FuncType,
    pub body: FunctionBody<'a>,
}

/// A decoded function body.
pub struct Code<'a> {
    pub parameter_count: usize,
    /// The types of the locals by index, starting with the parameters.
    pub locals: Vec<ValType>,
    pub operators: Vec<Operator<'a>>,
}

impl<'a> Function<'a> {
    pub fn decode(&self) -> Result<Code<'a>> {
        let mut locals = self.signature.params().to_vec();
        let parameter_count = locals.len();
        for group in self.body.get_locals_reader()? {
            let (count, ty) = group?;
            locals.extend((0..count).map(|_| ty));
        }
        let operators = self.body.get_operators_reader()?.into_iter();
        Ok(Code {
            parameter_count,
            locals,
            operators: operators.collect::<Result<_, _>>()?,
        })
    }
}

impl Code<'_> {
    /// Whether it has a `try` block, as Lua's protected calls do. The passes do not model the edges of exceptions.
    pub fn catches_exceptions(&self) -> bool {
        let is_try =
            |operator| matches!(operator, &Operator::Try { .. } | &Operator::TryTable { .. });
        self.operators.iter().any(is_try)
    }

    pub fn encode(&self) -> Result<wasm_encoder::Function> {
        let locals = RoundtripReencoder.val_types(self.locals[self.parameter_count..].to_vec())?;
        let mut function = wasm_encoder::Function::new_with_locals_types(locals);
        for operator in &self.operators {
            function.instruction(&instruction(operator)?);
        }
        Ok(function)
    }
}

/// Converts an operator for encoding, without its alignment: that is only a hint, and makes similar code differ.
pub fn instruction<'a>(operator: &Operator<'a>) -> Result<wasm_encoder::Instruction<'a>> {
    Ok(StripAlignment.instruction(operator.clone())?)
}

/// The index of the local that an operator reads or writes.
pub fn local_of<'a>(operator: &'a mut Operator<'_>) -> Option<&'a mut u32> {
    match operator {
        Operator::LocalGet { local_index }
        | Operator::LocalSet { local_index }
        | Operator::LocalTee { local_index } => Some(local_index),
        _ => None,
    }
}

impl<'a> Functions<'a> {
    pub fn parse(wasm: &'a [u8]) -> Result<Self> {
        let (mut signatures, mut type_indexes) = (Vec::new(), Vec::new());
        let (mut import_count, mut defined) = (0, Vec::new());
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::TypeSection(types) => {
                    for signature in types.into_iter_err_on_gc_types() {
                        signatures.push(signature?);
                    }
                }
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        import_count += usize::from(matches!(import?.ty, TypeRef::Func(_)));
                    }
                }
                Payload::FunctionSection(section) => {
                    type_indexes = section.into_iter().collect::<Result<_, _>>()?;
                }
                Payload::CodeSectionEntry(body) => {
                    let type_index = type_indexes[defined.len()];
                    defined.push(Function {
                        type_index,
                        signature: signatures[type_index as usize].clone(),
                        body,
                    });
                }
                _ => {}
            }
        }
        Ok(Self {
            wasm,
            import_count,
            defined,
        })
    }

    /// Re-encodes the whole module through `pass`.
    pub fn reencode(&self, mut pass: impl Reencode<Error = Infallible>) -> Result<Vec<u8>> {
        let mut module = wasm_encoder::Module::new();
        pass.parse_core_module(&mut module, Parser::new(0), self.wasm)?;
        Ok(module.finish())
    }

    /// Applies `edit` to each function in index order, except those that catch exceptions, and returns the re-encoded module.
    pub fn edit(
        &self,
        mut edit: impl FnMut(&Function<'a>, &mut Code<'a>) -> Result<()>,
    ) -> Result<Vec<u8>> {
        let mut section = CodeSection::new();
        for function in &self.defined {
            let mut code = function.decode()?;
            if !code.catches_exceptions() {
                edit(function, &mut code)?;
            }
            section.function(&code.encode()?);
        }
        self.reencode(ReplaceCodeSection(section))
    }
}

struct ReplaceCodeSection(CodeSection);

impl Reencode for ReplaceCodeSection {
    type Error = Infallible;

    fn parse_code_section(
        &mut self,
        section: &mut CodeSection,
        _: CodeSectionReader<'_>,
    ) -> Result<(), Error> {
        std::mem::swap(section, &mut self.0);
        Ok(())
    }
}

struct StripAlignment;

impl Reencode for StripAlignment {
    type Error = Infallible;

    fn mem_arg(&mut self, arg: wasmparser::MemArg) -> Result<wasm_encoder::MemArg, Error> {
        Ok(wasm_encoder::MemArg {
            offset: arg.offset,
            align: 0,
            memory_index: arg.memory,
        })
    }
}
