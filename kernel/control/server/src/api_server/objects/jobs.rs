//! Admission of the selectors of Jobs, which the state generates unless `manualSelector` is set.
use crate::features::{self, Feature};
use sampan_api::{ApiError, Object};
use sampan_state::Snapshot;
use serde_json::{Value, json};

/// Removes the selector of an exported Job, and gives an update without a selector the stored one.
///
/// # Errors
/// As [`features::require`], for a new Job with `manualSelector`.
pub fn admit(next: &mut Object, stored: Option<&Object>, state: &Snapshot) -> Result<(), ApiError> {
    let Value::Object(mut spec) = next.field_value("spec") else {
        return Ok(());
    };
    if spec.get("manualSelector") == Some(&Value::Bool(true)) {
        return stored.map_or_else(|| features::require(state, Feature::JobSelectors), |_| Ok(()));
    }
    let given = spec.remove("selector").unwrap_or_default();
    let is_given = !given.is_null() && given != json!({});
    let kept = stored.map(|stored| stored.field_value("spec")["selector"].clone());
    let kept = kept.unwrap_or_default();
    // An update with another selector is refused later, since the field is immutable.
    if given != kept && !(is_given && stored.is_some()) {
        if !kept.is_null() {
            spec.insert("selector".to_owned(), kept);
        }
        next.set_field("spec", &spec);
    }
    Ok(())
}
