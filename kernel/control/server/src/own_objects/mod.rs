//! The objects that several parts of a server write themselves. This folder imports no other, so all can use it.
pub mod cluster_object;
pub mod conditions;
pub mod first_classes;

use sampan_api::{ApiError, Object, kinds};

/// Creates an object of a cluster-scoped resource.
pub fn new_object(resource: &str, name: &str) -> Result<Object, ApiError> {
    let kind =
        kinds::of_resource(resource).ok_or_else(|| ApiError::internal(format!("unknown resource {resource}")))?;
    Ok(Object::new(kind, "", name))
}
