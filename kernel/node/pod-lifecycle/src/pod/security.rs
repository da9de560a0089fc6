//! Privileges of a container: user, capabilities, and confinement.
//!
//! Keeps the invariant N5 of `docs/internals/node.md`.
use super::ConfigError;
use k8s_openapi::api::core::v1::{self as core, Pod};
use rustix::thread::{CapabilitySet, capability_is_in_bounding_set};
use sampan_shim::{CAPABILITIES, DEFAULT_CAPABILITIES, SeccompProgram};
use std::{collections::BTreeSet, path::Path};

/// Security settings of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecuritySettings {
    /// The user in the pod's spec. None: the image's.
    pub user: Option<u32>,
    pub group: Option<u32>,
    pub groups: Vec<u32>,
    /// True if the groups that the image gives its user do not count.
    pub strict_groups: bool,
    /// Whether running as root is an error.
    pub non_root: bool,
    /// `CAP_…` names, sorted.
    pub capabilities: Vec<String>,
    pub privileged: bool,
    pub unmasked: bool,
    pub no_new_privileges: bool,
    pub read_only_root: bool,
    /// Whether the system call filter is disabled.
    pub unconfined: bool,
    /// The file of the node with a filter in place of the default one.
    pub seccomp_profile: Option<String>,
}

/// The AppArmor profile that a container asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppArmorRequest {
    Unspecified,
    RuntimeDefault,
    Localhost(String),
    Unconfined,
}

/// Prefix of the annotations that name the profiles of containers, which preceded `appArmorProfile`.
const APPARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Reads a container's AppArmor profile in the kubelet's order: its own field, its annotation, the pod's field.
///
/// # Errors
/// If the profile's type is unknown, or its name is missing.
pub fn apparmor(pod: &Pod, container: &core::Container) -> Result<AppArmorRequest, ConfigError> {
    let own = container.security_context.as_ref();
    if own.is_some_and(|own| own.privileged == Some(true)) {
        return Ok(AppArmorRequest::Unconfined);
    }

    fn of_field(profile: &core::AppArmorProfile) -> (&str, &str) {
        (&profile.type_, profile.localhost_profile.as_deref().unwrap_or_default())
    }

    let annotations = &pod.metadata.annotations;
    let key = format!("{APPARMOR_ANNOTATION}{}", container.name);
    let annotated = annotations.as_ref().and_then(|all| all.get(&key));
    let annotated = annotated
        .filter(|text| !text.is_empty())
        .map(|text| match text.as_str() {
            "runtime/default" => ("RuntimeDefault", ""),
            "unconfined" => ("Unconfined", ""),
            text => text
                .strip_prefix("localhost/")
                .map_or((text, ""), |name| ("Localhost", name)),
        });

    let of_pod = pod.spec.as_ref().and_then(|spec| spec.security_context.as_ref());
    let of_pod = of_pod.and_then(|context| context.app_armor_profile.as_ref());
    let own = own.and_then(|own| own.app_armor_profile.as_ref());
    match own.map(of_field).or(annotated).or(of_pod.map(of_field)) {
        None => Ok(AppArmorRequest::Unspecified),
        Some(("RuntimeDefault", "")) => Ok(AppArmorRequest::RuntimeDefault),
        Some(("Unconfined", "")) => Ok(AppArmorRequest::Unconfined),
        Some(("Localhost", name)) if !name.is_empty() => Ok(AppArmorRequest::Localhost(name.to_owned())),
        Some((kind, _)) => Err(ConfigError::config(format!(
            "invalid AppArmor profile \"{kind}\": expected RuntimeDefault, Unconfined, or Localhost, which alone has a \
             localhostProfile"
        ))),
    }
}

/// Returns whether a pod has a user namespace.
pub fn has_own_users(pod: &Pod) -> bool {
    pod.spec.as_ref().is_some_and(|spec| spec.host_users == Some(false))
}

/// Reads the security contexts of a pod and its container. The container's settings take precedence.
///
/// # Errors
/// If a user, group or capability is invalid.
pub fn settings(pod: &Pod, container: &core::Container) -> Result<SecuritySettings, ConfigError> {
    let of_pod = pod
        .spec
        .as_ref()
        .and_then(|spec| spec.security_context.clone())
        .unwrap_or_default();
    let own = container.security_context.clone().unwrap_or_default();
    let privileged = own.privileged == Some(true);

    let mut groups = Vec::new();
    for group in of_pod.supplemental_groups.iter().flatten().chain(&of_pod.fs_group) {
        groups.extend(id("group", Some(*group))?);
    }

    let profile = own.seccomp_profile.as_ref().or(of_pod.seccomp_profile.as_ref());
    let unconfined = privileged || profile.is_some_and(|profile| profile.type_ == "Unconfined");
    let of_node = profile.filter(|profile| profile.type_ == "Localhost" && !privileged);
    Ok(SecuritySettings {
        user: id("runAsUser", own.run_as_user.or(of_pod.run_as_user))?,
        group: id("runAsGroup", own.run_as_group.or(of_pod.run_as_group))?,
        groups,
        strict_groups: of_pod.supplemental_groups_policy.as_deref() == Some("Strict"),
        non_root: own.run_as_non_root.or(of_pod.run_as_non_root) == Some(true),
        capabilities: if privileged {
            every().into_iter().map(str::to_owned).collect()
        } else {
            capabilities(own.capabilities.as_ref())?
        },
        privileged,
        unmasked: own.proc_mount.as_deref() == Some("Unmasked"),
        no_new_privileges: own.allow_privilege_escalation == Some(false) && !privileged,
        read_only_root: own.read_only_root_filesystem == Some(true),
        unconfined,
        seccomp_profile: of_node.map(|profile| profile.localhost_profile.clone().unwrap_or_default()),
    })
}

/// Compiles a container's profile of the type `Localhost`, if it has one. Blocks.
///
/// # Errors
/// If its file is missing or invalid.
pub fn seccomp_program(settings: &SecuritySettings, kubelet_dir: &Path) -> Result<Option<SeccompProgram>, ConfigError> {
    let Some(name) = &settings.seccomp_profile else {
        return Ok(None);
    };
    let dir = kubelet_dir.join("seccomp");
    let loaded = SeccompProgram::load(&dir, name, &settings.capabilities).map(Some);
    loaded.map_err(|error| {
        ConfigError::config(format!(
            "cannot load the seccomp profile {}/{name}: {error}",
            dir.display()
        ))
    })
}

fn id(what: &str, value: Option<i64>) -> Result<Option<u32>, ConfigError> {
    let Some(value) = value else { return Ok(None) };
    let id = u32::try_from(value).ok().filter(|id| i32::try_from(*id).is_ok());
    id.map(Some)
        .ok_or_else(|| ConfigError::config(format!("{what} {value} is out of range: expected 0 to 2147483647")))
}

/// Returns all capabilities that the node can give. An older kernel, or a node in a container, lacks some.
fn every() -> BTreeSet<&'static str> {
    let held = |number: usize| capability_is_in_bounding_set(CapabilitySet::from_bits_retain(1 << number)) == Ok(true);
    let numbered = CAPABILITIES.into_iter().enumerate();
    numbered
        .filter_map(|(number, name)| held(number).then_some(name))
        .collect()
}

/// Changes the default capabilities in containerd's order: `ALL` before single names, and `add` before `drop`.
fn capabilities(asked: Option<&core::Capabilities>) -> Result<Vec<String>, ConfigError> {
    let asked = asked.cloned().unwrap_or_default();
    let [(add_all, add), (drop_all, drop)] = [asked.add, asked.drop].map(|names| {
        let mut names: BTreeSet<String> = names.iter().flatten().map(|name| name.to_ascii_uppercase()).collect();
        (names.remove("ALL"), names)
    });
    let mut set = match (add_all, drop_all) {
        (_, true) => BTreeSet::new(),
        (true, false) => every(),
        (false, false) => DEFAULT_CAPABILITIES.into(),
    };
    for name in add {
        set.insert(capability(&name)?);
    }
    for name in drop {
        set.remove(capability(&name)?);
    }
    Ok(set.into_iter().map(str::to_owned).collect())
}

fn capability(name: &str) -> Result<&'static str, ConfigError> {
    let bare = name.strip_prefix("CAP_").unwrap_or(name);
    let known = CAPABILITIES
        .into_iter()
        .find(|known| known.strip_prefix("CAP_") == Some(bare));
    known.ok_or_else(|| {
        ConfigError::config(format!(
            "unknown capability \"{name}\": expected a name such as NET_ADMIN"
        ))
    })
}

/// Checks `runAsNonRoot`.
///
/// # Errors
/// If the container must not run as root, but would.
pub fn check_user(security_settings: &SecuritySettings, uid: u32, container: &str) -> Result<(), ConfigError> {
    if security_settings.non_root && uid == 0 {
        let message = format!(
            "container has runAsNonRoot and image will run as root (container: {container}): set runAsUser, or use an \
             image with another user"
        );
        return Err(ConfigError::config(message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn of(pod: Value, own: Value) -> Result<SecuritySettings, String> {
        let spec = json!({"securityContext": pod, "containers": [{"name": "c", "securityContext": own}]});
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let container = pod.spec.as_ref().unwrap().containers[0].clone();
        settings(&pod, &container).map_err(|error| error.message)
    }

    #[test]
    fn the_containers_context_is_above_the_pods() {
        let security_settings = of(
            json!({"runAsUser": 1000, "fsGroup": 2000, "runAsNonRoot": true}),
            json!({"runAsUser": 5}),
        )
        .unwrap();
        assert_eq!(
            (
                security_settings.user,
                security_settings.groups.as_slice(),
                security_settings.non_root
            ),
            (Some(5), [2000].as_slice(), true)
        );
        assert!(check_user(&security_settings, 5, "c").is_ok() && check_user(&security_settings, 0, "c").is_err());
        assert!(!security_settings.no_new_privileges && !security_settings.unconfined);
        assert!(
            of(json!({"runAsUser": -1}), json!({}))
                .unwrap_err()
                .contains("runAsUser -1")
        );
    }

    #[test]
    fn capabilities_are_added_and_dropped() {
        let of = |drop: Value, add: Value| {
            of(json!({}), json!({"capabilities": {"drop": drop, "add": add}})).map(|r| r.capabilities)
        };
        assert_eq!(of(json!([]), json!([])).unwrap(), DEFAULT_CAPABILITIES);
        assert_eq!(
            of(json!(["ALL"]), json!(["NET_BIND_SERVICE", "cap_sys_time"])).unwrap(),
            ["CAP_NET_BIND_SERVICE", "CAP_SYS_TIME"]
        );
        assert_eq!(of(json!(["NET_RAW"]), json!([])).unwrap().len(), 13);
        let others: Vec<_> = every().into_iter().filter(|name| *name != "CAP_CHOWN").collect();
        assert_eq!(of(json!(["CHOWN"]), json!(["ALL"])).unwrap(), others);
        assert!(of(json!(["ALL", "KILL"]), json!(["ALL", "KILL"])).unwrap().is_empty());
        assert!(of(json!([]), json!(["FLY"])).unwrap_err().contains("\"FLY\""));
    }

    #[test]
    fn the_apparmor_profile_is_the_containers_then_the_annotations_then_the_pods() {
        use AppArmorRequest::{Localhost, RuntimeDefault, Unconfined, Unspecified};
        let of = |own: &Value, annotation: &str, of_pod: &Value| {
            let spec = json!({"securityContext": of_pod, "containers": [{"name": "c", "securityContext": own}]});
            let metadata = json!({"annotations": {format!("{APPARMOR_ANNOTATION}c"): annotation}});
            let pod: Pod = serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap();
            apparmor(&pod, &pod.spec.as_ref().unwrap().containers[0]).ok()
        };
        let kind = |kind: &str| json!({"appArmorProfile": {"type": kind}});
        let named = json!({"appArmorProfile": {"type": "Localhost", "localhostProfile": "web"}});
        let (none, default) = (json!({}), kind("RuntimeDefault"));
        assert_eq!(of(&none, "", &none), Some(Unspecified));
        assert_eq!(of(&none, "", &default), Some(RuntimeDefault));
        assert_eq!(of(&none, "localhost/a/b", &default), Some(Localhost("a/b".into())));
        assert_eq!(of(&named, "unconfined", &default), Some(Localhost("web".into())));
        assert_eq!(of(&json!({"privileged": true}), "", &named), Some(Unconfined));
        assert_eq!(of(&kind("Localhost"), "", &none), None);
        assert_eq!(of(&none, "strict", &none), None);
    }

    #[test]
    fn privileged_has_it_all() {
        let security_settings = of(
            json!({}),
            json!({"privileged": true, "allowPrivilegeEscalation": false}),
        )
        .unwrap();
        assert!(
            security_settings.privileged
                && security_settings.unconfined
                && !security_settings.no_new_privileges
                && security_settings.capabilities.len() == every().len()
        );
    }

    #[test]
    fn the_seccomp_profile_is_the_containers_then_the_pods() {
        let context = |kind: Option<&str>| json!(kind.map(|kind| json!({"seccompProfile": {"type": kind}})));
        let is_unconfined = |pod: Option<&str>, own: Option<&str>| of(context(pod), context(own)).unwrap().unconfined;
        assert!(is_unconfined(Some("Unconfined"), None) && is_unconfined(None, Some("Unconfined")));
        assert!(!is_unconfined(None, None) && !is_unconfined(Some("Unconfined"), Some("RuntimeDefault")));
    }

    #[test]
    fn a_container_may_ask_for_another_user_than_root() {
        let may_be_root = |pod: bool, own: bool| {
            let found = of(json!({"runAsNonRoot": pod}), json!({"runAsNonRoot": own})).unwrap();
            check_user(&found, 0, "c").is_ok()
        };
        assert!(!may_be_root(false, true) && may_be_root(true, false));
    }
}
