//! The parts of a pod's spec that are special for a Wasm container: its settings, and the fields that WASI cannot honour.
//! Servers cannot refuse those fields, since only a node knows the type of an image.
use super::{ConfigError, Sources, ephemeral, security::SecuritySettings, volumes::VolumePaths};
use k8s_openapi::api::core::v1::{Container, Pod};
use sampan_api::wasm_annotations::{KeyValueSource, SQLITE_VOLUME, WasmSettings};
use sampan_wasm::{KEY_VALUE_ADVICE, KeyValueSpec, Migration, Route, SqliteSpec};
use std::path::PathBuf;

/// The capabilities that affect the calls of WASI.
const CAPABILITIES: [&str; 4] = [
    "CAP_DAC_OVERRIDE",
    "CAP_DAC_READ_SEARCH",
    "CAP_FOWNER",
    "CAP_NET_BIND_SERVICE",
];

/// Reads the pod's annotations.
///
/// # Errors
/// If one is invalid.
pub fn settings(pod: &Pod) -> Result<WasmSettings, ConfigError> {
    let annotations = pod.metadata.annotations.iter().flatten();
    WasmSettings::parse(annotations.map(|(name, text)| (name.as_str(), text.as_str())))
        .map_err(|error| ConfigError::config(error.to_string()))
}

/// Returns the error for a field; `why` ends with what to do.
pub fn refused(field: &str, why: &str) -> ConfigError {
    ConfigError::config(format!("a Wasm container cannot have {field}: {why}"))
}

/// Checks the fields that need no files.
///
/// # Errors
/// With the first field that cannot be honoured.
pub fn check(pod: &Pod, container: &Container) -> Result<(), ConfigError> {
    let lifecycle = container.lifecycle.clone().unwrap_or_default();
    for (field, probe) in [
        ("livenessProbe.exec", &container.liveness_probe),
        ("readinessProbe.exec", &container.readiness_probe),
        ("startupProbe.exec", &container.startup_probe),
    ] {
        if probe.as_ref().is_some_and(|probe| probe.exec.is_some()) {
            return Err(refused(field, "it has no programs; use httpGet, tcpSocket or grpc"));
        }
    }

    for (field, hook) in [
        ("lifecycle.postStart.exec", &lifecycle.post_start),
        ("lifecycle.preStop.exec", &lifecycle.pre_stop),
    ] {
        if hook.as_ref().is_some_and(|hook| hook.exec.is_some()) {
            return Err(refused(field, "it has no programs; use httpGet or sleep"));
        }
    }

    if !matches!(lifecycle.stop_signal.as_deref(), None | Some("SIGTERM" | "SIGKILL")) {
        let why = "WASI has no signals; use SIGTERM or SIGKILL";
        return Err(refused("this lifecycle.stopSignal", why));
    }

    let context = container.security_context.clone().unwrap_or_default();
    if context.privileged == Some(true) {
        let why = "WASI reaches neither devices nor the kernel; leave it out";
        return Err(refused("securityContext.privileged", why));
    }
    for name in context.capabilities.and_then(|asked| asked.add).unwrap_or_default() {
        let whole = format!("CAP_{}", name.to_ascii_uppercase().trim_start_matches("CAP_"));
        if !CAPABILITIES.contains(&whole.as_str()) {
            let field = format!("{name} in securityContext.capabilities.add");
            return Err(refused(&field, "no call of WASI uses it; leave it out"));
        }
    }

    let Some(spec) = &pod.spec else { return Ok(()) };
    if spec.host_users == Some(false) {
        let why = "its runner is a program of the node; use runAsNonRoot or runAsUser";
        return Err(refused("hostUsers: false", why));
    }

    let target = ephemeral::named(pod, &container.name);
    let target = target.and_then(|own| own.target_container_name.as_deref());
    let why = "it joins no process namespace; leave it out";
    if target.is_some_and(|name| !name.is_empty()) {
        return Err(refused("targetContainerName", why));
    }
    if spec.share_process_namespace == Some(true) {
        return Err(refused("shareProcessNamespace", why));
    }

    Ok(())
}

/// Checks the fields that a node without root cannot honour. `user` and `group` are its own.
///
/// # Errors
/// With the first such field.
pub fn check_rootless(pod: &Pod, security: &SecuritySettings, (user, group): (u32, u32)) -> Result<(), ConfigError> {
    let spec = pod.spec.as_ref();
    let has_aliases = spec.is_some_and(|spec| spec.host_aliases.iter().flatten().next().is_some());
    let fields = [
        ("runAsUser", security.user.is_some_and(|asked| asked != user)),
        ("runAsGroup", security.group.is_some_and(|asked| asked != group)),
        (
            "supplementalGroups or fsGroup",
            security.groups.iter().any(|asked| *asked != group),
        ),
        ("hostAliases", has_aliases),
        ("dnsConfig", spec.is_some_and(|spec| spec.dns_config.is_some())),
    ];
    match fields.into_iter().find(|(_, is_set)| *is_set) {
        Some((field, _)) => Err(ConfigError {
            reason: "RootRequired",
            message: format!(
                "{field} needs root, which this node does not have: run `sampan up` as root, or leave it out"
            ),
        }),
        None => Ok(()),
    }
}

/// Returns those of a container's capabilities that its runner gets.
pub fn capabilities(security: &SecuritySettings) -> Vec<String> {
    let all = security.capabilities.iter();
    all.filter(|name| CAPABILITIES.contains(&name.as_str()))
        .cloned()
        .collect()
}

/// Returns the directory of a volume, or what it should be.
fn writable(name: &str, places: &VolumePaths) -> Result<PathBuf, String> {
    let place = places.get(name);
    let place = place.filter(|place| !place.from_api && !place.read_only && place.path.is_dir());
    let place = place.ok_or_else(|| format!("a writable directory as the volume \"{name}\""))?;
    Ok(place.path.clone())
}

/// Returns the databases that the annotations name. Blocks.
///
/// # Errors
/// If a volume is unfit, or a component has a database and the pod names no volume.
pub fn sqlite(
    settings: &WasmSettings,
    places: &VolumePaths,
    routes: &[Route],
) -> Result<Option<SqliteSpec>, ConfigError> {
    let unfit = |what: String| ConfigError::config(format!("SQLite needs {what}"));
    let Some(volume) = &settings.sqlite_volume else {
        let Some(Route { id, .. }) = routes.iter().find(|route| !route.databases.is_empty()) else {
            return Ok(None);
        };
        return Err(unfit(format!(
            "a volume for the databases of the component {id:?}: name one in the annotation {SQLITE_VOLUME}, a claim to \
             keep the data or an emptyDir to lose it with the pod"
        )));
    };
    let directory = writable(volume, places).map_err(unfit)?;
    let mut migrations = Vec::new();
    if let Some(name) = &settings.sqlite_migrations {
        let place = places.get(name).filter(|place| place.from_api);
        let place = place.ok_or_else(|| unfit(format!("a ConfigMap or a Secret as the volume \"{name}\"")))?;
        migrations = Migration::read_all(&place.path).map_err(|error| ConfigError::config(error.to_string()))?;
    }
    Ok(Some(SqliteSpec { directory, migrations }))
}

/// Returns the key-value store that an annotation names.
///
/// # Errors
/// If the volume or the Secret is missing or unfit, or a component has a store and the pod names none. The message never has the
/// URL.
pub fn key_value(
    source: Option<&KeyValueSource>,
    places: &VolumePaths,
    sources: &Sources,
    routes: &[Route],
) -> Result<Option<KeyValueSpec>, ConfigError> {
    let unfit = |what: String| ConfigError::config(format!("the key-value store needs {what}"));
    match source {
        None => match routes.iter().find(|route| !route.key_value_stores.is_empty()) {
            Some(Route { id, .. }) => Err(unfit(format!("a place for the component {id:?}: {KEY_VALUE_ADVICE}"))),
            None => Ok(None),
        },
        Some(KeyValueSource::Volume(name)) => Ok(Some(KeyValueSpec::Directory(writable(name, places).map_err(unfit)?))),
        Some(KeyValueSource::Secret { name, key }) => {
            let value = sources.secret(name, None)?.and_then(|mut data| data.remove(key));
            let value = value.ok_or_else(|| sources.no_key("Secret", name, key))?;
            let text = String::from_utf8_lossy(&value).trim().to_owned();
            let is_redis = |url: url::Url| matches!(url.scheme(), "redis" | "rediss") && url.has_host();
            if !url::Url::parse(&text).is_ok_and(is_redis) {
                return Err(unfit(format!(
                    "a URL such as redis://:PASSWORD@HOST:6379 in the key {key} of the Secret \"{name}\""
                )));
            }
            Ok(Some(KeyValueSpec::Redis(text)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::security;
    use serde_json::{Value, json};
    use test_support::manifests::PodManifest;

    fn pod_and_container(spec: Value, mut container: Value) -> (Pod, Container) {
        container["name"] = json!("c");
        let pod = PodManifest::unnamed().spec(spec).container(container.clone());
        (pod.parse(), serde_json::from_value(container).unwrap())
    }

    #[test]
    fn a_database_needs_a_volume() {
        let route = Route {
            databases: vec!["default".to_owned()],
            ..Route::default()
        };
        let error = sqlite(&WasmSettings::default(), &VolumePaths::new(), &[route]).unwrap_err();
        assert!(error.message.contains(SQLITE_VOLUME), "{error}");
    }

    #[test]
    fn a_pod_has_only_the_store_that_it_names() {
        let of = |routes: &[Route]| key_value(None, &VolumePaths::new(), &Sources::default(), routes);
        assert_eq!(of(&[Route::default()]), Ok(None));
        let route = Route {
            key_value_stores: vec!["default".to_owned()],
            ..Route::default()
        };
        let error = of(&[route]).unwrap_err();
        assert!(error.message.contains("key-value-volume"), "{error}");
    }

    #[test]
    fn fields_without_a_meaning_are_refused_by_name() {
        let exec = json!({"exec": {"command": ["true"]}});
        let adds = |name: &str| json!({"securityContext": {"capabilities": {"drop": ["ALL"], "add": [name]}}});
        let checked = |spec: Value, container: Value| {
            let (pod, container) = pod_and_container(spec, container);
            check(&pod, &container)
        };
        for (container, field) in [
            (json!({"livenessProbe": exec}), "livenessProbe.exec"),
            (json!({"readinessProbe": exec}), "readinessProbe.exec"),
            (json!({"startupProbe": exec}), "startupProbe.exec"),
            (json!({"lifecycle": {"postStart": exec}}), "postStart.exec"),
            (json!({"lifecycle": {"preStop": exec}}), "preStop.exec"),
            (json!({"lifecycle": {"stopSignal": "SIGHUP"}}), "stopSignal"),
            (json!({"securityContext": {"privileged": true}}), "privileged"),
            (adds("NET_ADMIN"), "NET_ADMIN"),
        ] {
            let error = checked(json!({}), container).unwrap_err();
            assert!(error.message.contains(field), "{error}");
        }
        assert!(checked(json!({"shareProcessNamespace": true}), json!({})).is_err());
        assert!(checked(json!({"hostUsers": false}), json!({})).is_err());
        let debugger = json!({"ephemeralContainers": [{"name": "c", "targetContainerName": "app"}]});
        assert!(checked(debugger, json!({})).is_err());
        assert!(checked(json!({}), adds("net_bind_service")).is_ok());
        assert!(checked(json!({}), json!({"livenessProbe": {"tcpSocket": {"port": 80}}})).is_ok());
    }

    #[test]
    fn the_runner_has_no_capability_that_the_container_lacks() {
        let context = json!({"securityContext": {"capabilities": {"drop": ["FOWNER"]}}});
        let (pod, container) = pod_and_container(json!({}), context);
        let settings = security::settings(&pod, &container).unwrap();
        assert_eq!(capabilities(&settings), ["CAP_DAC_OVERRIDE", "CAP_NET_BIND_SERVICE"]);
    }

    #[test]
    fn a_node_without_root_has_only_its_own_user() {
        let (pod, container) = pod_and_container(json!({"securityContext": {"runAsUser": 1000}}), json!({}));
        let settings = security::settings(&pod, &container).unwrap();
        assert!(check_rootless(&pod, &settings, (1000, 1000)).is_ok());
        let error = check_rootless(&pod, &settings, (1001, 1000)).unwrap_err();
        assert!(error.message.starts_with("runAsUser needs root"), "{error}");
    }

    #[test]
    fn the_url_of_redis_comes_from_a_secret_and_is_in_no_error() {
        let mut sources = Sources::default();
        let secret = json!({"stringData": {"url": "redis://cache:6379\n", "bad": "http://:hunter2@cache"}});
        sources
            .secrets
            .insert("s".into(), serde_json::from_value(secret).unwrap());
        let of = |name: &str, key: &str| {
            let (name, key) = (name.to_owned(), key.to_owned());
            key_value(
                Some(&KeyValueSource::Secret { name, key }),
                &VolumePaths::new(),
                &sources,
                &[],
            )
        };
        assert!(matches!(of("s", "url"), Ok(Some(KeyValueSpec::Redis(url))) if url == "redis://cache:6379"));
        for (name, key, words) in [
            ("s", "bad", "a URL such as"),
            ("s", "x", "key x"),
            ("t", "url", "not found"),
        ] {
            let message = of(name, key).err().unwrap().message;
            assert!(message.contains(words) && !message.contains("hunter2"), "{message}");
        }
    }
}
