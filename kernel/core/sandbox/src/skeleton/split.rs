//! Takes the initial state out of a component. Whatever has another form than expected stays in the skeleton.
use super::{Image, PAGE, Skeleton, State};
use wasm_encoder::{ComponentSectionId, ConstExpr, DataSection, Encode, MemorySection, Section, SectionId};
use wasmparser::{
    BinaryReader, DataKind, DataSectionReader, GlobalSectionReader, ImportSectionReader, MemorySectionReader,
    MemoryType, Operator, Parser, Payload, TypeRef,
};
use wasmtime_environ::GlobalConstValue;

const HEADER_BYTES: usize = 8;

/// Bytes of data from which a memory may be a snapshot. A program with less changes its functions with each edit.
const MIN_DATA_BYTES: usize = 1 << 20;

/// The images may have twice the bytes of the component, and these. Wasmtime limits its own images likewise.
const SPARSE_BYTES: usize = 16 << 20;

/// Limit of components within components.
const MAX_DEPTH: usize = 8;

const MODULE: u8 = ComponentSectionId::CoreModule as u8;
const COMPONENT: u8 = ComponentSectionId::Component as u8;
const IMPORT: u8 = SectionId::Import as u8;
const MEMORY: u8 = SectionId::Memory as u8;
const GLOBAL: u8 = SectionId::Global as u8;
const DATA: u8 = SectionId::Data as u8;
const DATA_COUNT: u8 = SectionId::DataCount as u8;

impl<'a> Skeleton<'a> {
    /// Returns None if the component has no snapshot, or is malformed.
    pub fn of(component: &'a [u8]) -> Option<Self> {
        if component.len() < MIN_DATA_BYTES || !Parser::is_component(component) {
            return None;
        }
        let mut splitter = Splitter {
            imported_pages: largest_imported_memory(component)?,
            states: Vec::new(),
        };
        let wasm = splitter.component(component, MAX_DEPTH)?;
        let states = splitter.states;

        let images = states.iter().filter_map(|state| state.image.as_ref());
        let bytes: usize = images.map(|image| image.length).sum();
        (1..=2 * component.len() + SPARSE_BYTES)
            .contains(&bytes)
            .then_some(Skeleton { wasm, states })
    }
}

struct Splitter<'a> {
    /// A memory with fewer pages might not satisfy an import.
    imported_pages: u64,
    states: Vec<State<'a>>,
}

impl<'a> Splitter<'a> {
    fn component(&mut self, component: &'a [u8], depth: usize) -> Option<Vec<u8>> {
        let mut skeleton = component.get(..HEADER_BYTES)?.to_vec();
        for section in sections(component) {
            match section? {
                (MODULE, module) => append(&mut skeleton, MODULE, &self.module(module)?),
                (COMPONENT, inner) => append(&mut skeleton, COMPONENT, &self.component(inner, depth.checked_sub(1)?)?),
                (id, content) => append(&mut skeleton, id, content),
            }
        }
        Some(skeleton)
    }

    fn module(&mut self, module: &'a [u8]) -> Option<Vec<u8>> {
        let mut state = State {
            image: image_of(module),
            ..State::default()
        };

        let mut skeleton = module.get(..HEADER_BYTES)?.to_vec();
        for section in sections(module) {
            match (section?, &state.image) {
                ((GLOBAL, globals), _) => append(&mut skeleton, GLOBAL, &zero_globals(globals, &mut state.globals)?),
                ((MEMORY, _), Some(image)) => self.smaller_memory(image).append_to(&mut skeleton),
                ((DATA, _), Some(_)) => placeholder().append_to(&mut skeleton),
                // Without the count, a function that names a segment makes the skeleton invalid, as it must.
                ((DATA_COUNT, _), Some(_)) => {}
                ((id, content), _) => append(&mut skeleton, id, content),
            }
        }
        self.states.push(state);
        Some(skeleton)
    }

    /// Rounds the size down to a power of two. It is not zero, because code omits the bounds checks that the size makes needless.
    fn smaller_memory(&self, image: &Image<'_>) -> MemorySection {
        let rounded = 1 << image.pages.ilog2();
        let needed = self.imported_pages.max(rounded);
        let mut section = MemorySection::new();
        section.memory(plain_memory(needed.min(image.pages as u64)).into());
        section
    }
}

/// Returns the id and the content of each section of a module or a component. None stands for a malformed one.
fn sections(file: &[u8]) -> impl Iterator<Item = Option<(u8, &[u8])>> {
    let mut reader = BinaryReader::new(file.get(HEADER_BYTES..).unwrap_or_default(), 0);
    std::iter::from_fn(move || {
        let id = reader.read_u8().ok()?;
        let content = reader.read_var_u32().and_then(|size| reader.read_bytes(size as usize));
        Some(content.ok().map(|content| (id, content)))
    })
}

fn section(module: &[u8], wanted: u8) -> Option<BinaryReader<'_>> {
    let (_, content) = sections(module).map_while(|one| one).find(|(id, _)| *id == wanted)?;
    Some(BinaryReader::new(content, 0))
}

fn append(file: &mut Vec<u8>, id: u8, content: &[u8]) {
    file.push(id);
    content.encode(file);
}

fn largest_imported_memory(component: &[u8]) -> Option<u64> {
    let mut pages = 0;
    for payload in Parser::new(0).parse_all(component) {
        if let Payload::ImportSection(imports) = payload.ok()? {
            pages = imported_memories(imports).fold(pages, |pages, memory| pages.max(memory.initial));
        }
    }
    Some(pages)
}

fn imported_memories(imports: ImportSectionReader<'_>) -> impl Iterator<Item = MemoryType> {
    let imports = imports.into_imports().map_while(Result::ok);
    imports.filter_map(|import| match import.ty {
        TypeRef::Memory(memory) => Some(memory),
        _ => None,
    })
}

/// A memory without a maximum: code is compiled differently for one that has reached its maximum.
fn plain_memory(initial: u64) -> MemoryType {
    MemoryType {
        initial,
        maximum: None,
        memory64: false,
        shared: false,
        page_size_log2: None,
    }
}

/// Returns the pages of a module's memory, if it has only one, which is plain and its own.
fn own_pages(module: &[u8]) -> Option<usize> {
    if let Some(imports) = section(module, IMPORT)
        && imported_memories(ImportSectionReader::new(imports).ok()?).count() > 0
    {
        return None;
    }
    let memories = MemorySectionReader::new(section(module, MEMORY)?).ok()?;
    let is_alone = memories.count() == 1;
    let memory = memories.into_iter().next()?.ok()?;
    let pages = u16::try_from(memory.initial).ok()?;
    (is_alone && memory == plain_memory(memory.initial)).then_some(pages.into())
}

/// Returns None unless the module has much data, all of it at constant addresses within its own memory.
fn image_of(module: &[u8]) -> Option<Image<'_>> {
    let pages = own_pages(module)?;
    let mut segments = Vec::new();
    for segment in DataSectionReader::new(section(module, DATA)?).ok()? {
        let segment = segment.ok()?;
        let DataKind::Active {
            memory_index: 0,
            offset_expr,
        } = segment.kind
        else {
            return None;
        };
        let GlobalConstValue::I32(address) = constant(&offset_expr)? else {
            return None;
        };
        segments.push((address.cast_unsigned() as usize, segment.data));
    }

    let end = segments.iter().map(|(address, bytes)| address + bytes.len()).max()?;
    let bytes: usize = segments.iter().map(|(_, bytes)| bytes.len()).sum();
    (bytes >= MIN_DATA_BYTES && end <= pages * PAGE).then_some(Image {
        pages,
        length: end.next_multiple_of(PAGE),
        segments,
    })
}

/// One byte, for which Wasmtime makes an image. It would leave a zero out.
fn placeholder() -> DataSection {
    let mut section = DataSection::new();
    section.active(0, &ConstExpr::i32_const(0), [1]);
    section
}

/// Returns a section of globals in which the mutable integers are zero, and adds their values to `values`.
fn zero_globals(section: &[u8], values: &mut Vec<(u32, GlobalConstValue)>) -> Option<Vec<u8>> {
    let mut zeroed = Vec::new();
    let mut copied = 0;
    for (index, global) in (0..).zip(GlobalSectionReader::new(BinaryReader::new(section, 0)).ok()?) {
        let global = global.ok()?;
        let Some(value) = constant(&global.init_expr).filter(|_| global.ty.mutable) else {
            continue;
        };
        let zero = match value {
            GlobalConstValue::I32(_) => ConstExpr::i32_const(0),
            _ => ConstExpr::i64_const(0),
        };
        let expression = global.init_expr.get_binary_reader().range();
        zeroed.extend(section.get(copied..usize::try_from(expression.start).ok()?)?);
        zero.encode(&mut zeroed);
        copied = usize::try_from(expression.end).ok()?;
        values.push((index, value));
    }
    zeroed.extend(section.get(copied..)?);
    Some(zeroed)
}

/// Returns the value of an expression that is one integer.
fn constant(expression: &wasmparser::ConstExpr<'_>) -> Option<GlobalConstValue> {
    let mut operators = expression.get_operators_reader();
    let value = match operators.read().ok()? {
        Operator::I32Const { value } => GlobalConstValue::I32(value),
        Operator::I64Const { value } => GlobalConstValue::I64(value),
        _ => return None,
    };
    matches!(operators.read().ok()?, Operator::End).then_some(value)
}
