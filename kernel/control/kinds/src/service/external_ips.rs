//! Refuses the `externalIPs` that no administrator has allowed for a namespace. A Service keeps those that it has.
use crate::{Document, Request};
use network_annotations::external_ips::{ALLOWED, refusal, refused};
use sampan_api::{ApiError, Key, views::Service};

pub(super) fn admit(request: &Request<'_>, service: &Document) -> Result<(), ApiError> {
    let spec = service.get(Service::SPEC);
    if spec.external_ips().is_empty() {
        return Ok(());
    }

    let namespace = request.state.get(&Key::new("namespaces", "", &request.key.namespace));
    let allowed = namespace
        .as_ref()
        .and_then(|namespace| namespace.metadata.annotations.get(ALLOWED));
    let stored = request.stored.map(|stored| stored.get(Service::SPEC).external_ips());
    let mut refused = refused(spec.json(), allowed.map_or("", String::as_str));
    match refused.find(|address| !stored.is_some_and(|stored| stored.contains(address))) {
        Some(address) => Err(service.invalid("spec.externalIPs", refusal(&request.key.namespace, address))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, request, with};
    use serde_json::json;

    #[test]
    fn a_new_address_must_be_allowed_in_its_namespace() {
        let metadata = json!({"name": "shop", "annotations": {ALLOWED: "192.0.2.0/28, 2001:db8::7"}});
        let state = with(
            &cluster(),
            &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}),
        );
        let service = |address: &str| {
            Document::from_value(json!({"apiVersion": "v1", "kind": "Service", "spec": {"externalIPs": [address]}}))
                .unwrap()
        };

        for (namespace, stored, address, is_allowed) in [
            ("shop", None, "192.0.2.7", true),
            ("shop", None, "2001:db8::7", true),
            ("shop", None, "192.0.2.17", false),
            ("blog", None, "192.0.2.7", false),
            ("blog", Some("192.0.2.7"), "192.0.2.7", true),
            ("blog", Some("192.0.2.7"), "192.0.2.8", false),
        ] {
            let (key, stored) = (Key::new("services", namespace, "web"), stored.map(service));
            let result = admit(&request(&key, stored.as_ref(), &state), &service(address));
            assert_eq!(result.is_ok(), is_allowed, "{namespace} {address}");
        }
    }
}
