//! Declarations of a controller besides its watches: what it reads and writes, and which objects matter to it.
use super::{Controller, Watch, bindings_02::exports::sampan::controller0_2_0::declaration};

/// The resources that a controller reads and writes, named as in `pods` or `deployments.apps`; `*` stands for all
/// resources but Secrets, which must be named.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Besides the resources of [`Controller::watches`].
    pub reads: &'static [&'static str],
    pub writes: &'static [&'static str],
}

/// A filter of watched objects. A change of an object triggers the controller only if the object matches, or matched
/// before the change. Of several filters for a resource one must match.
///
/// ```
/// use sampan_sdk::controller::Predicate;
///
/// let mirrored = Predicate::labels("configmaps", "example.com/mirror");
/// let failed = Predicate::fields("pods", "status.phase=Failed");
/// assert_eq!((mirrored.field_selector, failed.label_selector), ("", ""));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Predicate {
    pub resource: &'static str,
    /// As on command lines: `app=web,tier in (a,b),!canary`.
    pub label_selector: &'static str,
    /// As on command lines: `status.phase=Running`.
    pub field_selector: &'static str,
}

impl Predicate {
    /// Selects the objects of a resource by their labels. `example.com/mirror` selects those that have this label.
    pub const fn labels(resource: &'static str, selector: &'static str) -> Self {
        Predicate {
            resource,
            label_selector: selector,
            field_selector: "",
        }
    }

    /// Selects the objects of a resource by their fields.
    pub const fn fields(resource: &'static str, selector: &'static str) -> Self {
        Predicate {
            resource,
            label_selector: "",
            field_selector: selector,
        }
    }
}

/// Returns the declaration of a controller in the types of the contract.
pub fn access<C: Controller>() -> Option<declaration::Rules> {
    let owned = |resources: &[&str]| resources.iter().map(|resource| (*resource).to_owned()).collect();
    C::access().map(|access| declaration::Rules {
        reads: owned(access.reads),
        writes: owned(access.writes),
    })
}

/// Returns the predicates of a controller in the types of the contract.
pub fn predicates<C: Controller>() -> Vec<declaration::Predicate> {
    let predicate = |predicate: Predicate| declaration::Predicate {
        resource: predicate.resource.to_owned(),
        label_selector: predicate.label_selector.to_owned(),
        field_selector: predicate.field_selector.to_owned(),
    };
    C::predicates().into_iter().map(predicate).collect()
}

/// Returns the first resource that a controller uses without having declared it. `used` has the resources that it read
/// and those that it wrote.
pub(crate) fn undeclared<C: Controller>(read: &[String], written: &[String]) -> Option<String> {
    let access = C::access()?;
    let watched: Vec<&str> = C::watches().into_iter().map(Watch::resource).collect();
    let covers = |known: &&str, resource: &str| *known == resource || (*known == "*" && resource != "secrets");
    let reads = |resource: &&String| watched.iter().chain(access.reads).any(|known| covers(known, resource));
    let writes = |resource: &&String| access.writes.iter().any(|known| covers(known, resource));
    let read = read.iter().find(|resource| !reads(resource));
    let written = written.iter().find(|resource| !writes(resource));
    let read = read.map(|resource| format!("it reads {resource}"));
    read.or_else(|| written.map(|resource| format!("it writes {resource}")))
}
