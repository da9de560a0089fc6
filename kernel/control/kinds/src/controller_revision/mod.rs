//! ControllerRevisions.
use crate::{Causes, Document, Request, Strategy};
use sampan_api::{ApiError, kinds, views::ControllerRevision};
use sampan_printers::columns::{AGE, NAME, or_none, standard};
use serde_json::Value;

pub(crate) const CONTROLLER_REVISION: Strategy = Strategy {
    kinds: &["ControllerRevision"],
    validate,
    prepare,
    columns: &[
        NAME,
        standard("CONTROLLER", |o, _| or_none(&controller(o).unwrap_or_default())),
        standard("REVISION", |o, _| ControllerRevision::new(o).revision().to_string()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(revision: &Document, causes: &mut Causes) {
    if !revision.get(ControllerRevision::DATA).is_object() {
        causes.add("data", "required: an object with fields");
    }
}

/// The data is itself a patch, so a patch that repeats it loses its directive and its nulls. That is no change.
fn prepare(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let Some(stored) = request.stored else { return Ok(()) };

    let before = stored.get(ControllerRevision::DATA);
    let after = next.get(ControllerRevision::DATA);
    if before != after && as_patched(before) == *after {
        next.set(ControllerRevision::DATA.name, before.clone());
    }
    Ok(())
}

fn as_patched(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let kept = fields
                .iter()
                .filter(|(name, value)| *name != "$patch" && !value.is_null());
            kept.map(|(name, value)| (name.clone(), as_patched(value))).collect()
        }
        Value::Array(items) => items.iter().map(as_patched).collect(),
        other => other.clone(),
    }
}

/// Returns the controlling owner: `statefulset.apps/db`.
fn controller(object: &Value) -> Option<String> {
    let owners = ControllerRevision::new(object).metadata().owner_references();
    let owner = owners.iter().find(|owner| owner.controller() == Some(true))?;

    let kind = kinds::of_name(owner.kind()).ok()?;
    Some(format!("{}/{}", sampan_printers::json::typed(kind), owner.name()))
}
