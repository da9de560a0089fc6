//! Grants of controllers and admission plugins, such as `read:pods` and `write:configmaps`. `*` and `*.GROUP` do not include
//! Secrets, nor writing roles and bindings or the configuration of admission: these must be named.
use crate::{definition, is_name, kinds, pod_model::well_known::MAINTENANCES, rbac};
use std::{collections::BTreeSet, fmt};

const SECRETS: &str = "secrets";
const EVERY: &str = "*";

/// From this feature level on, a controller without grants may do nothing. Servers of lower levels give it [`all_grants`].
pub const EXPLICIT_GRANTS_LEVEL: u32 = 14;

/// The kind of access that a grant allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessVerb {
    Read,
    Write,
}

impl fmt::Display for AccessVerb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AccessVerb::Read => "read",
            AccessVerb::Write => "write",
        })
    }
}

/// Returns the verb and the resource of a grant.
fn parts(grant: &str) -> Option<(AccessVerb, &str)> {
    match grant.split_once(':')? {
        ("read", resource) => Some((AccessVerb::Read, resource)),
        ("write", resource) => Some((AccessVerb::Write, resource)),
        _ => None,
    }
}

/// Returns whether built-in or custom resources can have a group.
fn is_group(group: &str) -> bool {
    is_name(group) && (group.contains('.') || kinds::all().iter().any(|kind| kind.group() == group))
}

/// A text that no plugin of its world can be granted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum GrantError {
    #[error("\"{0}\" cannot be granted: expected read:RESOURCE or write:RESOURCE, as in read:secrets")]
    Malformed(String),
    #[error("\"{0}\" cannot be granted: the resource is \"{1}\"")]
    ShortName(String, &'static str),
    #[error("\"{0}\" cannot be granted: {1}")]
    UnknownResource(String, crate::ApiError),
    #[error(
        "\"{0}\" cannot be granted to a storage driver: expected mount:nfs, or fuse: and the absolute path of a program, as in \
         fuse:/usr/bin/sshfs"
    )]
    NoMount(String),
}

/// Checks a grant.
///
/// # Errors
/// If the grant is not `read:RESOURCE` or `write:RESOURCE`, or RESOURCE is not the full name of a resource.
pub fn check_grant(grant: &str) -> Result<(), GrantError> {
    let Some((_, resource)) = parts(grant) else {
        return Err(GrantError::Malformed(grant.to_owned()));
    };
    let is_pattern = resource == EVERY || resource.strip_prefix("*.").is_some_and(is_group);
    if is_pattern || kinds::of_resource(resource).is_some() || definition::is_custom_resource(resource) {
        return Ok(());
    }
    Err(match kinds::of_name(resource) {
        Ok(kind) => GrantError::ShortName(grant.to_owned(), kind.resource),
        Err(error) => GrantError::UnknownResource(grant.to_owned(), error),
    })
}

/// Returns whether a grant needs the operator's consent. It does if `*` would not include it.
fn needs_consent(grant: &str) -> bool {
    parts(grant).is_some_and(|(verb, resource)| must_be_named(verb, resource))
}

fn must_be_named(verb: AccessVerb, resource: &str) -> bool {
    // A webhook sees every Secret that is written, and can change every binding.
    let grants_rights = rbac::is_resource(resource) || resource.ends_with(".admissionregistration.k8s.io");
    // The status of a Maintenance says when its command runs as root.
    let is_delicate = grants_rights || resource == MAINTENANCES;
    resource == SECRETS || (verb == AccessVerb::Write && is_delicate)
}

/// Returns the grants of a controller that does not say what it needs: everything but Secrets.
pub fn default_grants() -> Vec<String> {
    vec![format!("read:{EVERY}"), format!("write:{EVERY}")]
}

/// Returns the grants that allow everything.
pub fn all_grants() -> Vec<String> {
    let mut grants = default_grants();
    grants.extend([format!("read:{SECRETS}"), format!("write:{SECRETS}")]);
    grants
}

/// The resources that a controller may read, and those that it may write. By default both are all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// `None` if there is no restriction.
    granted: Option<Vec<(AccessVerb, String)>>,
}

impl Access {
    /// Reads the grants of a Plugin object. A grant that cannot be read allows nothing.
    pub fn of(grants: &[String]) -> Self {
        let granted = grants.iter().filter_map(|grant| parts(grant));
        Access {
            granted: Some(granted.map(|(verb, resource)| (verb, resource.to_owned())).collect()),
        }
    }

    pub fn allows(&self, verb: AccessVerb, resource: &str) -> bool {
        let group = resource.split_once('.').map(|(_, group)| group);
        let includes = |known: &str| known == EVERY || (group.is_some() && known.strip_prefix("*.") == group);
        let covers = |known: &str| known == resource || (includes(known) && !must_be_named(verb, resource));
        let Some(granted) = &self.granted else { return true };
        granted.iter().any(|(known, of)| *known == verb && covers(of))
    }

    /// Returns those of the grants that allow more than this.
    pub fn lacks(&self, grants: &[String]) -> Vec<String> {
        let is_lacking = |grant: &&String| parts(grant).is_some_and(|(verb, resource)| !self.allows(verb, resource));
        grants.iter().filter(is_lacking).cloned().collect()
    }

    /// Returns whether nothing is restricted.
    pub fn is_everything(&self) -> bool {
        self.granted.is_none()
    }
}

/// The grants that a component asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessRequest {
    pub grants: Vec<String>,
    /// True if the component declares everything that it needs.
    pub is_declared: bool,
    /// True if Secrets need the operator's consent. A component of a contract without declarations gets what it
    /// watches.
    pub needs_consent: bool,
}

impl AccessRequest {
    /// Returns the request of a component that watches these resources. `declared` has the resources that it reads and
    /// those that it writes, if it says so.
    pub fn new(watched: &[String], declared: Option<(Vec<String>, Vec<String>)>, needs_consent: bool) -> Self {
        let is_declared = declared.is_some();
        let watches_secrets = watched.iter().any(|resource| resource == EVERY || resource == SECRETS);
        let mut grants = BTreeSet::new();
        match declared {
            Some((reads, writes)) => {
                grants.extend(watched.iter().chain(&reads).map(|resource| format!("read:{resource}")));
                grants.extend(writes.iter().map(|resource| format!("write:{resource}")));
                if watches_secrets {
                    grants.insert(format!("read:{SECRETS}"));
                }
            }
            None if watches_secrets => grants.extend(all_grants()),
            None => grants.extend(default_grants()),
        }
        AccessRequest {
            grants: grants.into_iter().collect(),
            is_declared,
            needs_consent,
        }
    }

    /// Returns the grants that need the operator's consent.
    pub fn to_confirm(&self) -> Vec<String> {
        let sensitive = self.grants.iter().filter(|grant| needs_consent(grant));
        sensitive.filter(|_| self.needs_consent).cloned().collect()
    }

    /// Returns the grants of the component, given those that the operator has agreed to. A component that declares what
    /// it needs gets nothing else.
    ///
    /// # Errors
    /// The grants that it needs and that the operator has not agreed to.
    pub fn granted(&self, agreed: &[String]) -> Result<Vec<String>, Vec<String>> {
        let mut missing = self.to_confirm();
        missing.retain(|grant| !agreed.contains(grant));
        if !missing.is_empty() {
            return Err(missing);
        }
        let mut grants = self.grants.clone();
        if !self.is_declared {
            let more = agreed.iter().filter(|grant| !self.grants.contains(grant));
            grants.extend(more.cloned());
        }
        grants.sort();
        grants.dedup();
        Ok(grants)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use AccessVerb::{Read, Write};

    fn texts(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn secrets_must_be_named() {
        let usual = Access::of(&default_grants());
        assert!(usual.allows(Read, "pods") && usual.allows(Write, "deployments.apps"));
        assert!(!usual.allows(Read, "secrets") && !usual.allows(Write, "secrets") && !usual.is_everything());
        let one = Access::of(&texts(&["read:secrets", "write:configmaps"]));
        assert!(one.allows(Read, "secrets") && one.allows(Write, "configmaps"));
        assert!(!one.allows(Write, "secrets") && !one.allows(Read, "configmaps"));
        let everything = Access::default();
        assert!(everything.allows(Read, "secrets") && everything.is_everything());
        assert!(!Access::of(&texts(&["secrets"])).allows(Read, "pods"));
        assert!(Access::of(&all_grants()).allows(Write, "secrets"));
    }

    #[test]
    fn writing_roles_must_be_named_and_agreed_to() {
        let grant = format!("write:{}", rbac::ROLE_BINDINGS);
        let usual = Access::of(&all_grants());
        assert!(usual.allows(Read, rbac::ROLE_BINDINGS) && !usual.allows(Write, rbac::ROLE_BINDINGS));
        let request = AccessRequest::new(&[], Some((Vec::new(), texts(&[rbac::ROLE_BINDINGS]))), true);
        assert_eq!(request.granted(&[]), Err(vec![grant.clone()]));
        assert!(Access::of(&request.granted(&[grant]).unwrap()).allows(Write, rbac::ROLE_BINDINGS));
    }

    #[test]
    fn a_group_includes_only_its_own_resources_that_need_no_consent() {
        let group = Access::of(&texts(&[
            "read:*.example.com",
            "write:*.rbac.authorization.k8s.io",
            "read:*.",
        ]));
        assert!(group.allows(Read, "widgets.example.com") && !group.allows(Read, "widgets.more.example.com"));
        assert!(!group.allows(Write, rbac::ROLES) && !group.allows(Read, "secrets") && !group.allows(Read, "*"));
        let checked =
            ["read:*.apps", "read:*.example.com", "read:*.aps", "read:*."].map(|one| check_grant(one).is_ok());
        assert_eq!(checked, [true, true, false, false]);
        assert!(!Access::of(&[]).allows(Read, "pods"));
    }

    #[test]
    fn writing_webhooks_must_be_named() {
        let webhooks = "mutatingwebhookconfigurations.admissionregistration.k8s.io";
        assert!(!Access::of(&all_grants()).allows(Write, webhooks) && needs_consent(&format!("write:{webhooks}")));
    }

    #[test]
    fn no_wildcard_lets_a_plugin_steer_a_maintenance() {
        let wide = Access::of(&texts(&["write:*", "write:*.sampan.dev"]));
        assert!(!wide.allows(Write, MAINTENANCES) && needs_consent(&format!("write:{MAINTENANCES}")));
    }

    #[test]
    fn grants_name_a_verb_and_a_known_resource() {
        for good in ["read:secrets", "write:*", "read:deployments.apps"] {
            assert_eq!(check_grant(good), Ok(()));
        }
        for (wrong, words) in [
            ("wasi:clocks", "expected read:RESOURCE"),
            ("secrets", "expected read:RESOURCE"),
            ("read:secret", "the resource is \"secrets\""),
            ("read:gadgets", "no resource type \"gadgets\""),
        ] {
            let error = check_grant(wrong).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_declaration_is_all_that_a_component_gets_and_secrets_need_consent() {
        let watched = texts(&["ingresses.networking.k8s.io"]);
        let declared = (texts(&["secrets"]), texts(&["configmaps"]));
        let request = AccessRequest::new(&watched, Some(declared), true);
        assert_eq!(request.granted(&[]), Err(texts(&["read:secrets"])));
        let agreed = texts(&["read:secrets", "write:secrets"]);
        assert_eq!(
            request.granted(&agreed),
            Ok(texts(&[
                "read:ingresses.networking.k8s.io",
                "read:secrets",
                "write:configmaps"
            ]))
        );
    }

    /// Components of the contract 0.1, which has no declarations.
    #[test]
    fn a_released_component_gets_what_it_watches_and_everything_but_secrets() {
        let request = |watched: &str| AccessRequest::new(&texts(&[watched]), None, false);
        assert_eq!(request("pods").granted(&[]), Ok(default_grants()));
        let secrets = Access::of(&request("secrets").granted(&[]).unwrap());
        assert!(secrets.allows(Read, "secrets") && secrets.allows(Write, "pods"));
        let more = request("pods").granted(&texts(&["read:secrets"])).unwrap();
        assert!(Access::of(&more).allows(Read, "secrets"));
        // A component of 0.2 that declares nothing must still ask for Secrets.
        let asks = AccessRequest::new(&texts(&["*"]), None, true);
        assert_eq!(asks.granted(&[]), Err(texts(&["read:secrets", "write:secrets"])));
    }
}
