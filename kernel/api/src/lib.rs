//! Objects, keys, selectors, revisions, plans, and the gRPC protocol.
//!
//! Nothing in this crate does I/O, reads the clock or uses random numbers.
pub mod acme;
pub mod allowed_hosts;
#[cfg(feature = "rpc")]
mod codec;
pub mod decode;
pub mod definition;
pub mod dormant;
pub mod dual_stack;
pub mod duration;
pub mod error;
pub mod failures;
pub mod fields;
pub mod framing;
pub mod image;
pub mod ingress_annotations;
pub mod ingress_limits;
pub mod ingress_references;
pub mod json;
pub mod json_schema;
pub mod key;
pub mod kinds;
pub mod local_call;
#[cfg(feature = "rpc")]
pub mod local_watch;
pub mod log_filter;
pub mod meta;
pub mod network_settings;
pub mod object;
pub mod plan;
pub mod plugin;
pub mod quantity;
pub mod quota;
pub mod ranges;
pub mod rbac;
pub mod rest;
pub mod rpc;
pub mod runtime_class;
pub mod selector;
pub mod service_account;
mod shared;
pub mod storage;
pub mod time;
pub mod uid_digest;
pub mod version;
pub mod wasm_annotations;
pub mod watch_delay;
pub mod watch_patch;

pub use error::{ApiError, Cause, Reason};
pub use fields::Fields;
pub use key::{Key, is_name};
pub use kinds::KindInfo;
pub use meta::{Meta, OwnerReference};
pub use node_selector;
pub use object::Object;
pub use object_views as views;
pub use plan::{Operation, Plan, Write};
pub use pod_model;
pub use selector::{FieldSelector, LabelSelector, Selection};
pub use shared::Shared;

/// The cluster's revision. Each committed plan that changes something increases it by one. It starts at 0.
pub type Revision = u64;

/// The feature level of this build. `sampan_state::features` has the features of each level.
pub const FEATURE_LEVEL: u32 = 14;

/// The namespace of requests that name none.
pub const DEFAULT_NAMESPACE: &str = "default";

/// A host name in every server's certificate, for clients that accept any server.
pub const SERVERS_HOST: &str = "servers.sampan";

/// Limit of an object's JSON in bytes. It is etcd's limit, as in Kubernetes.
pub const MAX_OBJECT_BYTES: usize = 1_572_864;

/// Label of a Job's pods with its uid, by which the Job selects them.
pub const JOB_UID_LABEL: &str = "batch.kubernetes.io/controller-uid";
