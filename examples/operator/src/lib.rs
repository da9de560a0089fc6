//! An operator as a plugin: it keeps a Deployment, a Service and an Ingress for each Website.
use sampan_sdk::{
    Value,
    controller::{Access, Controller, Description, Key, Object, Plan, Snapshot, Watch, description},
    serde_json::json,
};

const WEBSITES: &str = "websites.example.com";
const DEPLOYMENTS: &str = "deployments.apps";
const SERVICES: &str = "services";
const INGRESSES: &str = "ingresses.networking.k8s.io";

#[derive(Default)]
pub struct Websites;

impl Controller for Websites {
    fn describe() -> Description {
        let summary = "Keeps a Deployment, a Service and an Ingress for each Website.";
        description("websites", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![
            Watch::For(WEBSITES),
            Watch::Owns(DEPLOYMENTS),
            Watch::Owns(SERVICES),
            Watch::Owns(INGRESSES),
        ]
    }

    /// The servers allow the plugin to read what it watches, and to write only this.
    fn access() -> Option<Access> {
        let writes = &[WEBSITES, DEPLOYMENTS, SERVICES, INGRESSES];
        Some(Access { reads: &[], writes })
    }

    /// Returns the writes that a Website needs. They commit together or not at all.
    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        // The garbage collector deletes the objects of a deleted Website.
        let Some(website) = snapshot.get(key).filter(|website| !website.is_deleting()) else {
            return Ok(plan);
        };
        let get = |resource| snapshot.get(&Key::new(resource, &key.namespace, &key.name));
        for (resource, mut desired) in desired_objects(&website) {
            match get(resource) {
                None => {
                    desired["metadata"] =
                        json!({"name": key.name, "ownerReferences": [website.controller_owner_ref()]});
                    plan.create(resource, &key.namespace, desired);
                }
                Some(found) if found.controller() != Some(website.uid()) => {
                    return Err(format!("{resource}/{} exists: give the Website another name", key.name));
                }
                Some(found) if !includes(&found.json, &desired) => plan.patch(&found, desired),
                Some(_) => {}
            }
        }
        let ready = get(DEPLOYMENTS).and_then(|deployment| deployment.status()["readyReplicas"].as_i64());
        plan.patch_status(&website, json!({"readyReplicas": ready.unwrap_or(0)}));
        Ok(plan)
    }
}

sampan_sdk::export_controller!(Websites);

fn desired_objects(website: &Object) -> [(&'static str, Value); 3] {
    let (name, spec) = (website.name(), website.spec());
    let labels = json!({"example.com/website": name});
    let container = json!({
        "name": "web",
        "image": spec["image"],
        "imagePullPolicy": "Never",
        "ports": [{"containerPort": 8080}],
    });
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {
        "replicas": spec["replicas"],
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
    }});
    let service = json!({"apiVersion": "v1", "kind": "Service", "spec": {
        "selector": labels,
        "ports": [{"port": 80, "targetPort": 8080}],
    }});
    let path =
        json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}});
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {
        "rules": [{"host": spec["host"], "http": {"paths": [path]}}],
    }});
    [(DEPLOYMENTS, deployment), (SERVICES, service), (INGRESSES, ingress)]
}

/// Checks whether `found` has all fields of `desired`. The servers add defaults, so the two are never equal.
fn includes(found: &Value, desired: &Value) -> bool {
    match (found, desired) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, value)| includes(&found[name], value)),
        (Value::Array(found), Value::Array(desired)) => {
            found.len() == desired.len() && found.iter().zip(desired).all(|(found, item)| includes(found, item))
        }
        _ => found == desired,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::controller::FakeSnapshot;

    fn blog() -> Object {
        let json = json!({"apiVersion": "example.com/v1", "kind": "Website", "metadata": {"name": "blog", "uid": "1"},
            "spec": {"host": "blog.example.com", "image": "blog:1", "replicas": 1}});
        Object::new(Key::new(WEBSITES, "default", "blog"), 1, json)
    }

    #[test]
    fn a_website_gets_its_objects_once() {
        let mut state = FakeSnapshot::new(vec![blog()]);
        let plan = Websites.reconcile(&blog().key, &state, 0).unwrap();
        assert_eq!(plan.writes.len(), 4, "three objects and the status");
        state.apply(&plan);
        assert_eq!(Websites.reconcile(&blog().key, &state, 0), Ok(Plan::default()));
    }

    #[test]
    fn the_service_of_another_owner_is_not_changed() {
        let service = Object::new(Key::new(SERVICES, "default", "blog"), 1, json!({}));
        let state = FakeSnapshot::new(vec![blog(), service]);
        let error = Websites.reconcile(&blog().key, &state, 0).unwrap_err();
        assert_eq!(error, "services/blog exists: give the Website another name");
    }
}
