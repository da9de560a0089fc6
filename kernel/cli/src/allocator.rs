//! The allocator of the binary: mimalloc, but the system's in the template of Wasm pods and in all that it forks.
//!
//! A durable write makes dozens of small allocations on several threads, which take half as long with mimalloc. But it
//! keeps pages for each size and thread, which thousands of idle pods would each pay for.
#![allow(unsafe_code)] // `GlobalAlloc` is an unsafe trait, and only getenv(3) reads a variable without allocating.
use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout, System},
    sync::OnceLock,
};

/// Chooses at the first allocation, which may precede `main`.
pub struct Allocator;

#[inline]
fn is_template() -> bool {
    static IS_TEMPLATE: OnceLock<bool> = OnceLock::new();
    // SAFETY: the name is a C string, and no other thread exists before the first allocation.
    *IS_TEMPLATE.get_or_init(|| !unsafe { libc::getenv(sampan_shim::template::VARIABLE.as_ptr()) }.is_null())
}

macro_rules! chosen {
    ($method:ident($($argument:expr),*)) => {
        if is_template() {
            System.$method($($argument),*)
        } else {
            MiMalloc.$method($($argument),*)
        }
    };
}

// SAFETY: the choice never changes, so all calls of a process reach one allocator, with their callers' guarantees.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // `MiMalloc` always asks for an aligned block, which is slower and often of the next size. Any block is aligned to a word.
        if layout.align() <= size_of::<usize>() && !is_template() {
            // SAFETY: `mi_malloc` takes any size, and `MiMalloc` frees and resizes its blocks.
            return unsafe { libmimalloc_sys::mi_malloc(layout.size()) }.cast();
        }
        // SAFETY: the caller keeps the contract of this method.
        unsafe { chosen!(alloc(layout)) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller keeps the contract of this method.
        unsafe { chosen!(alloc_zeroed(layout)) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller keeps the contract of this method.
        unsafe { chosen!(dealloc(block, layout)) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller keeps the contract of this method.
        unsafe { chosen!(realloc(block, layout, size)) }
    }
}
