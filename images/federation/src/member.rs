//! The objects in the member. An object without the label of this hub is never changed or deleted: each write has a
//! precondition, so that this also holds if someone creates or replaces the object at the same moment.
use crate::api::{Api, Error, JSON, METADATA, escape};
use federation_model::{HUB, api_path, quantities, requests, resource_of};
use object_views::{AnyObject, Node, ObjectMeta, Pod, api_version_of, kind_of, metadata_of};
use pod_model::{conditions, quantity, resources::Resources};
use sampan_image_http::Host;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
};

/// Why an object is not as the Work says.
#[derive(Debug)]
pub enum Failure {
    /// The member does not answer, asks for a pause, or refuses the token.
    Member(Error),
    /// The reason of a condition, and its message.
    Object(&'static str, String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Unreachable(_) | Error::Busy(..) | Error::Refused(401, _) => Failure::Member(error),
            Error::Refused(403, message) => Failure::Object("Forbidden", message),
            Error::Refused(_, message) | Error::TooLarge(message) => Failure::Object("Refused", message),
        }
    }
}

/// The path of an object, and the object if it exists.
pub struct Found {
    path: String,
    pub object: Option<Value>,
}

pub struct MemberCluster<H> {
    pub api: Api<H>,
    pub hub_id: String,
    /// The only namespaces in which the hub has rights; empty for all.
    pub namespaces: Vec<String>,
    /// The APIResourceList of each apiVersion.
    discovery: BTreeMap<String, Value>,
    /// By its path, the hash of the manifest that was last applied, and the [`summary`] of the object that resulted.
    applied: BTreeMap<String, (u64, Value)>,
    hasher: RandomState,
}

impl<H: Host> MemberCluster<H> {
    pub fn new(api: Api<H>, hub_id: String) -> Self {
        MemberCluster {
            api,
            hub_id,
            namespaces: Vec::new(),
            discovery: BTreeMap::new(),
            applied: BTreeMap::new(),
            hasher: RandomState::new(),
        }
    }

    /// Reads the object of a manifest. Fails with `KindMissing`, or with `NameTaken` if it is not this hub's.
    pub fn read(&mut self, manifest: &Value) -> Result<Found, Failure> {
        let path = self.path(manifest)?;
        let object = match self.unchanged(&path)? {
            Some(object) => Some(object),
            None => self.api.find(&path)?,
        };
        let is_foreign = |object: &Value| metadata_of(object).labels().get(HUB) != Some(&self.hub_id);
        if object.as_ref().is_some_and(is_foreign) {
            let message = "the member has an object of this name that the hub did not make";
            return Err(Failure::Object("NameTaken", message.to_owned()));
        }
        Ok(Found { path, object })
    }

    /// Returns the result of the last apply if the object is still the same. Its metadata are enough to tell.
    fn unchanged(&mut self, path: &str) -> Result<Option<Value>, Error> {
        let Some((_, known)) = self.applied.get(path) else {
            return Ok(None);
        };
        match self.api.get_as(path, METADATA) {
            Ok(object) => Ok(is_same_version(known, &object).then(|| known.clone())),
            Err(Error::Refused(..)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Applies a manifest unless neither it nor the object has changed, and returns the object.
    pub fn apply(&mut self, manifest: &Value, Found { path, object }: Found) -> Result<Value, Failure> {
        let hash = self.hasher.hash_one(manifest);
        if let (Some(object), Some((last, known))) = (&object, self.applied.get(&path))
            && *last == hash
            && is_same_version(known, object)
        {
            return Ok(known.clone());
        }

        let mut labelled = manifest.clone();
        labelled[AnyObject::METADATA][ObjectMeta::LABELS][HUB] = json!(self.hub_id);
        let written = match object {
            Some(object) => {
                labelled[AnyObject::METADATA][ObjectMeta::UID] = metadata_of(&object).json()[ObjectMeta::UID].clone();
                self.api.apply(&path, &labelled)?
            }
            None => self.create(&path, labelled)?,
        };
        self.applied.insert(path, (hash, summary(&written)));
        Ok(written)
    }

    fn create(&mut self, path: &str, mut object: Value) -> Result<Value, Error> {
        // A creation ignores the version, and no existing object has this one.
        object[AnyObject::METADATA][ObjectMeta::RESOURCE_VERSION] = json!("1");
        match self.api.apply(path, &object) {
            Err(Error::Refused(404, _)) => {}
            written => return written,
        }

        // The namespace is missing, or the kind has been removed.
        self.discovery.clear();
        let metadata = json!({"name": metadata_of(&object).namespace()});
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
        match self.api.post("/api/v1/namespaces", &namespace) {
            Ok(_) | Err(Error::Refused(409, _)) => self.api.apply(path, &object),
            Err(error) => Err(error),
        }
    }

    /// Deletes the object of a manifest, if it exists and is this hub's.
    pub fn delete(&mut self, manifest: &Value) -> Result<(), Failure> {
        let found = match self.read(manifest) {
            Err(Failure::Object("NameTaken" | "KindMissing", _)) => return Ok(()),
            found => found?,
        };
        self.applied.remove(&found.path);
        if let Some(object) = found.object {
            let preconditions = json!({"uid": metadata_of(&object).json()[ObjectMeta::UID]});
            let options = json!({"preconditions": preconditions, "propagationPolicy": "Background"});
            self.api.delete(&found.path, &options)?;
        }
        Ok(())
    }

    fn path(&mut self, manifest: &Value) -> Result<String, Failure> {
        let version = api_version_of(manifest);
        let kind = kind_of(manifest);
        let root = api_path(version);
        if self
            .discovery
            .get(version)
            .is_none_or(|list| resource_of(list, kind).is_none())
        {
            let list = self.api.find(&root)?.unwrap_or_default();
            self.discovery.insert(version.to_owned(), list);
        }
        let Some(resource) = self.discovery.get(version).and_then(|list| resource_of(list, kind)) else {
            let message = format!("the member has no kind {kind} in {version}");
            return Err(Failure::Object("KindMissing", message));
        };

        let metadata = metadata_of(manifest);
        let parts = [metadata.namespace(), resource.name(), metadata.name()];
        Ok(format!("{root}/namespaces/{}", parts.map(escape).join("/")))
    }

    /// Returns the resources of the nodes that take pods, and the requests of the pods on them that the hub may list.
    pub fn resource_summary(&mut self) -> Result<Value, Error> {
        let mut allocatable = Resources::default();
        let mut nodes = Vec::new();
        self.api.list("/api/v1/nodes", JSON, |node| {
            let node = Node::new(node);
            if conditions::is_true(node.status().json(), "Ready") && !node.spec().unschedulable() {
                allocatable = allocatable.plus(quantities(node.status().allocatable().json()));
                nodes.push(node.metadata().name().to_owned());
            }
        })?;

        let mut allocated = Resources::default();
        let of_namespace = |name: &String| format!("/api/v1/namespaces/{}/pods", escape(name));
        let all = self.namespaces.is_empty().then(|| "/api/v1/pods".to_owned());
        for path in self.namespaces.iter().map(of_namespace).chain(all) {
            self.api.list(&path, JSON, |pod| {
                let pod = Pod::new(pod);
                let is_on_nodes = nodes.iter().any(|node| node == pod.spec().node_name());
                if is_on_nodes && !pod_model::is_finished(pod.status().phase()) {
                    allocated = allocated.plus(requests(pod.spec().json()));
                }
            })?;
        }

        let format = |sum: Resources| {
            let cpu = quantity::format_millis(sum.milli_cpu);
            let memory = quantity::format_bytes(sum.memory);
            json!({"cpu": cpu, "memory": memory, "pods": sum.pods.to_string()})
        };
        Ok(json!({"allocatable": format(allocatable), "allocated": format(allocated)}))
    }
}

fn is_same_version(one: &Value, other: &Value) -> bool {
    let version = |object| (metadata_of(object).uid(), metadata_of(object).resource_version());
    version(one) == version(other)
}

/// Returns the parts of an object that the worker reads.
fn summary(object: &Value) -> Value {
    let fields = [
        ObjectMeta::UID.name,
        ObjectMeta::RESOURCE_VERSION.name,
        ObjectMeta::GENERATION.name,
        ObjectMeta::LABELS.name,
        ObjectMeta::DELETION_TIMESTAMP.name,
    ];
    let metadata: Value = fields
        .into_iter()
        .map(|name| (name, metadata_of(object).json()[name].clone()))
        .collect();
    json!({"apiVersion": object[AnyObject::API_VERSION], "metadata": metadata, "status": AnyObject::new(object).status()})
}
