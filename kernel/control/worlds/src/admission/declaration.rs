//! The declaration of a plugin: the requests that it reviews, and what it reads.
use crate::admission::{Operation, Rule};
use sampan_api::{
    definition, kinds,
    plugin::access::{AccessRequest, GrantError, check_grant},
};
use sampan_sandbox::Loaded;
use std::collections::BTreeSet;

pub const REVIEW: &str = "sampan:admission/review@0.2.0";
pub const CLUSTER: &str = "sampan:admission/cluster@0.2.0";

/// Returns the requests that a plugin reviews; none for one of another world.
pub fn rules(loaded: &Loaded) -> &[Rule] {
    loaded.details::<Vec<Rule>>().map(Vec::as_slice).unwrap_or_default()
}

/// Returns whether the calls of a plugin need a [`Context`](crate::admission::Context).
pub fn needs_context(loaded: &Loaded) -> bool {
    loaded.imports(REVIEW) || loaded.imports(CLUSTER)
}

impl Rule {
    /// `resource` has its group: `deployments.apps`.
    pub fn matches(&self, operation: Operation, resource: &str, subresource: &str) -> bool {
        let is = |pattern: &str, name: &str| pattern == "*" || pattern == name;
        let names = |pattern: &String| {
            let (whole, below) = split(pattern, '/');
            let wanted = split(whole, '.');
            let found = split(resource, '.');
            (whole == "*" || (is(wanted.0, found.0) && is(wanted.1, found.1))) && is(below, subresource)
        };
        self.operations.contains(&operation) && self.resources.iter().any(names)
    }
}

/// Returns a resource of the rules if none of theirs can exist. Some may not, since foreign rules pair all groups with all
/// resources.
pub fn unknown_resource(rules: &[Rule]) -> Option<&str> {
    let mut names = rules
        .iter()
        .flat_map(|rule| &rule.resources)
        .map(|pattern| split(pattern, '/').0);
    let can_exist =
        |name: &str| name.contains('*') || kinds::of_resource(name).is_some() || definition::is_custom_resource(name);
    names.clone().next().filter(|_| !names.any(can_exist))
}

fn split(text: &str, separator: char) -> (&str, &str) {
    text.split_once(separator).unwrap_or((text, ""))
}

/// Returns the grants for what a plugin reads. An operator may add others, since a policy's data may decide what it needs.
pub fn access_request(reads: &[String]) -> Result<AccessRequest, GrantError> {
    let grants: BTreeSet<String> = reads.iter().map(|read| grant_for(read)).collect::<Result<_, _>>()?;
    Ok(AccessRequest {
        grants: grants.into_iter().collect(),
        is_declared: false,
        needs_consent: true,
    })
}

fn grant_for(read: &str) -> Result<String, GrantError> {
    let grant = match read.rsplit_once('/') {
        None => format!("read:{read}"),
        // Only its definition has the plural, and that may not exist yet.
        Some((version, kind)) if definition::is_custom_kind(version, kind) => {
            format!("read:*.{}", definition::group_of(version))
        }
        Some((version, kind)) => {
            let unknown = |error| GrantError::UnknownResource(read.to_owned(), error);
            format!("read:{}", kinds::of_manifest(version, kind).map_err(unknown)?.resource)
        }
    };
    check_grant(&grant).map(|()| grant)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_names_groups_and_subresources() {
        let requests = [
            ("pods", ""),
            ("pods", "exec"),
            ("pods.example.com", ""),
            ("jobs.batch", ""),
        ];
        for (pattern, expected) in [
            ("pods", [true, false, false, false]),
            ("pods/*", [true, true, false, false]),
            ("pods.*", [true, false, true, false]),
            ("*", [true, false, true, true]),
            ("*/exec", [false, true, false, false]),
            ("*.", [true, false, false, false]),
            ("*.batch", [false, false, false, true]),
            ("*.com", [false; 4]),
        ] {
            let rule = Rule {
                operations: vec![Operation::Create],
                resources: vec![pattern.to_owned()],
                mutates: false,
            };
            let found = requests.map(|(resource, below)| rule.matches(Operation::Create, resource, below));
            assert_eq!(found, expected, "{pattern}");
            assert!(!rule.matches(Operation::Update, "pods", ""));
        }
    }

    #[test]
    fn rules_must_name_a_resource_that_can_exist() {
        let passes = |names: &str| {
            let rule = Rule {
                operations: Vec::new(),
                resources: names.split(' ').map(str::to_owned).collect(),
                mutates: false,
            };
            unknown_resource(&[rule]).is_none()
        };
        assert_eq!(
            ["pods.apps pods/exec", "*.", "widgets.example.com"].map(passes),
            [true; 3]
        );
        assert_eq!(["configmap", "ConfigMap", "pods.v1 pods.apps"].map(passes), [false; 3]);
    }

    #[test]
    fn kinds_become_grants() {
        let reads = ["apps/v1/Deployment", "example.com/v1/Widget", "v1/Secret", "secrets"].map(str::to_owned);
        let request = access_request(&reads).unwrap();
        assert_eq!(
            request.grants,
            ["read:*.example.com", "read:deployments.apps", "read:secrets"]
        );
        assert_eq!(request.to_confirm(), ["read:secrets"]);
        assert!(grant_for("v1/Deployment").is_err() && grant_for("pod").is_err());
    }
}
