//! Finds out whether a file can run, without compiling its code.
use crate::imports;
use sampan_sandbox::workload::{Purpose, bounded, config};
use sampan_wasm_host::{Entry, Host, Kind, START, WorkloadError, as_release, linking::link_error};
use wasmparser::{
    BinaryReaderError, Parser, Payload, Validator,
    component_types::ComponentEntityType,
    types::{EntityType, TypesRef},
};
use wasmtime::{Engine, component::Component};

/// Bytes of the header of a module or a component.
const HEADER_BYTES: usize = 8;

/// A file that can run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    pub kind: Kind,
    /// Names the imports that nodes lack, if there are any.
    pub warning: Option<String>,
}

impl Checked {
    fn new(kind: Kind, missing: &[impl std::borrow::Borrow<str>]) -> Self {
        let warning = || {
            let mut advice = missing.iter().map(|import| imports::advice(import.borrow()));
            format!(
                "nodes lack some of its imports, and it traps if it calls one: {}{}",
                bounded(missing.join(", ")),
                advice.find(|text| !text.is_empty()).unwrap_or_default()
            )
        };
        Checked {
            kind,
            warning: (!missing.is_empty()).then(warning),
        }
    }
}

/// Validates a component or a core module, and compares its imports and exports with what workloads have.
///
/// # Errors
/// If it cannot run. The error names the feature or the import.
pub fn check(bytes: &[u8]) -> Result<Checked, WorkloadError> {
    if !bytes.starts_with(b"\0asm") {
        return Err(WorkloadError::NotWasm);
    }
    let bytes = &*as_release(bytes);
    let engine = Engine::new(config(Purpose::Workload).parallel_compilation(false));
    let engine = engine.map_err(|error| WorkloadError::Engine(format!("{error:#}")))?;
    let invalid = |error: BinaryReaderError| WorkloadError::Invalid(bounded(error.to_string()));
    let types = Validator::new_with_features(engine.get_wasm_features()).validate_all(bytes);
    let types = types.map_err(invalid)?;
    let outline = Outline::of(bytes).map_err(invalid)?;
    if outline.shares_memory {
        return Err(WorkloadError::Invalid(
            "shared memories (threads) are not supported".to_owned(),
        ));
    }
    if Parser::is_core_wasm(bytes) {
        return check_module(&engine, types.as_ref());
    }
    let entry = Entry::of(&outline.exports)?;
    let is_missing = |name: &&str| !imports::is_known(name) && has_functions(types.as_ref(), name);
    let missing: Vec<&str> = outline.imports.iter().copied().filter(is_missing).collect();
    // The first sections are a component with imports and without code. With it the linker compares functions and types.
    let preamble = Component::new(&engine, &bytes[..outline.preamble_bytes]).map_err(link_error)?;
    let linker = imports::of_workload(&engine, &outline.imports).map_err(link_error)?;
    imports::link(linker, &preamble).map_err(link_error)?;
    Ok(Checked::new(entry.kind(), &missing))
}

/// Returns false for an interface of types alone, which needs nothing from the host.
fn has_functions(types: TypesRef<'_>, import: &str) -> bool {
    let is_type = |entity: &ComponentEntityType| matches!(entity, ComponentEntityType::Type { .. });
    match types.component_item_for_import(import).map(|item| item.ty) {
        Some(ComponentEntityType::Instance(id)) => !types[id].exports.values().all(|item| is_type(&item.ty)),
        Some(entity) => !is_type(&entity),
        None => true,
    }
}

fn check_module(engine: &Engine, types: TypesRef<'_>) -> Result<Checked, WorkloadError> {
    let mut exports = types.core_exports().into_iter().flatten();
    if !exports.any(|(name, entity)| name == START && matches!(entity, EntityType::Func(_))) {
        return Err(WorkloadError::NoStart);
    }
    let linker = imports::of_module(engine).map_err(link_error)?;
    let mut store = Host::empty_store(engine)?;
    let imports = types.core_imports().into_iter().flatten();
    let mut missing = Vec::new();
    for (module, name, ty) in imports.filter(|(module, name, _)| linker.get(&mut store, module, name).is_err()) {
        let name = format!("{module}::{name}");
        if !matches!(ty, EntityType::Func(_)) {
            return Err(WorkloadError::Link(bounded(name)));
        }
        missing.push(name);
    }
    Ok(Checked::new(Kind::Command, &missing))
}

/// Facts about a file that its types do not have.
#[derive(Default)]
struct Outline<'a> {
    /// Of the outermost component.
    imports: Vec<&'a str>,
    exports: Vec<&'a str>,
    /// The end of the last import that precedes all code.
    preamble_bytes: usize,
    shares_memory: bool,
}

impl<'a> Outline<'a> {
    fn of(bytes: &'a [u8]) -> Result<Self, BinaryReaderError> {
        let mut outline = Outline {
            preamble_bytes: HEADER_BYTES,
            ..Outline::default()
        };

        let mut depth = 0;
        let mut in_preamble = true;
        for payload in Parser::new(0).parse_all(bytes) {
            match payload? {
                Payload::Version { .. } => {
                    depth += 1;
                    in_preamble &= depth == 1;
                }
                Payload::End(_) => depth -= 1,
                Payload::MemorySection(memories) => {
                    outline.shares_memory |= memories.into_iter().flatten().any(|memory| memory.shared);
                }
                Payload::ComponentImportSection(imports) if depth == 1 => {
                    if in_preamble {
                        outline.preamble_bytes = usize::try_from(imports.range().end).unwrap_or(usize::MAX);
                    }
                    outline
                        .imports
                        .extend(imports.into_iter().flatten().map(|import| import.name.name));
                }
                Payload::ComponentExportSection(exports) if depth == 1 => {
                    outline
                        .exports
                        .extend(exports.into_iter().flatten().map(|export| export.name.name));
                }
                _ => {}
            }
        }

        Ok(outline)
    }
}
