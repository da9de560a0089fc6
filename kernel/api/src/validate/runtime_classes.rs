//! Rules of RuntimeClasses, and of their names in pods.
use super::{
    amount, labels,
    names::{required_dns_label, required_name},
    scheduling,
};
use crate::Cause;
use serde_json::Value;

pub(super) fn class(class: &Value, causes: &mut Vec<Cause>) {
    required_dns_label("handler".to_owned(), &class["handler"], causes);
    for (name, value) in class["overhead"]["podFixed"].as_object().into_iter().flatten() {
        amount(format!("overhead.podFixed.{name}"), value, causes);
    }
    let selector = class["scheduling"]["nodeSelector"].as_object().into_iter().flatten();
    let selector = selector.map(|(name, value)| (name.as_str(), value.as_str().unwrap_or_default()));
    labels("scheduling.nodeSelector", selector, causes);
    scheduling::tolerations("scheduling", &class["scheduling"], causes);
}

/// Checks a pod's spec; `path` is its position in the object.
pub(super) fn pod(path: &str, spec: &Value, causes: &mut Vec<Cause>) {
    let name = &spec["runtimeClassName"];
    if name.as_str().is_some_and(|name| !name.is_empty()) {
        required_name(format!("{path}.runtimeClassName"), name, causes);
    }
}
