//! The roles of a pod's containers.
//!
//! ```
//! use pod_model::containers::{self, Role};
//! use serde_json::json;
//!
//! let spec = json!({
//!     "initContainers": [{"name": "migrate"}, {"name": "proxy", "restartPolicy": "Always"}],
//!     "containers": [{"name": "web"}],
//! });
//! let roles: Vec<Role> = containers::of_json(&spec).map(|(role, _)| role).collect();
//! assert_eq!(roles, [Role::Main, Role::Init, Role::Sidecar]);
//! let names: Vec<_> = containers::long_running(&spec).map(|container| &container["name"]).collect();
//! assert_eq!(names, ["web", "proxy"]);
//! ```
use object_views::{Container, PodSpec};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// One of `containers`.
    Main,
    /// An init container that keeps running beside all containers that start after it.
    Sidecar,
    /// An init container that ends before the next container starts.
    Init,
}

/// Returns whether an init container with this `restartPolicy` is a sidecar.
pub fn is_sidecar(restart_policy: Option<&str>) -> bool {
    restart_policy == Some("Always")
}

/// As [`is_sidecar`], for an init container in JSON.
pub fn is_json_sidecar(init: &Value) -> bool {
    is_sidecar(Container::new(init).restart_policy())
}

/// Returns the main containers and then the init containers, each with its role.
pub fn with_roles<'a, C: 'a>(
    main: impl IntoIterator<Item = &'a C>,
    init: impl IntoIterator<Item = &'a C>,
    restart_policy: impl Fn(&'a C) -> Option<&'a str>,
) -> impl Iterator<Item = (Role, &'a C)> {
    let role = move |init| {
        if is_sidecar(restart_policy(init)) {
            Role::Sidecar
        } else {
            Role::Init
        }
    };
    let main = main.into_iter().map(|container| (Role::Main, container));
    main.chain(init.into_iter().map(move |container| (role(container), container)))
}

/// As [`with_roles`], for a pod's spec.
pub fn of_json(spec: &Value) -> impl Iterator<Item = (Role, &Value)> {
    let spec = PodSpec::new(spec);
    with_roles(
        spec.containers().as_slice(),
        spec.init_containers().as_slice(),
        |init| Container::new(init).restart_policy(),
    )
}

/// Returns the main containers and then the sidecars of a pod's spec.
pub fn long_running(spec: &Value) -> impl Iterator<Item = &Value> {
    of_json(spec).filter_map(|(role, container)| (role != Role::Init).then_some(container))
}
