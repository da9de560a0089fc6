//! Ends the work on a request before the server's limits of time and memory do. At those the plugin would fail, lose its compiled
//! templates, and might be rolled back.
//!
//! A plugin has no clock, so work is estimated from the interpreter's steps and from allocations. The latter also measure
//! compiling, parsing, and built-in functions on large values.
use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
};

/// The work for one request in milliseconds, of the 3 s that a call has.
pub const DEFAULT_MILLIS: u64 = 1000;
pub const MAX_MILLIS: u64 = 2500;

/// Units of work. A unit is about a nanosecond.
const STEP: u64 = 100;
const ALLOCATION: u64 = 100;

/// Limit of the allocated blocks by their [`weight`], within the 256 MiB of an instance. A list of 32 MiB arrives unchecked.
const MAX_HELD: u64 = 192 << 20;

thread_local! {
    static LIMIT: Cell<u64> = const { Cell::new(0) };
    static SPENT: Cell<u64> = const { Cell::new(0) };
    static HELD: Cell<u64> = const { Cell::new(0) };
    static WAS_FULL: Cell<bool> = const { Cell::new(false) };
}

pub fn reset(millis: u64) {
    LIMIT.set(millis * 1_000_000);
    SPENT.set(0);
    WAS_FULL.set(false);
}

pub fn charge(units: u64) {
    SPENT.set(SPENT.get().saturating_add(units));
}

pub fn is_spent() -> bool {
    SPENT.get() > LIMIT.get()
}

/// Returns whether this request has reached the limit of memory, which also spends the budget.
pub fn was_full() -> bool {
    WAS_FULL.get()
}

pub fn check() -> Result<(), String> {
    if was_full() {
        return Err("the plugin's budget of memory is spent: let the templates read or build less".to_owned());
    }
    if is_spent() {
        let advice = "try again, narrow the constraints, or raise budgetMillis in the plugin's config";
        return Err(format!("the request's budget of work is spent: {advice}"));
    }
    Ok(())
}

/// Counts a step of the evaluation, and fails at the first one beyond the budget.
pub fn step() -> Result<(), String> {
    charge(STEP);
    if is_spent() { check() } else { Ok(()) }
}

/// The allocator of a component that has a budget.
pub struct Meter;

/// Returns the bytes of a block with its header. A large one counts more: it misses the processor's caches, and leaves gaps as it grows.
fn weight(layout: Layout) -> u64 {
    let bytes = layout.size() as u64;
    if bytes < 64 << 10 { bytes + 8 } else { 4 * bytes }
}

// SAFETY: each call goes to `System` unchanged, and the counting neither allocates nor panics.
unsafe impl GlobalAlloc for Meter {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        charge(ALLOCATION + weight(layout));
        HELD.set(HELD.get() + weight(layout));
        if HELD.get() > MAX_HELD && !WAS_FULL.replace(true) {
            charge(LIMIT.get());
        }
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HELD.set(HELD.get().saturating_sub(weight(layout)));
        unsafe { System.dealloc(pointer, layout) }
    }
}
