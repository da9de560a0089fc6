//! Puts a component's initial state into the machine code of its skeleton.
//!
//! Wasmtime's machine code is an ELF file. One section has the data of all modules, and another describes the modules. Both get a
//! new content at the end of the file. No instruction changes.
use super::{Image, PAGE, Skeleton, State};
use std::ops::Range;
use wasmtime_environ::{
    DefinedGlobalIndex, MemoryIndex, MemoryInitialization, Module, StaticModuleIndex,
    component::ComponentArtifacts,
    obj::{ELF_WASM_DATA, ELF_WASMTIME_INFO},
    object::{
        Endianness,
        elf::{FileHeader64, SectionHeader64},
        pod,
        read::elf::{FileHeader, SectionHeader},
    },
};

impl Skeleton<'_> {
    /// Turns the machine code of `self.wasm` into that of the whole component. Returns None if Wasmtime has made no image for a
    /// placeholder.
    pub fn fill(&self, mut code: Vec<u8>) -> Option<Vec<u8>> {
        let data = Section::find(&code, ELF_WASM_DATA)?;
        let info = Section::find(&code, ELF_WASMTIME_INFO)?;
        let mut artifacts: ComponentArtifacts = postcard::from_bytes(code.get(info.content.clone())?).ok()?;

        let data_start = pad(&mut code);
        code.extend_from_within(data.content.clone());
        for (index, state) in (0..).zip(&self.states) {
            let compiled = artifacts.static_modules.get_mut(StaticModuleIndex::from_u32(index))?;
            state.set_globals(&mut compiled.module)?;
            if let Some(image) = &state.image {
                let start = image.append_to(&mut code);
                image.replace_placeholder(&mut compiled.module, start - data_start)?;
            }
        }
        data.move_to_end(&mut code, data_start)?;

        let info_start = code.len();
        code.extend(postcard::to_allocvec(&artifacts).ok()?);
        info.move_to_end(&mut code, info_start)?;
        Some(code)
    }
}

impl State<'_> {
    fn set_globals(&self, module: &mut Module) -> Option<()> {
        let initializers = &mut module.global_initializers;
        for (index, value) in &self.globals {
            let index = DefinedGlobalIndex::from_u32(*index);
            let place = initializers.binary_search_by_key(&index, |(index, _)| *index).ok()?;
            initializers[place].1 = *value;
        }
        Some(())
    }
}

impl Image<'_> {
    /// Returns where the image starts.
    fn append_to(&self, code: &mut Vec<u8>) -> usize {
        let start = pad(code);
        code.resize(start + self.length, 0);
        for (address, bytes) in &self.segments {
            code[start + address..][..bytes.len()].copy_from_slice(bytes);
        }
        start
    }

    /// `offset` is that of the image in the section of data.
    fn replace_placeholder(&self, module: &mut Module, offset: usize) -> Option<()> {
        let memory = MemoryIndex::from_u32(0);
        let MemoryInitialization::Static { map } = &module.memory_initialization else {
            return None;
        };
        let Some((0, data)) = *map.get(memory)? else {
            return None;
        };

        let end = u32::try_from(offset + self.length).ok()?;
        *module.runtime_data.get_mut(data)? = u32::try_from(offset).ok()?..end;
        module.memories.get_mut(memory)?.limits.min = self.pages as u64;
        Some(())
    }
}

/// Fills the last page with zeros, and returns the new length.
fn pad(code: &mut Vec<u8>) -> usize {
    code.resize(code.len().next_multiple_of(PAGE), 0);
    code.len()
}

/// The place of a section in an ELF file.
struct Section {
    endian: Endianness,
    header: usize,
    content: Range<usize>,
}

impl Section {
    fn find(file: &[u8], name: &str) -> Option<Self> {
        let elf = FileHeader64::<Endianness>::parse(file).ok()?;
        let endian = elf.endian().ok()?;
        let sections = elf.sections(endian, file).ok()?;
        let (_, header) = sections.section_by_name(endian, name.as_bytes())?;
        let length = header.data(endian, file).ok()?.len();
        let start = usize::try_from(header.sh_offset(endian)).ok()?;
        Some(Section {
            endian,
            header: file.element_offset(pod::bytes_of(header).first()?)?,
            content: start..start + length,
        })
    }

    /// Makes the bytes from `start` on the section's content.
    fn move_to_end(&self, file: &mut [u8], start: usize) -> Option<()> {
        let length = file.len() - start;
        let (header, _) = pod::from_bytes_mut::<SectionHeader64<Endianness>>(&mut file[self.header..]).ok()?;
        header.sh_offset.set(self.endian, start as u64);
        header.sh_size.set(self.endian, length as u64);
        Some(())
    }
}
