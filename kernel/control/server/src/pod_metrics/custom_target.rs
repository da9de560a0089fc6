//! The target of an autoscaler that is a custom object with the subresource `scale`.
//!
//! Controllers read it as the autoscaler `NAME/scale`, which spares them the definition and its schema.
use super::AUTOSCALERS;
use sampan_api::{
    ApiError, Key, LabelSelector, Object, definition,
    views::{CrossVersionObjectReference, HorizontalPodAutoscalerSpec},
};
use sampan_custom::KindVersion;
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::sync::Arc;

pub struct CustomTarget {
    resource: String,
    /// The field with the wanted replicas in the stored object, as in `.spec.replicas`.
    replicas_path: String,
    pub selector: LabelSelector,
}

impl CustomTarget {
    /// Finds the target of a `scaleTargetRef`.
    ///
    /// # Errors
    /// `BadRequest` with the reason why it cannot be scaled.
    pub fn of(reference: CrossVersionObjectReference<'_>, namespace: &str, state: &Snapshot) -> Result<Self, ApiError> {
        let kind = reference.kind();
        let name = reference.name();
        let fail = |why: &str| ApiError::bad_request(format!("{kind} \"{name}\" {why}"));

        let mut kinds = state.custom_kinds_in(definition::group_of(reference.api_version()));
        let found = kinds.find(|known| known.definition.names.kind == kind);
        let found =
            found.ok_or_else(|| fail("has no CustomResourceDefinition: install it, or correct spec.scaleTargetRef"))?;
        let object = state.get(&Key::new(&found.resource, namespace, name));
        let object = object.ok_or_else(|| fail("not found: create it, or correct spec.scaleTargetRef"))?;

        let version = KindVersion::of_object(state, &found.resource, &object);
        let paths = version.as_ref().and_then(KindVersion::scale);
        let paths =
            paths.ok_or_else(|| fail("has no subresource scale in its stored version: add it to the definition"))?;

        let whole = object.to_value();
        let selector = whole
            .pointer(&paths.label_selector_path.replace('.', "/"))
            .and_then(Value::as_str);
        let selector = selector.filter(|selector| !selector.trim().is_empty());
        let selector =
            selector.ok_or_else(|| fail("has no selector of its pods: its labelSelectorPath must name one"))?;
        Ok(CustomTarget {
            resource: found.resource.to_string(),
            replicas_path: paths.spec_replicas_path.clone(),
            selector: LabelSelector::parse(selector)?,
        })
    }
}

/// Returns the description of an autoscaler's target; `None` for other keys.
pub fn document(key: &Key, state: &Snapshot) -> Option<Arc<Object>> {
    let name = key
        .name
        .strip_suffix("/scale")
        .filter(|_| &*key.resource == AUTOSCALERS)?;
    let autoscaler = state.get(&key.sibling(name))?;

    let spec = autoscaler.field_value("spec");
    let reference = HorizontalPodAutoscalerSpec::new(&spec).scale_target_ref();
    let scale = match CustomTarget::of(reference, &key.namespace, state) {
        Ok(target) => json!({"resource": target.resource, "replicasPath": target.replicas_path,
            "selector": target.selector.to_json()}),
        Err(error) => json!({"problem": error.message}),
    };

    let mut document = Object::new(autoscaler.kind_info().ok()?, &key.namespace, &key.name);
    document.set_field("scale", &scale);
    Some(Arc::new(document))
}
