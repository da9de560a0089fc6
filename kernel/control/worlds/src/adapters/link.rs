//! Links the adapter and a policy, which import each other, into one module with two memories.
//!
//! In each index space the adapter's items come first, then the policy's, then the generated ones.
use crate::adapters::{
    AdaptError, generated,
    module::{Module, refused},
    relocation::Relocation,
};
use wasm_encoder::{
    CodeSection, ConstExpr, DataCountSection, DataSection, ElementSection, ExportSection, Function, FunctionSection,
    GlobalSection, GlobalType, ImportSection, MemorySection, StartSection, TableSection, TypeSection, ValType,
    reencode::Reencode,
};
use wasmparser::Import;

const WASI: &str = "wasi_snapshot_preview1";

/// The modules that policies import from.
const HOST_MODULES: [&str; 5] = [WASI, "wapc", "env", "host", "kubewarden:javy/host"];

/// Limit of the linked code, which is that of a component. Bytes.
const MAX_CODE: usize = 64 << 20;

fn is_from_server(import: &&Import<'_>) -> bool {
    import.module.starts_with("sampan:")
}

/// Gives each function its index in the linked module.
struct Resolver<'a> {
    adapter: &'a Module<'a>,
    policy: &'a Module<'a>,
    /// The number of imports that remain.
    imported: usize,
    /// With the index of each one's type.
    generated: Vec<(u32, Function)>,
}

impl Resolver<'_> {
    fn of_adapter(&self, function: usize) -> u32 {
        (self.imported + function - self.adapter.imports.len()) as u32
    }

    fn of_policy(&self, function: usize) -> u32 {
        (self.imported + self.adapter.bodies.len() + function - self.policy.imports.len()) as u32
    }

    fn generate(&mut self, type_index: u32, function: Function) -> u32 {
        self.generated.push((type_index, function));
        self.of_policy(self.policy.functions.len() + self.generated.len() - 1)
    }

    fn relocate_adapter(&mut self, metadata: &str) -> Result<Relocation, AdaptError> {
        let adapter = self.adapter;
        let policy = self.policy;
        let mut functions = Vec::new();
        for (index, import) in adapter.imports.iter().enumerate() {
            let type_index = adapter.functions[index];
            let wanted = adapter.type_of(index);
            functions.push(match (import.module, policy.function(import.name)) {
                ("policy", Some(export)) if policy.type_of(export) == wanted => self.of_policy(export),
                ("policy", Some(_)) => return Err(AdaptError::Export(import.name.to_owned())),
                ("policy", None) => self.generate(type_index, generated::missing_export(wanted)),
                ("linker", _) => {
                    let function = generated::intrinsic(index, adapter, policy, metadata);
                    self.generate(type_index, function.ok_or_else(|| refused(import))?)
                }
                _ => adapter.imports[..index].iter().filter(is_from_server).count() as u32,
            });
        }
        functions.extend((functions.len()..adapter.functions.len()).map(|index| self.of_adapter(index)));
        Ok(Relocation {
            functions,
            ..Relocation::default()
        })
    }

    fn relocate_policy(&mut self) -> Result<Relocation, AdaptError> {
        let adapter = self.adapter;
        let policy = self.policy;
        let types = adapter.types.len() as u32;

        let mut functions = Vec::new();
        for (index, import) in policy.imports.iter().enumerate() {
            let wanted = policy.type_of(index);
            let export = adapter
                .function(import.name)
                .filter(|_| HOST_MODULES.contains(&import.module));
            functions.push(match export {
                Some(export) if adapter.type_of(export) == wanted => self.of_adapter(export),
                None if import.module == WASI && wanted.results() == [wasmparser::ValType::I32] => {
                    self.generate(types + policy.functions[index], generated::bad_descriptor())
                }
                _ => return Err(refused(import)),
            });
        }
        functions.extend((functions.len()..policy.functions.len()).map(|index| self.of_policy(index)));

        let export = |name| adapter.function(name).map(|index| self.of_adapter(index));
        Ok(Relocation {
            functions,
            types,
            tables: adapter.tables.len() as u32,
            memory: generated::POLICY_MEMORY,
            globals: adapter.globals.len() as u32,
            elements: adapter.elements.len() as u32,
            data: adapter.data.len() as u32,
            memory_functions: export("memory_size").zip(export("memory_grow")),
            exiting: policy
                .function("_start")
                .map(|_| generated::exiting_global(adapter, policy)),
        })
    }
}

#[derive(Default)]
struct Sections {
    types: TypeSection,
    imports: ImportSection,
    functions: FunctionSection,
    tables: TableSection,
    memories: MemorySection,
    globals: GlobalSection,
    exports: ExportSection,
    elements: ElementSection,
    code: CodeSection,
    data: DataSection,
}

impl Sections {
    fn append(&mut self, module: &Module<'_>, relocation: &mut Relocation) -> Result<(), AdaptError> {
        for function_type in &module.types {
            self.types.ty().func_type(&relocation.func_type(function_type.clone())?);
        }
        for (index, body) in (module.imports.len()..).zip(&module.bodies) {
            let room = MAX_CODE.saturating_sub(self.code.byte_len());
            self.functions.function(relocation.types + module.functions[index]);
            self.code
                .function(&relocation.body(body, module.type_of(index).results(), room)?);
        }
        for table in &module.tables {
            relocation.parse_table(&mut self.tables, table.clone())?;
        }
        for memory in &module.memories {
            self.memories.memory(relocation.memory_type(*memory)?);
        }
        for element in &module.elements {
            relocation.parse_element(&mut self.elements, element.clone())?;
        }
        for segment in &module.data {
            relocation.parse_data(&mut self.data, segment.clone())?;
        }
        self.append_globals(module, relocation)
    }

    fn append_globals(&mut self, module: &Module<'_>, relocation: &mut Relocation) -> Result<(), AdaptError> {
        let mut globals = module.globals.iter().cloned();
        Ok(globals.try_for_each(|global| relocation.parse_global(&mut self.globals, global))?)
    }

    fn encode(&self, start: Option<u32>) -> wasm_encoder::Module {
        let mut module = wasm_encoder::Module::new();
        module.section(&self.types).section(&self.imports);
        module.section(&self.functions).section(&self.tables);
        module.section(&self.memories).section(&self.globals);
        module.section(&self.exports);
        if let Some(function_index) = start {
            module.section(&StartSection { function_index });
        }
        module.section(&self.elements);
        module.section(&DataCountSection { count: self.data.len() });
        module.section(&self.code).section(&self.data);
        module
    }
}

/// Returns a module with the adapter's world.
pub(crate) fn link(adapter: &Module<'_>, policy: &Module<'_>, metadata: &str) -> Result<Vec<u8>, AdaptError> {
    let imports = adapter.imports.iter().filter(is_from_server);
    let mut resolver = Resolver {
        adapter,
        policy,
        imported: imports.clone().count(),
        generated: Vec::new(),
    };
    let mut of_adapter = resolver.relocate_adapter(metadata)?;
    let mut of_policy = resolver.relocate_policy()?;

    let mut sections = Sections::default();
    for import in imports {
        of_adapter.parse_import(&mut sections.imports, *import)?;
    }
    for export in &adapter.exports {
        of_adapter.parse_export(&mut sections.exports, *export)?;
    }
    sections.append(adapter, &mut of_adapter)?;
    sections.append(policy, &mut of_policy)?;

    // What the generated functions use.
    sections.append_globals(policy, &mut of_policy)?;
    let exiting = GlobalType {
        val_type: ValType::I32,
        mutable: true,
        shared: false,
    };
    sections.globals.global(exiting, &ConstExpr::i32_const(0));
    sections.data.passive(metadata.bytes());
    for (type_index, function) in &resolver.generated {
        sections.functions.function(*type_index);
        sections.code.function(function);
    }

    let mut module = sections.encode(policy.start.map(|index| of_policy.functions[index as usize]));
    for section in &adapter.custom_sections {
        if section.name().starts_with("component-type") {
            module.section(&of_adapter.custom_section(section.clone())?);
        }
    }
    Ok(module.finish())
}
