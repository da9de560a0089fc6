//! An operator as a plugin: it keeps a Deployment, a Service and an Ingress for each Website.
use sampan_sdk::{
    Value,
    controller::{Access, Controller, Description, Key, Object, Plan, Snapshot, Watch, description},
    serde_json::json,
    views::DeploymentStatus,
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
        vec![Watch::For(WEBSITES)]
    }

    /// The servers allow the plugin to read what it watches, and besides only this.
    fn access() -> Option<Access> {
        Some(Access {
            reads: &[DEPLOYMENTS, SERVICES, INGRESSES],
            writes: &[WEBSITES, DEPLOYMENTS, SERVICES, INGRESSES],
        })
    }

    /// Returns the writes that a Website needs. They commit together or not at all. The servers call this again when the
    /// Website changes, or any object that the call has read or applied.
    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        // The garbage collector deletes the objects of a deleted Website.
        let Some(website) = snapshot.get(key).filter(|website| !website.is_deleting()) else {
            return Ok(plan);
        };

        for manifest in manifests(&website) {
            plan.apply(snapshot, website.owning(manifest))?;
        }

        let deployment = snapshot.get(&Key::new(DEPLOYMENTS, &key.namespace, &key.name));
        let ready = deployment.map(|deployment| DeploymentStatus::new(deployment.status()).ready_replicas());
        plan.patch_status(&website, json!({"readyReplicas": ready.unwrap_or(0)}));
        Ok(plan)
    }
}

sampan_sdk::export_controller!(Websites);

fn manifests(website: &Object) -> [Value; 3] {
    let name = website.name();
    let spec = website.spec();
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
    [deployment, service, ingress]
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
        assert_eq!(error, "services/blog exists, and does not belong to this owner");
    }
}
