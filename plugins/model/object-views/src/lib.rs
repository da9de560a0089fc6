//! Typed views of the built-in kinds. A view borrows an object's JSON, so it copies nothing, and unknown fields survive.
//!
//! ```
//! use object_views::{Deployment, DeploymentSpec, DeploymentStatus};
//! use serde_json::json;
//!
//! let mut json = json!({"spec": {"template": {"spec": {"containers": [{"name": "web"}]}}}});
//! let spec = Deployment::new(&json).spec();
//! assert_eq!(spec.replicas(), 1, "the schema's default");
//! assert!(!spec.paused() && !spec.has(DeploymentSpec::PAUSED));
//! assert!(spec.template().spec().containers().iter().any(|container| container.name() == "web"));
//!
//! // A constant names each field, for writes.
//! json[Deployment::SPEC][DeploymentSpec::REPLICAS] = json!("three");
//! assert_eq!(Deployment::checked(&json).unwrap_err().to_string(), "spec.replicas: expected an integer");
//!
//! // A status has a builder. `None` is null, which removes the field in a patch.
//! let status = DeploymentStatus::builder().replicas(3).ready_replicas(None::<i64>).build();
//! assert_eq!(status, json!({"replicas": 3, "readyReplicas": null}));
//! ```
//!
//! | in the schema | the method returns | if the field is absent |
//! |---|---|---|
//! | a type with fields | its view | a view of null, so that calls chain |
//! | a text, number or boolean | `&str`, `i64` or `bool` | the schema's default, or else `""`, 0 or false |
//! | the same without a default, where Kubernetes tells absent from zero | an `Option` | `None` |
//! | a time | `Option<&str>` | `None` |
//! | a list or a map | [`List`] or [`Map`] | an empty one |
//! | a quantity, or any JSON | `&Value` | null |
//!
//! A value of the wrong type reads as absent. Where that would lift a restriction or cause a deletion, make the view with
//! `checked` in place of `new`.
//!
//! [`declare!`] makes views of other formats, such as a custom resource.
mod any_object;
mod collections;
mod declare;
mod discovery;
mod field;
mod generated;
mod input;
mod macros;
mod shape;
mod view;

pub use any_object::{AnyObject, api_version_of, kind_of, metadata_of};
pub use collections::{List, Map};
pub use discovery::{APIResource, APIResourceList};
pub use field::Field;
pub use generated::*;
pub use input::Input;
#[doc(hidden)]
pub use serde_json::Value as Json;
pub use shape::{Shape, WrongType};
pub use view::{IntOrString, View};
