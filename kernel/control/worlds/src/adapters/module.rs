//! A core module that is valid, so that each index in it is in range. It has one memory, and imports only that and functions.
use crate::adapters::AdaptError;
use wasmparser::{
    ConstExpr, CustomSectionReader, Data, DataKind, Element, Export, ExternalKind, FuncType, FunctionBody, Global,
    Import, MemoryType, Operator, Parser, Payload, Table, TypeRef, Validator, WasmFeatures,
};

#[derive(Default)]
pub(crate) struct Module<'a> {
    pub types: Vec<FuncType>,
    /// The imported functions.
    pub imports: Vec<Import<'a>>,
    /// The index of each function's type, the imported ones first.
    pub functions: Vec<u32>,
    pub bodies: Vec<FunctionBody<'a>>,
    pub tables: Vec<Table<'a>>,
    pub memories: Vec<MemoryType>,
    pub globals: Vec<Global<'a>>,
    pub exports: Vec<Export<'a>>,
    pub start: Option<u32>,
    pub elements: Vec<Element<'a>>,
    pub data: Vec<Data<'a>>,
    pub custom_sections: Vec<CustomSectionReader<'a>>,
}

/// Limit of the custom sections, which nothing else bounds.
const MAX_CUSTOM_SECTIONS: usize = 1000;

const PAGE: u64 = 64 << 10;

/// Returns 0 for what is no plain constant.
fn constant(expression: &ConstExpr<'_>) -> i32 {
    match expression.get_operators_reader().read() {
        Ok(Operator::I32Const { value }) => value,
        _ => 0,
    }
}

fn address(segment: &Data<'_>) -> i32 {
    match &segment.kind {
        DataKind::Active { offset_expr, .. } => constant(offset_expr),
        DataKind::Passive => 0,
    }
}

fn all<T>(items: impl IntoIterator<Item = wasmparser::Result<T>>) -> wasmparser::Result<Vec<T>> {
    items.into_iter().collect()
}

pub(crate) fn refused(import: &Import<'_>) -> AdaptError {
    AdaptError::Import(format!("{:.100}.{:.100}", import.module, import.name))
}

impl<'a> Module<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Self, AdaptError> {
        Validator::new_with_features(WasmFeatures::WASM2 | WasmFeatures::EXTENDED_CONST).validate_all(bytes)?;
        let mut module = Module::default();
        for payload in Parser::new(0).parse_all(bytes) {
            match payload? {
                Payload::TypeSection(section) => module.types = all(section.into_iter_err_on_gc_types())?,
                Payload::ImportSection(section) => section.into_imports().try_for_each(|one| module.import(one?))?,
                Payload::FunctionSection(section) => module.functions.extend(all(section)?),
                Payload::TableSection(section) => module.tables = all(section)?,
                Payload::MemorySection(section) => module.memories.extend(all(section)?),
                Payload::GlobalSection(section) => module.globals = all(section)?,
                Payload::ExportSection(section) => module.exports = all(section)?,
                Payload::StartSection { func, .. } => module.start = Some(func),
                Payload::ElementSection(section) => module.elements = all(section)?,
                Payload::CodeSectionEntry(body) => module.bodies.push(body),
                Payload::DataSection(section) => module.data = all(section)?,
                Payload::CustomSection(_) if module.custom_sections.len() == MAX_CUSTOM_SECTIONS => {
                    return Err(AdaptError::Module("it has too many custom sections".to_owned()));
                }
                Payload::CustomSection(section) => module.custom_sections.push(section),
                _ => {}
            }
        }

        let end = |segment: &Data<'_>| u64::from(address(segment).cast_unsigned()) + segment.data.len() as u64;
        let active = module
            .data
            .iter()
            .filter(|one| matches!(one.kind, DataKind::Active { .. }));
        let pages = active.map(end).max().unwrap_or(0).div_ceil(PAGE);
        let Some(memory) = module.memories.first_mut() else {
            return Err(AdaptError::Module("it has no memory".to_owned()));
        };
        // The minimum that OPA declares leaves out its last data segment.
        memory.initial = memory.initial.max(pages.min(memory.maximum.unwrap_or(pages)));
        Ok(module)
    }

    fn import(&mut self, import: Import<'a>) -> Result<(), AdaptError> {
        match import.ty {
            TypeRef::Func(index) => {
                self.functions.push(index);
                self.imports.push(import);
            }
            TypeRef::Memory(memory) => self.memories.push(memory),
            _ => return Err(refused(&import)),
        }
        Ok(())
    }

    /// Returns the index of a function that the module defines and exports.
    pub fn function(&self, name: &str) -> Option<usize> {
        let export = self.exports.iter().find(|export| export.name == name)?;
        let index = export.index as usize;
        (export.kind == ExternalKind::Func && index >= self.imports.len()).then_some(index)
    }

    pub fn type_of(&self, function: usize) -> &FuncType {
        &self.types[self.functions[function] as usize]
    }

    pub fn custom_section(&self, name: &str) -> Option<&'a [u8]> {
        Some(
            self.custom_sections
                .iter()
                .find(|section| section.name() == name)?
                .data(),
        )
    }

    /// Returns the bytes that the memory starts with at an address, if one segment has them all.
    pub fn bytes_at(&self, start: u32, length: u32) -> Option<&'a [u8]> {
        // OPA's modules have a few segments, and the last ones hold the policy's own data.
        self.data.iter().rev().take(8).find_map(|segment| {
            let offset = start.checked_sub(address(segment).cast_unsigned())?;
            segment.data.get(offset as usize..)?.get(..length as usize)
        })
    }

    /// Returns the address below which there is only the stack, or 0. With `--stack-first`, as for Rust, lld starts the stack
    /// pointer, which is the first global, where the data begins.
    pub fn data_start(&self) -> i32 {
        let stack = self.globals.first().map(|global| constant(&global.init_expr));
        let lowest = self.data.iter().map(address).min();
        lowest.filter(|_| lowest == stack).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wasm_encoder::{DataSection, ImportSection};

    #[test]
    fn the_memory_has_room_for_all_data() {
        for (address, pages) in [(0, 2), (131_000, 2), (131_037, 3)] {
            let (mut imports, mut data, mut module) =
                (ImportSection::new(), DataSection::new(), wasm_encoder::Module::new());
            let memory = wasm_encoder::MemoryType {
                minimum: 2,
                maximum: None,
                memory64: false,
                shared: false,
                page_size_log2: None,
            };
            imports.import("env", "memory", memory);
            data.active(0, &wasm_encoder::ConstExpr::i32_const(address), [1; 72]);
            module.section(&imports).section(&data);
            assert_eq!(
                Module::parse(module.as_slice()).unwrap().memories[0].initial,
                pages,
                "{address}"
            );
        }
    }
}
