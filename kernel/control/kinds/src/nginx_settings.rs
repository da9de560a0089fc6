//! Keeps Sampan from serving the Ingresses of ingress-nginx without the restrictions in that controller's ConfigMap. Nodes cannot
//! read the ConfigMap, so the write that would bring the two together is refused, whichever comes last.
use crate::{Document, Request};
use network_annotations::{
    ingress::{CLASS, class_name},
    nginx::config_map::{is_of_controller, is_replacing_class, missing_annotations, restrictions},
};
use sampan_api::{
    ApiError, Key, Meta, Object, Reason, Selection,
    views::{ConfigMap, Ingress, IngressClass},
};
use sampan_state::Snapshot;
use serde_json::Value;
use std::sync::Arc;

const CLASSES: &str = "ingressclasses.networking.k8s.io";

/// Returns the ConfigMaps of ingress-nginx that have restrictions, each with its `data`.
pub fn restricting_maps(state: &Snapshot) -> Vec<(Key, Value)> {
    let selection = Selection::of("configmaps");
    let all = state.list(&selection);
    let own = all.filter(|(_, map)| is_of_controller(&map.metadata.name, &map.metadata.labels));
    let own = own.map(|(key, map)| (key, map.field_value(ConfigMap::DATA.name)));
    own.filter(|(_, data)| restrictions(data).next().is_some()).collect()
}

fn replaces_nginx(class: &Arc<Object>) -> bool {
    is_replacing_class(&class.metadata.name, &class.field_value("spec"))
}

fn class_of<'a>(metadata: &'a Meta, spec: &'a Value) -> &'a str {
    let annotated = metadata.annotations.get(CLASS).map(String::as_str);
    class_name(spec, annotated).unwrap_or_default()
}

/// Returns whether Sampan serves an Ingress in place of ingress-nginx.
pub fn is_taken_over(metadata: &Meta, spec: &Value, state: &Snapshot) -> bool {
    let class = state.get(&Key::new(CLASSES, "", class_of(metadata, spec)));
    class.as_ref().is_some_and(replaces_nginx)
}

fn refusal(map: &Key, data: &Value, class: &str) -> ApiError {
    let keys = Vec::from_iter(restrictions(data).map(|(key, _)| key)).join(", ");
    let message = format!(
        "ConfigMap {}/{} restricts all Ingresses of ingress-nginx with {keys}, and Sampan would serve the class {class} \
         without that: give each Ingress annotations for the same, and remove these keys from the ConfigMap",
        map.namespace, map.name
    );
    ApiError::new(Reason::Forbidden, message)
}

pub(crate) fn admit_config_map(request: &Request<'_>, map: &mut Document) -> Result<(), ApiError> {
    let is_own = |map: &Document| is_of_controller(&map.metadata.name, &map.metadata.labels);
    if !is_own(map) {
        return Ok(());
    }
    let stored = request.stored.filter(|stored| is_own(stored));
    let is_new = |(key, value): (&str, &str)| {
        stored.is_none_or(|stored| stored.get(ConfigMap::DATA).get(key).unwrap_or_default() != value)
    };
    let data = map.get(ConfigMap::DATA).json();
    if !restrictions(data).any(is_new) {
        return Ok(());
    }

    let selection = Selection::of(CLASSES);
    let class = request.state.list(&selection).find(|(_, class)| replaces_nginx(class));
    class.map_or(Ok(()), |(class, _)| Err(refusal(request.key, data, &class.name)))
}

pub(crate) fn admit_class(request: &Request<'_>, class: &mut Document) -> Result<(), ApiError> {
    let replaces = |class: &Document| is_replacing_class(&class.metadata.name, class.get(IngressClass::SPEC).json());
    if !replaces(class) || request.stored.is_some_and(replaces) {
        return Ok(());
    }
    match restricting_maps(request.state).first() {
        Some((map, data)) => Err(refusal(map, data, &class.metadata.name)),
        None => Ok(()),
    }
}

/// Stored data may have both the class and the ConfigMap. An Ingress then joins the class only with the restrictions.
pub(crate) fn admit_ingress(request: &Request<'_>, ingress: &Document) -> Result<(), ApiError> {
    let spec = ingress.get(Ingress::SPEC).json();
    let class = class_of(&ingress.metadata, spec);
    let has_class = |stored: &Document| class_of(&stored.metadata, stored.get(Ingress::SPEC).json()) == class;
    if request.stored.is_some_and(has_class) || !is_taken_over(&ingress.metadata, spec, request.state) {
        return Ok(());
    }

    let mut maps = restricting_maps(request.state).into_iter();
    match maps.find(|(_, data)| !missing_annotations(data, &ingress.metadata.annotations).is_empty()) {
        Some((map, data)) => Err(refusal(&map, &data, class)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        table,
        testing::{cluster, request, with},
    };
    use serde_json::json;

    fn map(name: &str, key: &str) -> Value {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "edge", "name": name},
            "data": {key: "192.0.2.0/24"}})
    }

    fn class(controller: &str) -> Value {
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "nginx"},
            "spec": {"controller": controller}})
    }

    fn admits(state: &Snapshot, stored: Option<&Value>, next: &Value) -> bool {
        let document = |value: &Value| Document::from_value(value.clone()).unwrap();
        let (stored, mut next) = (stored.map(document), document(next));
        let key = Key::new(next.kind_info().unwrap().resource, "edge", &next.metadata.name);
        (table::of(&next.kind).admit)(&request(&key, stored.as_ref(), state), &mut next).is_ok()
    }

    #[test]
    fn a_restriction_for_all_ingresses_and_a_class_of_sampan_exclude_each_other() {
        let restricting = map("ingress-nginx-controller", "whitelist-source-range");
        let (ours, theirs) = (class("sampan.dev/ingress"), class("k8s.io/ingress-nginx"));
        let replaced = with(&cluster(), &ours);
        assert!(!admits(&replaced, None, &restricting));
        assert!(admits(
            &replaced,
            None,
            &map("ingress-nginx-controller", "proxy-real-ip-cidr")
        ));
        assert!(admits(&replaced, None, &map("shop", "whitelist-source-range")));
        assert!(admits(&with(&cluster(), &theirs), None, &restricting));

        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "edge"}});
        let configured = with(&with(&cluster(), &namespace), &restricting);
        assert!(!admits(&configured, None, &ours) && admits(&configured, None, &theirs));

        let both = with(&configured, &ours);
        assert!(admits(&both, Some(&restricting), &restricting) && admits(&both, Some(&ours), &ours));
        let mut ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"namespace": "edge", "name": "web"}, "spec": {"ingressClassName": "nginx"}});
        assert!(!admits(&both, None, &ingress) && admits(&both, Some(&ingress), &ingress));
        ingress["metadata"]["annotations"] =
            json!({"nginx.ingress.kubernetes.io/allowlist-source-range": "10.0.0.0/8"});
        assert!(admits(&both, None, &ingress));
    }
}
