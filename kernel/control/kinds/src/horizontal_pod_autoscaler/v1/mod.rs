//! The kind HorizontalPodAutoscaler of `autoscaling/v1`: the stored objects of `autoscaling/v2` with one target for the
//! processor. As in Kubernetes, annotations hold the other fields, so a client that reads and replaces an object keeps them.
mod metrics;
pub mod patch;
#[cfg(test)]
mod tests;

use metrics::Side;
use sampan_api::{
    ApiError,
    views::{
        HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec as Spec, HorizontalPodAutoscalerSpecV1 as SpecV1,
        HorizontalPodAutoscalerStatus as Status, HorizontalPodAutoscalerStatusV1 as StatusV1, ObjectMeta,
    },
};
use serde_json::{Value, json};

pub const API_VERSION: &str = "autoscaling/v1";
const STORED_VERSION: &str = "autoscaling/v2";

const SPEC: &str = HorizontalPodAutoscaler::SPEC.name;
const STATUS: &str = HorizontalPodAutoscaler::STATUS.name;

const ANNOTATION_PREFIX: &str = "autoscaling.alpha.kubernetes.io/";

/// The annotation with the index of the processor's target among the metrics, unless it is the last. Without it a client that
/// writes an object back would change their order.
const CPU_INDEX: &str = "sampan.dev/cpu-metric-index";

/// A field that only the stored version has.
struct StoredField {
    /// `spec` or `status`.
    part: &'static str,
    name: &'static str,
    /// The name of the annotation that holds it, without the prefix.
    annotation: &'static str,
    /// For a list of metrics: their form, and the field beside it with the utilization of the processor.
    metrics: Option<(Side, &'static str)>,
}

static FIELDS: [StoredField; 4] = [
    StoredField {
        part: SPEC,
        name: Spec::METRICS.name,
        annotation: "metrics",
        metrics: Some((Side::Target, SpecV1::TARGET_CPU_UTILIZATION_PERCENTAGE.name)),
    },
    StoredField {
        part: SPEC,
        name: Spec::BEHAVIOR.name,
        annotation: "behavior",
        metrics: None,
    },
    StoredField {
        part: STATUS,
        name: Status::CURRENT_METRICS.name,
        annotation: "current-metrics",
        metrics: Some((Side::Current, StatusV1::CURRENT_CPU_UTILIZATION_PERCENTAGE.name)),
    },
    StoredField {
        part: STATUS,
        name: Status::CONDITIONS.name,
        annotation: "conditions",
        metrics: None,
    },
];

/// Removes a field of the object at a JSON pointer.
fn take(value: &mut Value, parent: &str, name: &str) -> Option<Value> {
    value.pointer_mut(parent)?.as_object_mut()?.remove(name)
}

/// Sets a field, and replaces all values on the way to it that are no objects.
fn put(mut place: &mut Value, path: &[&str], value: Value) {
    for name in path {
        if !place.is_object() {
            *place = json!({});
        }
        place = &mut place[*name];
    }
    *place = value;
}

fn take_annotation(object: &mut Value, name: &str) -> Option<Value> {
    let metadata = object.get_mut(HorizontalPodAutoscaler::METADATA.name)?;
    metadata
        .get_mut(ObjectMeta::ANNOTATIONS.name)?
        .as_object_mut()?
        .remove(name)
}

fn put_annotation(object: &mut Value, name: &str, text: String) {
    let path = [
        HorizontalPodAutoscaler::METADATA.name,
        ObjectMeta::ANNOTATIONS.name,
        name,
    ];
    put(object, &path, text.into());
}

/// Changes the first letter of all keys: the annotation with the behavior has the names of Go's fields.
fn recased(value: Value, change: fn(&char) -> char) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(|item| recased(item, change)).collect(),
        Value::Object(fields) => {
            let entry = |(name, value): (String, Value)| {
                let mut letters = name.chars();
                let first = letters.next().as_ref().map(change);
                (
                    String::from_iter(first.into_iter().chain(letters)),
                    recased(value, change),
                )
            };
            Value::Object(fields.into_iter().map(entry).collect())
        }
        other => other,
    }
}

impl StoredField {
    fn annotation(&self) -> String {
        format!("{ANNOTATION_PREFIX}{}", self.annotation)
    }

    /// Moves the field of a stored object to its places in version 1.
    fn show(&self, object: &mut Value) {
        take_annotation(object, &self.annotation());
        let Some(mut value) = take(object, &format!("/{}", self.part), self.name) else {
            return;
        };

        if let (Some((side, field)), Value::Array(all)) = (self.metrics, &mut value) {
            self.show_cpu(object, side, field, all);
            if all.is_empty() {
                return;
            }
            *all = all.iter().map(|one| side.older(one)).collect();
        } else if self.name == Spec::BEHAVIOR.name {
            value = recased(value, char::to_ascii_uppercase);
        }

        put_annotation(object, &self.annotation(), value.to_string());
    }

    /// Writes the utilization of the processor to its field of version 1, if it is among the metrics.
    fn show_cpu(&self, object: &mut Value, side: Side, field: &str, metrics: &mut Vec<Value>) {
        let mut numbered = metrics.iter().enumerate();
        let Some((at, percent)) = numbered.find_map(|(at, one)| Some((at, side.cpu_of(one)?))) else {
            return;
        };
        put(object, &[self.part, field], percent.into());

        // Kubernetes repeats it among the current metrics.
        if side == Side::Target {
            metrics.remove(at);
            if at < metrics.len() {
                put_annotation(object, CPU_INDEX, at.to_string());
            }
        }
    }

    /// Removes the field's places from an object of version 1, and returns its stored value; null if it has none.
    fn extract(&self, object: &mut Value) -> Result<Value, ApiError> {
        let name = self.annotation();
        let malformed = |why: String| ApiError::bad_request(format!("the annotation {name} is malformed: {why}"));
        let value = match take_annotation(object, &name) {
            Some(Value::String(text)) => {
                sampan_api::json::read(text.as_bytes()).map_err(|error| malformed(error.to_string()))?
            }
            _ => Value::Null,
        };

        let Some((side, field)) = self.metrics else {
            return Ok(recased(value, char::to_ascii_lowercase));
        };
        let mut all: Vec<Value> = match value {
            Value::Null => Vec::new(),
            Value::Array(all) => all.iter().map(|one| side.newer(one)).collect(),
            _ => return Err(malformed("expected a list".to_owned())),
        };

        let percent = take(object, &format!("/{}", self.part), field).filter(|percent| !percent.is_null());
        let cpu = percent.map(|percent| side.cpu(percent));
        if side == Side::Target {
            let index = take_annotation(object, CPU_INDEX);
            let at = index
                .and_then(|text| text.as_str()?.parse().ok())
                .unwrap_or(usize::MAX)
                .min(all.len());
            all.splice(at..at, cpu);
        } else if !all.iter().any(|one| side.cpu_of(one).is_some()) {
            all.extend(cpu);
        }
        Ok(if all.is_empty() { Value::Null } else { all.into() })
    }
}

pub fn from_stored(object: &mut Value) {
    for field in &FIELDS {
        field.show(object);
    }

    if let Some(Value::Object(status)) = object.get_mut(STATUS) {
        status.remove(Status::HISTORY.name);
    }
    for name in [StatusV1::CURRENT_REPLICAS.name, StatusV1::DESIRED_REPLICAS.name] {
        if object[STATUS][name].is_null() {
            put(object, &[STATUS, name], 0.into());
        }
    }

    put(object, &[HorizontalPodAutoscaler::API_VERSION.name], API_VERSION.into());
}

/// Converts an object to the stored version.
///
/// # Errors
/// `BadRequest` for a malformed annotation, and for fields of the other version.
pub fn to_stored(object: &mut Value) -> Result<(), ApiError> {
    refuse_stored_fields(object)?;
    for field in &FIELDS {
        let value = field.extract(object)?;
        if !value.is_null() {
            put(object, &[field.part, field.name], value);
        }
    }
    put(
        object,
        &[HorizontalPodAutoscaler::API_VERSION.name],
        STORED_VERSION.into(),
    );
    Ok(())
}

fn refuse_stored_fields(object: &Value) -> Result<(), ApiError> {
    match FIELDS.iter().find(|field| !object[field.part][field.name].is_null()) {
        Some(StoredField { part, name, .. }) => Err(ApiError::bad_request(format!(
            "unknown field \"{part}.{name}\": it needs the apiVersion {STORED_VERSION}"
        ))),
        None => Ok(()),
    }
}
