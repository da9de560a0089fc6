//! Completes the pods of plans. Thousands of them have the spec of a few templates, so the last specs are remembered with their
//! defaults: an equal one is neither parsed nor checked again.
use super::admission::text_of;
use sampan_api::{ApiError, Object, schema, validate};
use serde_json::value::RawValue;
use std::{cell::RefCell, collections::VecDeque};

/// Number of specs that a thread remembers.
const MAX_SPECS: usize = 8;

/// Of longer specs, a thread remembers only the last one.
const MAX_SPEC_BYTES: usize = 16 << 10;

/// A valid spec, as it was given and as it is stored.
struct KnownSpec {
    given: Box<RawValue>,
    stored: Box<RawValue>,
    /// True if it is stored with its defaults.
    has_defaults: bool,
}

impl KnownSpec {
    fn is_long(&self) -> bool {
        self.given.get().len().max(self.stored.get().len()) > MAX_SPEC_BYTES
    }
}

thread_local! {
    static KNOWN: RefCell<VecDeque<KnownSpec>> = const { RefCell::new(VecDeque::new()) };
}

/// Validates a new pod, and adds its defaults if objects have them. `json` is the text that it was parsed from, if that is
/// still there.
///
/// # Errors
/// As [`validate::planned`].
pub fn complete(pod: &mut Object, json: Option<&[u8]>, has_defaults: bool) -> Result<(), ApiError> {
    pod.fields.remove("status");
    // Any other field is unknown, and removed where the defaults are added.
    if pod.fields.len() == 1
        && let Some(stored) = cached_spec(pod.fields.get("spec"), has_defaults)
    {
        pod.fields.set("spec", stored);
        return validate::planned_metadata(pod);
    }
    validate::planned(pod, &text_of(pod, json))?;
    let given = pod.fields.get("spec").map(ToOwned::to_owned);
    if has_defaults {
        schema::complete(pod);
    }
    if let (Some(given), Some(stored)) = (given, pod.fields.get("spec")) {
        remember(KnownSpec {
            given,
            stored: stored.to_owned(),
            has_defaults,
        });
    }
    Ok(())
}

/// Returns a known spec as it is stored.
fn cached_spec(spec: Option<&RawValue>, has_defaults: bool) -> Option<Box<RawValue>> {
    let text = spec?.get();
    KNOWN.with_borrow(|known| {
        let mut known = known.iter().filter(|known| known.has_defaults == has_defaults);
        let found = known.find(|known| known.given.get() == text);
        found.map(|known| known.stored.clone())
    })
}

fn remember(spec: KnownSpec) {
    KNOWN.with_borrow_mut(|known| {
        known.retain(|known| !known.is_long());
        known.truncate(MAX_SPECS - 1);
        known.push_front(spec);
    });
}
