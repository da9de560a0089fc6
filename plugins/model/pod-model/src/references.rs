//! Finds the ConfigMaps and Secrets that the spec of a pod names in its volumes and environment.
//!
//! ```
//! use pod_model::references;
//! use serde_json::json;
//!
//! let spec = json!({
//!     "volumes": [{"secret": {"secretName": "db"}}],
//!     "containers": [{"envFrom": [{"configMapRef": {"name": "app"}}]}],
//! });
//! assert!(references::secrets(&spec).eq(["db"]));
//! assert!(references::config_maps(&spec).eq(["app"]));
//! ```
use object_views::{
    ConfigMapVolumeSource, Container, EnvFromSource, EnvVarSource, LocalObjectReference, PodSpec, SecretVolumeSource,
    Volume,
};
use serde_json::Value;

/// Returns the names of the ConfigMaps. A name may come several times.
pub fn config_maps(spec: &Value) -> impl Iterator<Item = &str> {
    names(
        PodSpec::new(spec),
        [
            Volume::CONFIG_MAP.name,
            ConfigMapVolumeSource::NAME.name,
            EnvFromSource::CONFIG_MAP_REF.name,
            EnvVarSource::CONFIG_MAP_KEY_REF.name,
        ],
    )
}

/// Returns the names of the Secrets, without `imagePullSecrets`. A name may come several times.
pub fn secrets(spec: &Value) -> impl Iterator<Item = &str> {
    names(
        PodSpec::new(spec),
        [
            Volume::SECRET.name,
            SecretVolumeSource::SECRET_NAME.name,
            EnvFromSource::SECRET_REF.name,
            EnvVarSource::SECRET_KEY_REF.name,
        ],
    )
}

fn names<'a>(spec: PodSpec<'a>, [source, name, all_keys, one_key]: [&'static str; 4]) -> impl Iterator<Item = &'a str> {
    let name_in = |reference: &'a Value| &reference[LocalObjectReference::NAME];
    let volumes = spec.volumes().iter().flat_map(move |volume| {
        let parts = volume.projected().sources().iter();
        let projected = parts.map(move |part| name_in(&part.json()[source]));
        projected.chain([&volume.json()[source][name]])
    });

    let ephemeral = spec.ephemeral_containers().as_slice().iter().map(Container::new);
    let containers = spec.containers().iter().chain(spec.init_containers()).chain(ephemeral);
    let variables = containers.flat_map(move |container| {
        let single = container
            .env()
            .iter()
            .map(move |variable| &variable.value_from().json()[one_key]);
        let whole = container.env_from().iter().map(move |from| &from.json()[all_keys]);
        single.chain(whole).map(name_in)
    });

    volumes.chain(variables).filter_map(Value::as_str)
}
