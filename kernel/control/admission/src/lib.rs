//! The admission chain: the policies, plugins and webhooks that may change or refuse a write. Calls and plans pass the same
//! chain; `docs/reference/admission.md` has its order and exemptions.
//!
//! `chain` calls the steps, and a step sees only the `review` of one request and its own configuration.
mod actions;
mod attributes;
mod causes;
mod chain;
mod configuration;
mod error;
mod expressions;
mod kinds;
mod long_calls;
mod matching;
mod mutating_policies;
mod new_pods;
mod plans;
mod plugin_audit;
mod plugin_context;
mod plugins;
mod pod_security;
mod policies;
mod request;
pub mod restart_on_change;
mod review;
pub mod scale;
pub mod signing_requests;
pub mod type_checking;
mod validating_policies;
mod versions;
mod webhook_answer;
mod webhooks;

pub use chain::{Admission, Chain};
pub use configuration::{ConfigurationCache, check};
pub use new_pods::eviction_seconds_of_plugin;
pub use plans::Author;
pub use plugin_audit::PluginAudit;
pub use plugins::{AdmissionPlugins, POD_SECURITY_SLOT};
pub use request::{Operation, Request};
