//! The policy's memory. An access beyond its end traps.
//!
//! A memory cannot shrink, so the policy sees a size that is kept here: a [`MemoryImage`] resets it, and the next request uses the same pages.
use std::cell::Cell;

const PAGE: u32 = 1 << 16;

/// The result of `memory.grow` at the limit.
const REFUSED: u32 = u32::MAX;

#[link(wasm_import_module = "linker")]
unsafe extern "C" {
    fn copy_from_policy(to: *mut u8, from: u32, length: u32);
    fn copy_to_policy(to: u32, from: *const u8, length: u32);
    fn copy_metadata(to: *mut u8, from: u32, length: u32);
    safe fn metadata_length() -> u32;
    safe fn fill(address: u32, byte: u32, length: u32);
    safe fn grow(pages: u32) -> u32;
    safe fn size() -> u32;
    /// Below this address is only the stack.
    safe fn data_start() -> u32;
    safe fn save_globals();
    safe fn restore_globals();
}

thread_local! {
    /// Pages at the end of the memory that the policy does not know of.
    static SPARE: Cell<u32> = const { Cell::new(0) };
}

pub fn metadata() -> Vec<u8> {
    let mut bytes = vec![0; metadata_length() as usize];
    // SAFETY: the buffer has this length.
    unsafe { copy_metadata(bytes.as_mut_ptr(), 0, metadata_length()) };
    bytes
}

pub fn read(address: u32, length: u32) -> Vec<u8> {
    let mut bytes = vec![0; length as usize];
    // SAFETY: the buffer has this length.
    unsafe { copy_from_policy(bytes.as_mut_ptr(), address, length) };
    bytes
}

pub fn read_array<const N: usize>(address: u32) -> [u8; N] {
    let mut bytes = [0; N];
    // SAFETY: the buffer has this length.
    unsafe { copy_from_policy(bytes.as_mut_ptr(), address, N as u32) };
    bytes
}

pub fn read_text(address: u32, length: u32) -> String {
    String::from_utf8_lossy(&read(address, length)).into_owned()
}

pub fn read_c_string(address: u32) -> String {
    let mut end = address;
    loop {
        // An aligned chunk does not cross the end of the memory.
        let chunk = read(end, 256 - end % 256);
        match chunk.iter().position(|byte| *byte == 0) {
            Some(rest) => return read_text(address, end - address + rest as u32),
            None => end += chunk.len() as u32,
        }
    }
}

pub fn write(address: u32, bytes: &[u8]) {
    // SAFETY: it only reads the slice.
    unsafe { copy_to_policy(address, bytes.as_ptr(), bytes.len() as u32) };
}

/// Replaces the policy's instruction `memory.size`.
#[unsafe(no_mangle)]
extern "C" fn memory_size() -> u32 {
    size() - SPARE.get()
}

/// Replaces the policy's instruction `memory.grow`.
#[unsafe(no_mangle)]
extern "C" fn memory_grow(pages: u32) -> u32 {
    let before = memory_size();
    let reused = pages.min(SPARE.get());
    if pages > reused && grow(pages - reused) == REFUSED {
        return REFUSED;
    }
    fill(before * PAGE, 0, reused * PAGE);
    SPARE.set(SPARE.get() - reused);
    before
}

/// The policy's memory and globals between two calls. There is at most one.
pub struct MemoryImage {
    pages: u32,
    bytes: Vec<u8>,
}

impl MemoryImage {
    pub fn take() -> Self {
        save_globals();
        let pages = memory_size();
        let bytes = read(data_start(), pages * PAGE - data_start());
        MemoryImage { pages, bytes }
    }

    pub fn restore(&self) {
        restore_globals();
        write(data_start(), &self.bytes);
        SPARE.set(size() - self.pages);
    }
}
