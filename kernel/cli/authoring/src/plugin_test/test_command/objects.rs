//! The objects with which `plugin test` calls a plugin: those of files, or a sample.
use anyhow::{Context, Result, ensure};
use sampan_api::{DEFAULT_NAMESPACE, Key, KindInfo, Object, views::PodSpec};
use sampan_manifests::manifest::Files;
use sampan_sandbox::controller::{Applier, Query, SnapshotReader};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

pub use sampan_api::{definition::RESOURCE as DEFINITIONS, storage::CLASSES as STORAGE_CLASSES};

/// The time that a controller is told: 2026-01-01.
pub const NOW_MS: u64 = 1_767_225_600_000;

#[derive(Default)]
pub struct Objects(pub BTreeMap<Key, Arc<Object>>);

impl Objects {
    /// Reads the files, or returns the sample if there are none.
    pub fn read(files: &Files) -> Result<Self> {
        let mut objects = Objects::default();
        if files.filename.is_empty() {
            for (resource, value) in sample() {
                objects.insert(resource, Object::from_value(&value)?);
            }
            return Ok(objects);
        }
        for manifest in files.read()? {
            let doc = manifest.doc()?;
            let mut object = Object::from_value(&doc.value).with_context(|| manifest.place("metadata"))?;
            if !doc.kind.namespaced {
                object.metadata.namespace.clear();
            } else if object.metadata.namespace.is_empty() {
                DEFAULT_NAMESPACE.clone_into(&mut object.metadata.namespace);
            }
            objects.insert(&stored_resource(doc.kind), object);
        }
        Ok(objects)
    }

    /// Adds an object, with a uid and a revision as if it were stored.
    pub fn insert(&mut self, resource: &str, mut object: Object) {
        let meta = &mut object.metadata;
        let number = self.0.len() as u64 + 1;
        if meta.uid.is_empty() {
            meta.uid = format!("00000000-0000-0000-0000-{number:012}");
        }
        if meta.resource_version == 0 {
            meta.resource_version = number;
        }
        let key = Key::new(resource, &meta.namespace, &meta.name);
        self.0.insert(key, Arc::new(object));
    }

    /// Returns the objects of some resources; `*` stands for all.
    ///
    /// # Errors
    /// If there is none, since the test would then pass without a call.
    pub fn of(&self, resources: &[impl AsRef<str>]) -> Result<Vec<(&Key, &Object)>> {
        let names: Vec<&str> = resources.iter().map(AsRef::as_ref).collect();
        let is_named = |key: &Key| names.contains(&"*") || names.contains(&&*key.resource);
        let found = self.0.iter().filter(|(key, _)| is_named(key));
        let found: Vec<_> = found.map(|(key, object)| (key, &**object)).collect();
        ensure!(
            !found.is_empty(),
            "there is no object of [{}] to test the plugin with: pass some with -f",
            names.join(", ")
        );
        Ok(found)
    }
}

/// Returns the resource by which a plugin knows a kind. A client's name for a custom kind also has the version.
pub fn stored_resource(kind: &KindInfo) -> String {
    let plural = kind.plural;
    match kind.api_version.split_once('/') {
        Some((group, version)) if kind.resource == format!("{plural}.{version}.{group}") => format!("{plural}.{group}"),
        _ => kind.resource.to_owned(),
    }
}

/// Returns an object's text, as a plugin receives it.
pub fn json_of(object: &Object) -> String {
    String::from_utf8_lossy(&object.to_json()).into_owned()
}

/// Returns the name of an object in an answer: `pods default/web`.
pub fn name_of(key: &Key) -> String {
    let slash = if key.namespace.is_empty() { "" } else { "/" };
    format!("{} {}{slash}{}", key.resource, key.namespace, key.name)
}

impl SnapshotReader for Objects {
    fn revision(&self) -> u64 {
        let revisions = self.0.values().map(|object| object.metadata.resource_version);
        revisions.max().unwrap_or_default()
    }

    fn get(&self, key: &Key) -> Option<Arc<Object>> {
        self.0.get(key).cloned()
    }

    fn list(&self, query: &Query) -> Vec<(Key, Arc<Object>)> {
        let found = self.0.iter().filter(|(key, object)| is_selected(query, key, object));
        found.map(|(key, object)| (key.clone(), object.clone())).collect()
    }

    fn count(&self, query: &Query) -> u32 {
        u32::try_from(self.list(query).len()).unwrap_or(u32::MAX)
    }

    fn applier(&self) -> Option<&dyn Applier> {
        Some(self)
    }
}

fn is_selected(query: &Query, key: &Key, object: &Object) -> bool {
    let meta = &object.metadata;
    let is_on = |node: &str| &*key.resource == "pods" && object.field_value("spec")[PodSpec::NODE_NAME] == node;
    let is_owner = |uid: &str| meta.owner_references.iter().any(|owner| owner.uid == uid);
    (query.resource == "*" || query.resource.as_str() == &*key.resource)
        && query.namespace.as_deref().is_none_or(|name| name == &*key.namespace)
        && query.owner.as_deref().is_none_or(is_owner)
        && query.on_node.as_deref().is_none_or(is_on)
        && query
            .labels
            .iter()
            .all(|(name, value)| meta.labels.get(name) == Some(value))
        && query.requirements.iter().all(|one| one.is_met_by(&meta.labels))
}

/// Returns two nodes, an application with two pods, a StorageClass, and a custom object of a kind with two versions.
fn sample() -> Vec<(&'static str, Value)> {
    let meta = |name: &str| json!({"name": name, "namespace": "shop", "labels": {"app": "web"}});
    let node = |n: u8| {
        let range = format!("10.42.{n}.0/24");
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("node-{n}")},
            "spec": {"podCIDR": range, "podCIDRs": [range]},
            "status": {"addresses": [{"type": "InternalIP", "address": format!("192.0.2.{n}")}],
                "conditions": [{"type": "Ready", "status": "True"}]}})
    };

    let containers = json!([{"name": "web", "image": "web:1", "ports": [{"containerPort": 8080}]}]);
    let pod = |n: u8| {
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": meta(&format!("web-{n}")),
            "spec": {"nodeName": format!("node-{n}"), "containers": containers},
            "status": {"phase": "Running", "podIP": format!("10.42.{n}.7"),
                "conditions": [{"type": "Ready", "status": "True"}]}})
    };

    let endpoint = |n: u8| json!({"addresses": [format!("10.42.{n}.7")], "nodeName": format!("node-{n}"), "conditions": {"ready": true}});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": "shop", "labels": {"team": "sales"}}});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta("web"),
        "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": containers}}}});

    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": meta("web"),
        "spec": {"type": "ClusterIP", "clusterIP": "10.96.0.20", "clusterIPs": ["10.96.0.20"], "selector": {"app": "web"},
            "ports": [{"name": "http", "port": 80, "targetPort": 8080, "protocol": "TCP"}]}});
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {"name": "web-1", "namespace": "shop", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4", "endpoints": [endpoint(1), endpoint(2)],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}]});
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": meta("web"),
        "spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}});

    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "standard"},
        "provisioner": "example.com"});
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "widgets.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
            "versions": [{"name": "v1", "served": true, "storage": true}, {"name": "v2", "served": true}]}});
    let widget =
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": meta("blue"), "spec": {"size": 3}});

    vec![
        ("nodes", node(1)),
        ("nodes", node(2)),
        ("namespaces", namespace),
        ("pods", pod(1)),
        ("pods", pod(2)),
        ("deployments.apps", deployment),
        ("services", service),
        ("endpointslices.discovery.k8s.io", slice),
        ("ingresses.networking.k8s.io", ingress),
        (STORAGE_CLASSES, class),
        (DEFINITIONS, definition),
        ("widgets.example.com", widget),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_custom_object_of_a_file_has_the_name_of_its_definition_as_its_resource() {
        sampan_manifests::custom_kinds::separate_this_thread();
        let mut files = Files::default();
        let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/operator");
        files.filename.push(example.to_owned());
        let objects = Objects::read(&files).unwrap();
        assert!(
            objects
                .get(&Key::new("websites.example.com", "default", "blog"))
                .is_some()
        );
        assert!(
            objects
                .get(&Key::new(DEFINITIONS, "", "websites.example.com"))
                .is_some()
        );
    }

    #[test]
    fn queries_select_from_the_sample() {
        let objects = Objects::read(&Files::default()).unwrap();
        let pods = |change: fn(&mut Query)| {
            let mut query = Query {
                resource: "pods".to_owned(),
                ..Query::default()
            };
            change(&mut query);
            objects.count(&query)
        };
        assert_eq!(pods(|_| {}), 2);
        assert_eq!(pods(|query| query.on_node = Some("node-2".to_owned())), 1);
        assert_eq!(pods(|query| query.namespace = Some("default".to_owned())), 0);
        assert_eq!(
            pods(|query| query.labels = vec![("app".to_owned(), "db".to_owned())]),
            0
        );
        let error = objects.of(&["jobs.batch"]).unwrap_err().to_string();
        assert!(error.contains("no object of [jobs.batch]"), "{error}");
    }
}
