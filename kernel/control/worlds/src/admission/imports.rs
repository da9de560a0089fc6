//! The host's side of the interfaces `review` and `cluster`.
use crate::admission::{
    Request,
    additions::sampan::admission::{
        cluster::{self, Kind, Query, ReadError},
        review,
    },
    cluster::{Cluster, Reader, without_managers},
};
use sampan_api::Object;
use std::sync::Arc;

/// What a plugin of contract 0.2 can ask for during a call.
#[derive(Clone)]
pub struct Context {
    /// An AdmissionRequest in JSON, with a uid and without the objects.
    pub attributes: Arc<str>,
    pub namespace: Option<Arc<Object>>,
    pub is_audit: bool,
    /// The time of the request, in milliseconds since 1970.
    pub time_ms: u64,
    pub cluster: Arc<dyn Cluster>,
    pub grants: Vec<String>,
}

/// Empty between calls.
#[derive(Default)]
pub struct Imports(Option<Call>);

struct Call {
    admission_request: String,
    namespace: Option<Arc<Object>>,
    is_audit: bool,
    reader: Reader,
}

impl Imports {
    pub fn new(context: Context, request: &Request) -> Self {
        // The objects are text already, and parsing them would take longer than most policies.
        let attributes = context.attributes.strip_suffix('}').unwrap_or_default();
        let [object, old] = [&request.object, &request.old_object].map(|json| json.as_deref().unwrap_or("null"));
        // The adapter of Kubewarden's policies finds the time by its place at the end.
        let time = format!(",\"timeMs\":{}}}", context.time_ms);
        Imports(Some(Call {
            admission_request: [attributes, ",\"object\":", object, ",\"oldObject\":", old, &time].concat(),
            namespace: context.namespace,
            is_audit: context.is_audit,
            reader: Reader::new(context.cluster, &context.grants),
        }))
    }

    fn call(&self) -> wasmtime::Result<&Call> {
        let outside = || wasmtime::Error::msg("the request and the cluster can be read only in mutate and validate");
        self.0.as_ref().ok_or_else(outside)
    }
}

impl review::Host for Imports {
    fn admission_request(&mut self) -> wasmtime::Result<String> {
        Ok(self.call()?.admission_request.clone())
    }

    fn namespace_object(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.call()?.namespace.as_deref().cloned().map(without_managers))
    }

    fn is_audit(&mut self) -> wasmtime::Result<bool> {
        Ok(self.call()?.is_audit)
    }
}

/// A trap, or what the plugin gets.
type Read<T> = wasmtime::Result<Result<T, ReadError>>;

impl cluster::Host for Imports {
    fn kinds(&mut self) -> wasmtime::Result<Vec<Kind>> {
        Ok(self.call()?.reader.kinds())
    }

    fn get(&mut self, kind: Kind, namespace: String, name: String) -> Read<Option<String>> {
        Ok(self.call()?.reader.get(&kind, &namespace, &name))
    }

    fn list(&mut self, kind: Kind, query: Query) -> Read<Vec<String>> {
        Ok(self.call()?.reader.list(&kind, &query))
    }

    fn revision(&mut self, kind: Kind) -> Read<u64> {
        Ok(self.call()?.reader.revision(&kind))
    }

    fn is_allowed(&mut self, spec: String) -> Read<bool> {
        Ok(self.call()?.reader.is_allowed(&spec))
    }
}
