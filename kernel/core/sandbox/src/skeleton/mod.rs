//! Compiles the code of a component apart from its initial state, so that versions which differ only in state share the work.
//!
//! A component in Python or JavaScript is an interpreter and a snapshot of its memory. An edit changes the data segments, the
//! size of the memory and the values of mutable globals, but no function. The *skeleton* is the component without these three.
//! `split` takes the state out, and `fill` puts it into the skeleton's machine code.
//!
//! That is sound because a running skeleton could reach the same state with `memory.grow`, stores and `global.set`. So its
//! machine code can assume nothing that the state contradicts.
mod fill;
mod split;
#[cfg(test)]
pub(crate) mod tests;

use wasmtime_environ::GlobalConstValue;

/// Bytes of a page of Wasm memory. No supported processor has larger pages, so an image that is aligned to it can be mapped.
const PAGE: usize = 1 << 16;

/// A component in two parts.
pub(crate) struct Skeleton<'a> {
    /// A component with all functions, and with placeholders for the state.
    pub wasm: Vec<u8>,
    /// One for each core module, in the order of the file, which is also Wasmtime's.
    states: Vec<State<'a>>,
}

/// The initial state of a core module, which its skeleton lacks.
#[derive(Default)]
struct State<'a> {
    /// Values of mutable globals, by their index among those that the module defines.
    globals: Vec<(u32, GlobalConstValue)>,
    image: Option<Image<'a>>,
}

/// The initial content of a module's only memory.
struct Image<'a> {
    pages: usize,
    /// Bytes of whole pages, up to the last segment. An image starts at the address 0, because the lowest segment moves with
    /// the depth that the stack had before the snapshot.
    length: usize,
    /// Addresses and bytes. A later segment overwrites an earlier one.
    segments: Vec<(usize, &'a [u8])>,
}
