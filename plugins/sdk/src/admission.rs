//! The admission world: changes, accepts or refuses writes before they are stored.
//!
//! An [`Admission`] policy names the requests that it reviews. [`Admission::mutate`] adds defaults to their objects or changes
//! them; [`Admission::validate`] sees the result of all mutations. Both can ask for the whole request ([`review`]), and
//! read other objects ([`cluster`]).
//!
//! ```
//! use sampan_sdk::admission::{Admission, Description, Request, Rule, Verdict, description, writes};
//! use sampan_sdk::views::DeploymentSpec;
//!
//! /// Refuses Deployments with one replica.
//! #[derive(Default)]
//! struct Redundant;
//!
//! impl Admission for Redundant {
//!     fn describe() -> Description {
//!         description("redundant", env!("CARGO_PKG_VERSION"), "Deployments have several replicas.")
//!     }
//!     fn rules(&self) -> Vec<Rule> {
//!         vec![writes(&["deployments.apps"])]
//!     }
//!     fn validate(&self, request: &Request) -> Verdict {
//!         let spec = request.object.at(&["spec"]);
//!         let replicas = DeploymentSpec::new(&spec).replicas();
//!         if replicas == 1 { Verdict::deny("use two replicas or more") } else { Verdict::allow() }
//!     }
//! }
//!
//! sampan_sdk::export_admission!(Redundant);
//!
//! let single = sampan_sdk::serde_json::json!({"spec": {"replicas": 1}});
//! let verdict = Redundant.validate(&Request::creating("deployments.apps", single));
//! assert_eq!(verdict, Verdict::deny("use two replicas or more"));
//! ```
pub mod cluster;
#[cfg(not(target_arch = "wasm32"))]
pub(crate) mod fake;
pub mod review;

pub use crate::{
    document::Document,
    lifecycle::{Description, description},
};

/// The generated bindings, for policies that implement the contract directly.
#[doc(hidden)]
pub use world_admission as bindings;
#[doc(hidden)]
pub use world_admission_02 as additions;

pub use contract::{Operation, Rule};

use crate::{Value, metadata_of};
use bindings::sampan::admission::types as contract;
use std::collections::BTreeMap;

/// A policy that reviews writes. Its answers must depend only on the request, the configuration and what it reads.
///
/// ```
/// use sampan_sdk::{admission::*, serde_json::json};
///
/// /// Gives new pods a team.
/// #[derive(Default)]
/// struct Team;
///
/// impl Admission for Team {
///     fn describe() -> Description {
///         description("team", "1.0.0", "Each pod has a team.")
///     }
///     fn rules(&self) -> Vec<Rule> {
///         vec![mutated_creations(&["pods"])]
///     }
///     fn mutate(&self, request: &mut Request) -> Result<(), String> {
///         set_default(&mut request.object, &["metadata", "labels", "team"], request.namespace.as_str());
///         Ok(())
///     }
/// }
///
/// let mut request = Request::creating("pods", json!({"metadata": {"name": "web"}}));
/// Team.mutate(&mut request).unwrap();
/// assert_eq!(request.object["metadata"]["labels"]["team"], "default");
/// ```
pub trait Admission: Default + 'static {
    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default a plugin has no configuration, and any key is refused. One
    /// that has some passes its keys to [`check_keys`](crate::check_keys) first.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Returns the requests to review.
    fn rules(&self) -> Vec<Rule>;

    /// Returns what it reads through [`cluster`], which becomes its grants: `pods`, `deployments.apps`, `*.example.com`, `*`,
    /// or a kind such as `apps/v1/Deployment`.
    fn reads(&self) -> Vec<String> {
        Vec::new()
    }

    /// Changes `request.object`. It is called for the rules with `mutates`.
    ///
    /// # Errors
    /// Returns a message for the user, and the request is refused.
    fn mutate(&self, _request: &mut Request) -> Result<(), String> {
        Ok(())
    }

    /// Accepts or refuses a request.
    fn validate(&self, _request: &Request) -> Verdict {
        Verdict::allow()
    }
}

/// Returns a rule that validates the creations and updates of resources, such as `pods` or `deployments.apps`.
///
/// ```
/// use sampan_sdk::admission::{Operation, writes};
///
/// assert_eq!(writes(&["pods"]).operations, [Operation::Create, Operation::Update]);
/// ```
pub fn writes(resources: &[&str]) -> Rule {
    Rule {
        operations: vec![Operation::Create, Operation::Update],
        resources: resources.iter().map(|resource| (*resource).to_owned()).collect(),
        mutates: false,
    }
}

/// Returns a rule that mutates and validates the new objects of resources.
///
/// ```
/// let rule = sampan_sdk::admission::mutated_creations(&["pods"]);
/// assert!(rule.mutates && rule.operations.len() == 1);
/// ```
pub fn mutated_creations(resources: &[&str]) -> Rule {
    Rule {
        operations: vec![Operation::Create],
        mutates: true,
        ..writes(resources)
    }
}

/// Sets the field at a path if it is missing, and creates the objects above it.
///
/// ```
/// use sampan_sdk::{admission::{Document, set_default}, serde_json::json};
///
/// let mut object = Document::from(json!({"spec": {"replicas": 3}}));
/// set_default(&mut object, &["spec", "replicas"], 1);
/// set_default(&mut object, &["spec", "strategy", "type"], "Recreate");
/// assert_eq!(object["spec"], json!({"replicas": 3, "strategy": {"type": "Recreate"}}));
/// ```
pub fn set_default(object: &mut Document, path: &[&str], default: impl Into<Value>) {
    if !object.at(path).is_null() {
        return;
    }
    let mut field: &mut Value = object;
    for name in path {
        if !field.is_null() && !field.is_object() {
            return;
        }
        field = &mut field[*name];
    }
    *field = default.into();
}

/// A request, as `wit/admission` describes it.
///
/// ```
/// use sampan_sdk::{admission::Request, serde_json::json};
///
/// let request = Request::creating("pods", json!({"metadata": {"name": "web"}}));
/// assert_eq!((request.namespace.as_str(), request.name.as_str()), ("default", "web"));
/// assert!(request.old_object.is_null());
/// ```
#[derive(Clone, Debug)]
pub struct Request {
    pub operation: Operation,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
    pub namespace_labels: BTreeMap<String, String>,
    pub user: String,
    pub groups: Vec<String>,
    pub dry_run: bool,
    /// Null for a deletion.
    pub object: Document,
    /// Null for a creation.
    pub old_object: Document,
}

impl Request {
    /// Returns the request that creates an object in the namespace `default`, for tests.
    pub fn creating(resource: &str, object: Value) -> Self {
        Request {
            operation: Operation::Create,
            resource: resource.to_owned(),
            subresource: String::new(),
            namespace: "default".to_owned(),
            name: metadata_of(&object).name().to_owned(),
            namespace_labels: BTreeMap::new(),
            user: "tester".to_owned(),
            groups: Vec::new(),
            dry_run: false,
            object: object.into(),
            old_object: Value::Null.into(),
        }
    }
}

impl From<contract::Request> for Request {
    fn from(request: contract::Request) -> Self {
        Request {
            operation: request.operation,
            resource: request.resource,
            subresource: request.subresource,
            namespace: request.namespace,
            name: request.name,
            namespace_labels: request.namespace_labels.into_iter().collect(),
            user: request.user,
            groups: request.groups,
            dry_run: request.dry_run,
            object: Document::new(request.object),
            old_object: Document::new(request.old_object),
        }
    }
}

/// The answer to a request.
///
/// ```
/// use sampan_sdk::admission::Verdict;
///
/// assert_eq!(Verdict::allow().denial, None);
/// assert_eq!(Verdict::warn("the tag is latest").denial, None);
/// assert_eq!(Verdict::deny("no host paths").denial.as_deref(), Some("no host paths"));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The reason why the request is refused.
    pub denial: Option<String>,
    pub warnings: Vec<String>,
}

impl Verdict {
    pub fn allow() -> Self {
        Verdict::default()
    }

    pub fn deny(reason: impl Into<String>) -> Self {
        Verdict {
            denial: Some(reason.into()),
            warnings: Vec::new(),
        }
    }

    /// Accepts the request, and shows its user a warning.
    pub fn warn(warning: impl Into<String>) -> Self {
        Verdict {
            denial: None,
            warnings: vec![warning.into()],
        }
    }
}

/// Implements `mutate` of the contract.
#[doc(hidden)]
pub fn mutated(policy: &impl Admission, request: contract::Request) -> Result<Option<String>, String> {
    let mut request = Request::from(request);
    let before = request.object.clone();
    policy.mutate(&mut request)?;
    Ok((request.object != before).then(|| request.object.to_string()))
}

/// Exports an [`Admission`] as the plugin of this crate.
/// See the example of [`admission`](crate::admission).
#[macro_export]
macro_rules! export_admission {
    ($policy:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::admission::{
                Admission,
                additions::exports::sampan::admission::declaration,
                bindings::{
                    exports::sampan::{admission::policy, lifecycle::lifecycle},
                    sampan::admission::types,
                },
            };
            std::thread_local! {
                static POLICY: std::cell::RefCell<$policy> = Default::default();
            }
            struct Export;
            impl lifecycle::Guest for Export {
                fn describe() -> lifecycle::Description {
                    let described = <$policy as Admission>::describe();
                    lifecycle::Description {
                        name: described.name,
                        version: described.version,
                        summary: described.summary,
                    }
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    let config = $crate::serde_json::from_str(&config);
                    let config = config.map_err(|error| format!("the config is not JSON: {error}"))?;
                    POLICY.with_borrow_mut(|policy| Admission::configure(policy, &config))
                }
            }
            impl policy::Guest for Export {
                fn rules() -> Vec<types::Rule> {
                    POLICY.with_borrow(Admission::rules)
                }
                fn mutate(request: types::Request) -> Result<Option<String>, String> {
                    POLICY.with_borrow(|policy| $crate::admission::mutated(policy, request))
                }
                fn validate(request: types::Request) -> types::Verdict {
                    let verdict = POLICY.with_borrow(|policy| Admission::validate(policy, &request.into()));
                    types::Verdict {
                        denial: verdict.denial,
                        warnings: verdict.warnings,
                    }
                }
            }
            impl declaration::Guest for Export {
                fn reads() -> Vec<String> {
                    POLICY.with_borrow(Admission::reads)
                }
            }
    $crate::admission::additions::export_world!(Export with_types_in $crate::admission::additions);
    $crate::admission::bindings::export_world!(Export with_types_in $crate::admission::bindings);
        };
    };
}
