//! Joins the admission of `sampan-kinds` with that of custom kinds, and with the rules that need more than the state.
use super::hooks;
use sampan_admission::restart_on_change;
use sampan_api::{ApiError, Key, Object, time::Timestamp};
use sampan_custom::objects as custom;
use sampan_kinds::{Document, Request, admission};
use sampan_replica::clock;
use sampan_state::Snapshot;

/// Returns the circumstances of a write that happens now.
pub fn request<'a>(key: &'a Key, stored: Option<&'a Document>, state: &'a Snapshot) -> Request<'a> {
    let now = Timestamp::from_millis(clock::now_millis());
    Request {
        key,
        stored,
        state,
        now,
    }
}

/// Completes and validates an object before it is written, with the stored one and the state around it.
///
/// # Errors
/// As [`admission::check`].
pub fn check(key: &Key, stored: Option<&Document>, next: &mut Document, state: &Snapshot) -> Result<(), ApiError> {
    let old = stored.map(Document::to_object);
    if state.custom_kind(&key.resource).is_some() || next.is_custom() && stored.is_none() {
        return next.edit_object(|next| custom::check(key, old.as_ref(), next, state));
    }

    admission::check(&request(key, stored, state), next, |next| {
        check_in_server(key, old.as_ref(), next, state)
    })
}

/// Applies the rules that span kinds, and then the hook of the kind.
fn check_in_server(key: &Key, stored: Option<&Object>, next: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    restart_on_change::admit(key, next, state)?;
    sampan_admission::check(key, stored, next)?;
    (hooks::of(&key.resource).check)(key, stored, next, state)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_namespaces_that_the_servers_create_cannot_be_deleted() {
        let created = [sampan_api::DEFAULT_NAMESPACE, sampan_kinds::namespace::SYSTEM_NAMESPACE].into_iter();
        assert!(
            created
                .chain(sampan_kinds::namespace::OF_KUBERNETES)
                .eq(sampan_kinds::namespace::PROTECTED)
        );
    }
}
