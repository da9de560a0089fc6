//! Gives Ingresses the restrictions in the ConfigMap of ingress-nginx, which was stored without effect up to level 13.
use network_annotations::nginx::config_map::missing_annotations;
use sampan_api::{ApiError, Operation, Selection, Write, ingress_references::INGRESSES};
use sampan_kinds::nginx_settings::{is_taken_over, restricting_maps};
use sampan_state::Snapshot;
use serde_json::json;
use std::collections::BTreeMap;

pub(super) fn writes(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let (maps, selection) = (restricting_maps(state), Selection::of(INGRESSES));
    let writes = state.list(&selection).filter_map(|(key, ingress)| {
        let own = &ingress.metadata.annotations;
        let missing = BTreeMap::from_iter(maps.iter().flat_map(|(_, data)| missing_annotations(data, own)));
        let is_open = !missing.is_empty() && is_taken_over(&ingress.metadata, &ingress.field_value("spec"), state);
        is_open.then(|| Write::new(key, Operation::Merge(json!({"metadata": {"annotations": missing}}))))
    });
    Ok(writes.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use network_annotations::nginx::config_map::BLOCKED_BY;
    use sampan_api::{Key, Object, Plan};

    #[test]
    fn a_login_for_all_ingresses_closes_those_of_the_class() {
        let version = "networking.k8s.io/v1";
        let ingress = |class: &str| {
            json!({"apiVersion": version, "kind": "Ingress", "metadata": {"namespace": "default", "name": class},
                "spec": {"ingressClassName": class}})
        };
        let objects = [
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}}),
            json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"global-auth-url": "http://login"},
                "metadata": {"namespace": "default", "name": "ingress-nginx-controller"}}),
            json!({"apiVersion": version, "kind": "IngressClass", "metadata": {"name": "nginx"},
                "spec": {"controller": "sampan.dev/ingress"}}),
            ingress("nginx"),
            ingress("sampan"),
        ];
        let creations = objects.map(|value| {
            let object = Object::from_value(&value).unwrap();
            let (resource, metadata) = (object.kind_info().unwrap().resource, &object.metadata);
            Write::new(
                Key::new(resource, &metadata.namespace, &metadata.name),
                Operation::Create(object),
            )
        });
        let before = Snapshot::default().after(&Plan::from(creations.to_vec()), 0).unwrap();

        let after = before.after(&Plan::from(writes(&before).unwrap()), 0).unwrap();
        let is_closed = |name| {
            let ingress = after.get(&Key::new(INGRESSES, "default", name)).unwrap();
            ingress.metadata.annotations.contains_key(BLOCKED_BY)
        };
        assert_eq!(["nginx", "sampan"].map(is_closed), [true, false]);
    }
}
