//! Rewrites the indices and the code of a module for its place in the linked one.
use crate::adapters::AdaptError;
use std::convert::Infallible;
use wasm_encoder::{
    Function, HeapType, Instruction,
    reencode::{Error, Reencode},
};
use wasmparser::{FunctionBody, Operator, ValType};

/// The new index of each function, and of the first item of each other sort.
#[derive(Default)]
pub(crate) struct Relocation {
    pub functions: Vec<u32>,
    pub types: u32,
    pub tables: u32,
    pub memory: u32,
    pub globals: u32,
    pub elements: u32,
    pub data: u32,
    /// The functions that replace `memory.size` and `memory.grow`.
    pub memory_functions: Option<(u32, u32)>,
    /// The global that is set while the module exits. Plugins have no exceptions, and a trap ends their instance, so
    /// `proc_exit` returns, and each caller then returns too.
    pub exiting: Option<u32>,
}

macro_rules! shifted {
    ($($method:ident: $first:ident),*) => {$(
        fn $method(&mut self, index: u32) -> Result<u32, Error> {
            Ok(self.$first + index)
        }
    )*};
}

impl Reencode for Relocation {
    type Error = Infallible;

    shifted!(type_index: types, table_index: tables, memory_index: memory);
    shifted!(global_index: globals, element_index: elements, data_index: data);

    fn function_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.functions[index as usize])
    }
}

impl Relocation {
    /// Rewrites a function. It may grow to `room` bytes.
    pub fn body(&mut self, body: &FunctionBody<'_>, results: &[ValType], room: usize) -> Result<Function, AdaptError> {
        let mut function = self.new_function_with_parsed_locals(body)?;
        let mut depth = 0_u32;
        for operator in body.get_operators_reader()? {
            let operator = operator?;
            match operator {
                Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => depth += 1,
                Operator::End => depth = depth.saturating_sub(1),
                _ => {}
            }

            let is_call = matches!(operator, Operator::Call { .. } | Operator::CallIndirect { .. });
            function.instruction(&match (operator, self.memory_functions) {
                (Operator::MemorySize { .. }, Some((size, _))) => Instruction::Call(size),
                (Operator::MemoryGrow { .. }, Some((_, grow))) => Instruction::Call(grow),
                (operator, _) => self.instruction(operator)?,
            });

            if let Some(exiting) = self.exiting.filter(|_| is_call) {
                results
                    .iter()
                    .for_each(|result| _ = function.instruction(&zero(*result)));
                function.instructions().global_get(exiting).br_if(depth);
                results
                    .iter()
                    .for_each(|_| _ = function.instruction(&Instruction::Drop));
            }

            if function.byte_len() > room {
                return Err(AdaptError::Module("its code is too large".to_owned()));
            }
        }
        Ok(function)
    }
}

fn zero(of: ValType) -> Instruction<'static> {
    match of {
        ValType::I32 => Instruction::I32Const(0),
        ValType::I64 => Instruction::I64Const(0),
        ValType::F32 => Instruction::F32Const(0.0.into()),
        ValType::F64 => Instruction::F64Const(0.0.into()),
        ValType::V128 => Instruction::V128Const(0),
        ValType::Ref(reference) if reference.is_func_ref() => Instruction::RefNull(HeapType::FUNC),
        ValType::Ref(_) => Instruction::RefNull(HeapType::EXTERN),
    }
}
