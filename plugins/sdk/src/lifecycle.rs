//! The description of a plugin, which all worlds share.
#[cfg(feature = "scheduler")]
pub use world_scheduler::exports::sampan::lifecycle::lifecycle::Description;

/// The record `description` of `wit/lifecycle`, for builds without the scheduler's bindings.
#[cfg(not(feature = "scheduler"))]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub name: String,
    pub version: String,
    /// One line.
    pub summary: String,
}

/// Creates the description of a policy.
///
/// ```
/// let described = sampan_sdk::scheduler::description("spread", env!("CARGO_PKG_VERSION"), "The node that is least used.");
/// assert_eq!(described.name, "spread");
/// ```
pub fn description(name: &str, version: &str, summary: &str) -> Description {
    Description {
        name: name.into(),
        version: version.into(),
        summary: summary.into(),
    }
}
