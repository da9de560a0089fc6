//! Machine code of the built-in plugins, which the binary contains so that a first start compiles nothing.
//!
//! It runs from the binary's own mapping: it is neither copied nor written to disk, and the kernel can drop its pages.
#![allow(unsafe_code)] // This module makes constants of the binary executable.
use parking_lot::Mutex;
#[cfg(target_os = "linux")]
use rustix::mm::{MprotectFlags, mprotect};
use std::{collections::BTreeMap, ptr::NonNull};
use wasmtime::{Engine, component::Component};

/// Largest page size in bytes of the supported processors.
const MAX_PAGE_SIZE: usize = 1 << 16;

/// The digest of a component, its Wasm, and its machine code.
type Row = (&'static str, &'static [u8], &'static [u8]);

/// The components that the binary contains.
#[derive(Clone, Copy, Debug, Default)]
pub struct Precompiled(&'static [Row]);

impl Precompiled {
    /// # Safety
    /// Wasmtime compiled each code from the Wasm beside it. Each code is aligned to 64 KiB and never written.
    pub const unsafe fn new(table: &'static [Row]) -> Self {
        Precompiled(table)
    }

    /// Returns the Wasm of a digest, if it is in the table.
    pub fn wasm(&self, digest: &str) -> Option<&'static [u8]> {
        self.0.iter().find(|row| row.0 == digest).map(|row| row.1)
    }

    /// Returns the digest of any Wasm. For a slice from the table it returns the stored digest, without hashing.
    pub fn digest_of(&self, wasm: &[u8]) -> String {
        let known = self.0.iter().find(|row| std::ptr::eq(row.1, wasm));
        known.map_or_else(|| crate::digest_of(wasm), |row| row.0.to_owned())
    }

    /// Returns the component of a digest, if its code is in the table and supports this processor.
    pub(crate) fn component(&self, engine: &Engine, digest: &str) -> Option<Component> {
        let (digest, _, code) = self.0.iter().find(|row| row.0 == digest)?;
        match component(engine, digest, code) {
            Ok(component) => Some(component),
            Err(error) => {
                tracing::info!(
                    digest,
                    error = format!("{error:#}"),
                    "a built-in plugin is compiled for this processor"
                );
                None
            }
        }
    }
}

/// Returns a component that runs in place, or from a copy if another engine of this process has it already: Wasmtime takes
/// each address of code once.
fn component(engine: &Engine, digest: &'static str, code: &'static [u8]) -> wasmtime::Result<Component> {
    /// Components that run in place, which the process keeps.
    static IN_PLACE: Mutex<BTreeMap<&str, Component>> = Mutex::new(BTreeMap::new());
    debug_assert!(code.as_ptr().addr().is_multiple_of(MAX_PAGE_SIZE));
    let mut in_place = IN_PLACE.lock();
    if let Some(component) = in_place.get(digest) {
        if Engine::same(component.engine(), engine) {
            return Ok(component.clone());
        }
        // SAFETY: the caller of `Precompiled::new` guarantees that Wasmtime made the code.
        return unsafe { Component::deserialize(engine, code) };
    }
    // SAFETY: as above, and the code does not change.
    let component = unsafe { Component::deserialize_raw(engine, NonNull::from(code)) }?;
    in_place.insert(digest, component.clone());
    Ok(component)
}

/// Makes code executable in place. Wasmtime does so itself only for memory that it has mapped.
pub(crate) struct InPlace;

#[cfg(target_os = "linux")]
impl wasmtime::CustomCodeMemory for InPlace {
    fn required_alignment(&self) -> usize {
        rustix::param::page_size()
    }

    fn publish_executable(&self, start: *const u8, length: usize) -> wasmtime::Result<()> {
        protect(start, length, MprotectFlags::READ | MprotectFlags::EXEC)
    }

    fn unpublish_executable(&self, start: *const u8, length: usize) -> wasmtime::Result<()> {
        protect(start, length, MprotectFlags::READ)
    }
}

#[cfg(target_os = "linux")]
fn protect(start: *const u8, length: usize, flags: MprotectFlags) -> wasmtime::Result<()> {
    // SAFETY: Wasmtime passes the pages of one piece of code. Nothing writes them, and without EXEC nothing runs them
    // any more.
    unsafe { mprotect(start.cast_mut().cast(), length, flags) }.map_err(wasmtime::Error::new)
}
