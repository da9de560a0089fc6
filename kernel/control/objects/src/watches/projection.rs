//! The fields of objects that a client asks for.
use super::hash::hash;
use sampan_api::{ApiError, Object};
use serde_json::Value;
use std::sync::Arc;

const MAX_PATHS: usize = 64;
const MAX_PATH_BYTES: usize = 256;

const ALWAYS: &[&str] = &[
    "apiVersion",
    "kind",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "metadata.resourceVersion",
    "metadata.creationTimestamp",
];

/// Paths such as `spec.containers.ports`, in which a list stands for its items. Without any, objects stay whole.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Projection {
    /// The same for equal paths.
    pub id: u64,
    paths: Option<Arc<[String]>>,
    /// The JSON lacks the revision, so that it stays the base of a patch over changes that are not sent.
    pub omits_revision: bool,
}

impl Projection {
    /// # Errors
    /// `BadRequest` for too many paths, or a malformed one.
    pub fn parse(paths: &[String]) -> Result<Self, ApiError> {
        let is_malformed = |path: &String| path.len() > MAX_PATH_BYTES || path.split('.').any(str::is_empty);
        if paths.len() > MAX_PATHS || paths.iter().any(is_malformed) {
            return Err(ApiError::bad_request(format!(
                "the fields of a watch must be at most {MAX_PATHS} paths such as status.podIP, each of at most {MAX_PATH_BYTES} bytes"
            )));
        }
        Ok(Projection {
            id: hash(paths),
            paths: (!paths.is_empty()).then(|| paths.into()),
            omits_revision: false,
        })
    }

    pub fn omitting_revision(self, omits_revision: bool) -> Self {
        Projection {
            id: hash((self.id, omits_revision)),
            omits_revision,
            ..self
        }
    }

    pub fn is_whole(&self) -> bool {
        self.paths.is_none()
    }

    pub fn json(&self, object: &Object) -> Vec<u8> {
        let Some(paths) = &self.paths else {
            return object.to_json();
        };
        let paths = paths.iter().map(String::as_str).chain(ALWAYS.iter().copied());
        let mut value = object.to_value();
        retain(&mut value, &Vec::from_iter(paths));
        value.to_string().into_bytes()
    }
}

fn retain(value: &mut Value, paths: &[&str]) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| retain(item, paths)),
        Value::Object(fields) => fields.retain(|name, field| {
            if paths.contains(&name.as_str()) {
                return true;
            }
            let inner = paths
                .iter()
                .filter_map(|path| path.strip_prefix(name.as_str())?.strip_prefix('.'));
            let inner = Vec::from_iter(inner);
            retain(field, &inner);
            !inner.is_empty()
        }),
        _ => {}
    }
}
