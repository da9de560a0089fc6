//! The status with which a pod of a client begins. Clients read its QoS class before any node has reported.
use super::resize::qos_class;
use sampan_api::{Key, Object, Selection};
use sampan_state::{Snapshot, would_admit};
use serde_json::json;

/// Sets the status of a new pod that has passed admission.
pub fn initialize(key: &Key, pod: &mut Object, state: &Snapshot, now_ms: u64) {
    let ranges = Selection {
        namespace: key.namespace.to_string(),
        ..Selection::of("limitranges")
    };
    // The state adds the defaults of LimitRanges when it applies the write, and reports the errors then.
    let with_defaults = state.list(&ranges).next().and_then(|_| {
        let mut pod = pod.clone();
        would_admit(state, key, &mut pod, now_ms).ok().map(|()| pod)
    });
    let class = qos_class(&with_defaults.as_ref().unwrap_or(pod).field_value("spec"));
    pod.set_field("status", &json!({"phase": "Pending", "qosClass": class}));
}
