//! The restrictions that only some nodes and runtimes can enforce. A container starts only if its node vouches for each of its own.
//!
//! Nothing is enforced unless the node lists it, and a new field of a security context does not compile until it is classed here.
//!
//! Keeps the invariant N5 of `docs/internals/node.md`.
use super::{
    ConfigError,
    security::{self, AppArmorRequest},
};
use k8s_openapi::api::core::v1::{Container, Pod, PodSecurityContext, SELinuxOptions, SecurityContext};
use sampan_api::pod_model::well_known::{EGRESS_BANDWIDTH, INGRESS_BANDWIDTH};

/// The type by which a container asks to be free of SELinux.
const UNCONFINED_TYPE: &str = "spc_t";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restriction {
    /// The type `RuntimeDefault`.
    DefaultAppArmorProfile,
    /// The type `Localhost`.
    OwnAppArmorProfile,
    /// The type `Localhost`. Every runtime has the default filter.
    OwnSeccompProfile,
    SeLinuxLabel,
    Sysctls,
    Bandwidth,
}

impl Restriction {
    /// Says what is asked for, and what it takes.
    fn refusal(self) -> &'static str {
        match self {
            Restriction::DefaultAppArmorProfile => {
                "the AppArmor profile RuntimeDefault: this node lacks AppArmor or apparmor_parser. See `sampan doctor`, choose \
                 another node, or leave the profile out"
            }
            Restriction::OwnAppArmorProfile => {
                "an AppArmor profile of the type Localhost: it needs a Linux container on a node with AppArmor. Give a Wasm \
                 container the type RuntimeDefault"
            }
            Restriction::OwnSeccompProfile => {
                "a seccomp profile of the type Localhost: it needs a Linux container. Give a Wasm container the type RuntimeDefault"
            }
            Restriction::SeLinuxLabel => {
                "seLinuxOptions: this node enforces SELinux, and Sampan gives containers no label. Leave the field out"
            }
            Restriction::Sysctls => "sysctls: they need root. Run `sampan up` as root, or leave them out",
            Restriction::Bandwidth => "a limit of bandwidth: it needs root. Run `sampan up` as root, or leave it out",
        }
    }
}

/// Checks that all restrictions of a container are among the `enforced` ones.
///
/// # Errors
/// With the first that is not, or if a security context is invalid.
pub fn check(pod: &Pod, container: &Container, enforced: impl Fn(Restriction) -> bool) -> Result<(), ConfigError> {
    match requested(pod, container)?.into_iter().find(|one| !enforced(*one)) {
        Some(one) => Err(ConfigError::config(format!("cannot enforce {}", one.refusal()))),
        None => Ok(()),
    }
}

/// Returns the restrictions that a container asks for.
///
/// # Errors
/// If a security context is invalid.
pub fn requested(pod: &Pod, container: &Container) -> Result<Vec<Restriction>, ConfigError> {
    let settings = security::settings(pod, container)?;
    let apparmor = security::apparmor(pod, container)?;

    let of_pod = pod.spec.as_ref().and_then(|spec| spec.security_context.clone());
    let PodSecurityContext {
        se_linux_options: label_of_pod,
        sysctls,
        // In `settings` and `apparmor`. Each runtime applies the users and groups, or refuses them.
        app_armor_profile: _,
        seccomp_profile: _,
        fs_group: _,
        run_as_group: _,
        run_as_non_root: _,
        run_as_user: _,
        supplemental_groups: _,
        supplemental_groups_policy: _,
        // These restrict nothing on Linux.
        fs_group_change_policy: _,
        se_linux_change_policy: _,
        windows_options: _,
    } = of_pod.unwrap_or_default();

    let SecurityContext {
        se_linux_options: own_label,
        // In `settings` and `apparmor`, as above.
        allow_privilege_escalation: _,
        app_armor_profile: _,
        capabilities: _,
        privileged: _,
        proc_mount: _,
        read_only_root_filesystem: _,
        run_as_group: _,
        run_as_non_root: _,
        run_as_user: _,
        seccomp_profile: _,
        windows_options: _,
    } = container.security_context.clone().unwrap_or_default();

    let has_label = own_label.or(label_of_pod).is_some_and(|label| confines(&label)) && !settings.privileged;
    let has_annotation = |name: &str| pod.metadata.annotations.iter().any(|all| all.contains_key(name));
    let all = [
        (
            Restriction::DefaultAppArmorProfile,
            apparmor == AppArmorRequest::RuntimeDefault,
        ),
        (
            Restriction::OwnAppArmorProfile,
            matches!(apparmor, AppArmorRequest::Localhost(_)),
        ),
        (Restriction::OwnSeccompProfile, settings.seccomp_profile.is_some()),
        (Restriction::SeLinuxLabel, has_label),
        (Restriction::Sysctls, sysctls.is_some_and(|all| !all.is_empty())),
        (
            Restriction::Bandwidth,
            has_annotation(INGRESS_BANDWIDTH) || has_annotation(EGRESS_BANDWIDTH),
        ),
    ];

    Ok(all
        .into_iter()
        .filter_map(|(one, is_asked)| is_asked.then_some(one))
        .collect())
}

fn confines(label: &SELinuxOptions) -> bool {
    let mut parts = [&label.user, &label.role, &label.type_, &label.level]
        .into_iter()
        .flatten();
    parts.any(|part| !part.is_empty()) && label.type_.as_deref() != Some(UNCONFINED_TYPE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn refusal(of_pod: Value, own: Value) -> Option<String> {
        let spec = json!({"securityContext": of_pod, "containers": [{"name": "c", "securityContext": own}]});
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let container = &pod.spec.as_ref().unwrap().containers[0];
        assert_eq!(check(&pod, container, |_| true), Ok(()));
        check(&pod, container, |_| false).err().map(|error| error.message)
    }

    #[test]
    fn a_restriction_that_nobody_enforces_is_refused_by_name() {
        let localhost = json!({"type": "Localhost", "localhostProfile": "web"});
        for (context, words) in [
            (json!({"appArmorProfile": {"type": "RuntimeDefault"}}), "lacks AppArmor"),
            (json!({"appArmorProfile": localhost}), "an AppArmor profile"),
            (json!({"seccompProfile": localhost}), "a seccomp profile"),
            (json!({"seLinuxOptions": {"level": "s0:c1,c2"}}), "seLinuxOptions"),
        ] {
            assert!(refusal(context.clone(), json!({})).unwrap().contains(words));
            assert!(refusal(json!({}), context.clone()).unwrap().contains(words));
            assert_eq!(refusal(context, json!({"privileged": true})), None);
        }
    }

    #[test]
    fn a_context_that_asks_for_no_more_than_the_defaults_passes_everywhere() {
        for context in [
            json!({}),
            json!({"seLinuxOptions": {}, "seccompProfile": {"type": "RuntimeDefault"}}),
            json!({"seLinuxOptions": {"type": "spc_t", "level": "s0"}, "appArmorProfile": {"type": "Unconfined"}}),
        ] {
            assert_eq!(refusal(context, json!({})), None);
        }
    }
}
