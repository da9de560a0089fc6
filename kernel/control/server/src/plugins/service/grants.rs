//! The grants of a plugin that is loaded: what the component asks for, as far as an operator has agreed to it.
use sampan_api::{
    ApiError, Object,
    plugin::{
        PluginSpec, World,
        access::{Access, AccessRequest},
    },
};
use sampan_objects::plugins::invalid;
use sampan_plugin_host::BUILTIN;

/// Returns the grants of the plugin that is replaced; the new one may have them without being asked for again.
pub fn of_former(before: Option<&Object>) -> Vec<String> {
    let before = before.filter(|before| !before.metadata.annotations.contains_key(BUILTIN));
    let spec = before.and_then(|before| before.field::<PluginSpec>("spec").ok());
    spec.unwrap_or_default().grants
}

/// Returns the grants of a plugin, given those that an operator has agreed to.
///
/// # Errors
/// `Invalid`, if the component needs more.
pub fn granted(name: &str, request: Option<&AccessRequest>, agreed: &[String]) -> Result<Vec<String>, ApiError> {
    let Some(request) = request else { return Ok(Vec::new()) };
    request.granted(agreed).map_err(|missing| refusal(name, &missing))
}

/// Returns the grants of a new version that allow more than those of the version before, and than those that the operator has
/// `given` now.
pub fn widened(former: &[String], given: &[String], grants: &[String]) -> Vec<String> {
    if former.is_empty() {
        return Vec::new();
    }
    Access::of(&[former, given].concat()).lacks(grants)
}

/// Returns what a pulled component asks for beyond the grants of its manifest. A controller that declares nothing may get
/// less than the default grants, but waits for some.
pub fn missing_in_spec(world: World, request: Option<&AccessRequest>, grants: &[String]) -> Vec<String> {
    match request {
        Some(request) if world == World::Admission || request.is_declared || grants.is_empty() => {
            Access::of(grants).lacks(&request.grants)
        }
        Some(request) => Access::of(grants).lacks(&request.to_confirm()),
        None => Vec::new(),
    }
}

/// Returns the error for grants that need the operator's consent.
pub fn refusal(name: &str, missing: &[String]) -> ApiError {
    let flags: Vec<String> = missing.iter().map(|grant| format!("--grant {grant}")).collect();
    let message = format!(
        "the component asks for {}: load it with {} if it may have that",
        missing.join(" and "),
        flags.join(" ")
    );
    invalid(name, "grants", message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::plugin::access::{all_grants, default_grants};
    use serde_json::json;

    #[test]
    fn a_new_version_keeps_the_rights_of_the_former_one() {
        let plugin = |grants: &[&str]| {
            let spec = json!({"world": "controller", "digest": "sha256:a", "grants": grants});
            Object::default().with_field("spec", &spec)
        };
        assert_eq!(of_former(None), [""; 0]);
        assert_eq!(of_former(Some(&plugin(&["read:secrets"]))), ["read:secrets"]);
        assert_eq!(of_former(Some(&plugin(&[]))), [""; 0]);
        let mut builtin = plugin(&[]);
        let annotations = &mut builtin.metadata.annotations;
        annotations.insert(BUILTIN.to_owned(), "sha256:a".to_owned());
        assert_eq!(of_former(Some(&builtin)), [""; 0]);
    }

    #[test]
    fn a_new_version_gets_no_more_without_consent() {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let (former, new) = (texts(&["read:*"]), texts(&["read:pods", "write:pods"]));
        assert_eq!(widened(&former, &[], &new), ["write:pods"]);
        assert_eq!(widened(&former, &texts(&["write:pods"]), &new), [""; 0]);
        assert_eq!(widened(&[], &[], &new), [""; 0], "a first version");
        let declared = AccessRequest::new(&texts(&["pods"]), Some((Vec::new(), texts(&["pods"]))), true);
        assert_eq!(
            missing_in_spec(World::Controller, Some(&declared), &former),
            ["write:pods"]
        );
        let silent = AccessRequest::new(&texts(&["pods"]), None, true);
        assert_eq!(missing_in_spec(World::Controller, Some(&silent), &former), [""; 0]);
        assert_eq!(missing_in_spec(World::Controller, Some(&silent), &[]), default_grants());
        assert_eq!(missing_in_spec(World::Admission, Some(&silent), &[]), silent.grants);
    }

    #[test]
    fn secrets_are_granted_by_name() {
        let request = AccessRequest::new(&["secrets".to_owned()], None, true);
        let error = granted("mine", Some(&request), &default_grants()).unwrap_err();
        let words = "load it with --grant read:secrets --grant write:secrets";
        assert!(error.to_string().contains(words), "{error}");
        assert_eq!(granted("mine", Some(&request), &all_grants()).unwrap().len(), 4);
        assert_eq!(granted("mine", None, &[]), Ok(Vec::new()));
    }
}
