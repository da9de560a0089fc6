//! Ends the work on a request before the server's limits of time and memory do. At those the plugin would fail, lose its compiled
//! templates, and might be rolled back.
//!
//! A plugin has no clock, so work is estimated from the interpreter's steps and from allocations. The latter also measure
//! compiling, parsing, and built-in functions on large values.
use regorus::{
    Engine,
    utils::limits::{ExecutionTimerConfig, TimeSource, set_time_source},
};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    num::NonZeroU32,
    time::Duration,
};

/// Units of work for one request. A unit is about a nanosecond, of the 200 ms that a call has.
const LIMIT: u64 = 100_000_000;
const STEP: u64 = 100;
const ALLOCATION: u64 = 100;

thread_local! {
    static SPENT: Cell<u64> = const { Cell::new(0) };
}

pub fn reset() {
    SPENT.set(0);
}

pub fn charge(units: u64) {
    SPENT.set(SPENT.get().saturating_add(units));
}

pub fn is_spent() -> bool {
    SPENT.get() > LIMIT
}

pub fn check() -> Result<(), String> {
    if is_spent() {
        return Err("the request's budget of work is spent: try again, or narrow the constraints".to_owned());
    }
    Ok(())
}

/// Makes an engine stop at its first step beyond the budget.
pub fn limit(engine: &mut Engine) {
    // This fails only if the source is set already.
    let _ = set_time_source(&Meter);
    engine.set_execution_timer_config(ExecutionTimerConfig {
        limit: Duration::ZERO,
        check_interval: NonZeroU32::MIN,
    });
}

struct Meter;

impl TimeSource for Meter {
    /// The time stands still until the budget is spent.
    fn now(&self) -> Option<Duration> {
        charge(STEP);
        Some(Duration::from_nanos(SPENT.get().saturating_sub(LIMIT)))
    }
}

#[global_allocator]
static ALLOCATOR: Meter = Meter;

// SAFETY: each call goes to `System` unchanged, and `charge` neither allocates nor panics.
unsafe impl GlobalAlloc for Meter {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let bytes = layout.size() as u64;
        // Large blocks miss the processor's caches, and make the memory grow.
        charge(ALLOCATION + if bytes < 64 << 10 { bytes } else { 3 * bytes });
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}
