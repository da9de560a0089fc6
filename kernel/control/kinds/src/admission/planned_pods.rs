//! Completes the pods of plans. Thousands of them have the spec of a few templates, so the last specs are remembered with their
//! defaults: an equal one is neither parsed nor checked again.
use crate::{Document, Request, pod, schema, validate};
use sampan_api::ApiError;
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
}

impl KnownSpec {
    fn is_long(&self) -> bool {
        self.given.get().len().max(self.stored.get().len()) > MAX_SPEC_BYTES
    }
}

thread_local! {
    static KNOWN: RefCell<VecDeque<KnownSpec>> = const { RefCell::new(VecDeque::new()) };
}

/// Validates and completes a new pod of a plan.
///
/// # Errors
/// As [`validate::planned`], and the refusals of the pods' strategy.
pub fn admit_planned_pod(request: &Request<'_>, pod: &mut Document) -> Result<(), ApiError> {
    complete(pod)?;
    (pod::POD.check_change)(request, pod)?;
    (pod::POD.admit)(request, pod)
}

fn complete(pod: &mut Document) -> Result<(), ApiError> {
    pod.remove("status");
    // Any other field is unknown, and removed where the defaults are added.
    if pod.has_only("spec")
        && let Some(stored) = cached_spec(pod.raw("spec"))
    {
        pod.set_raw("spec", stored);
        return validate::planned_metadata(pod);
    }
    validate::planned(pod)?;
    let given = pod.raw("spec").map(ToOwned::to_owned);
    schema::set_defaults(pod);
    if let (Some(given), Some(stored)) = (given, pod.raw("spec")) {
        remember(KnownSpec {
            given,
            stored: stored.to_owned(),
        });
    }
    Ok(())
}

/// Returns a known spec as it is stored.
fn cached_spec(spec: Option<&RawValue>) -> Option<Box<RawValue>> {
    let text = spec?.get();
    KNOWN.with_borrow(|known| {
        let found = known.iter().find(|known| known.given.get() == text);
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
