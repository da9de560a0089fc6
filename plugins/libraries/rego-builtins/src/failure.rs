//! Tells a failure from an undefined result, so that the functions can use `?` for the latter, and bounds their results.
use std::cell::RefCell;

/// The limits of what one call builds. The caller cannot interrupt a call.
pub const MAX_BYTES: usize = 16 << 20;
pub const MAX_ITEMS: usize = 1 << 16;
pub const MAX_DEPTH: usize = 128;

thread_local! {
    static FAILURE: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Makes the current call fail, whatever it returns.
pub fn fail<T>(why: String) -> Option<T> {
    FAILURE.set(Some(why));
    None
}

/// Makes the current call fail if `amount` is above one of the limits.
pub fn within(amount: usize, limit: usize) -> Option<()> {
    if amount > limit {
        return fail("the result is too large, or nested too deeply".to_owned());
    }
    Some(())
}

pub fn take() -> Option<String> {
    FAILURE.take()
}
