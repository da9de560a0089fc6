//! Files of volumes with the content of ConfigMaps, Secrets and the downward API.
use crate::pod::{ConfigError, DownwardApiContext, Sources, fields, sources::Data};
use k8s_openapi::api::core::v1::{self as core, Pod};
use std::path::PathBuf;

/// A file of a volume.
pub(super) struct File {
    /// Relative to the volume.
    pub path: PathBuf,
    pub content: Vec<u8>,
    pub mode: u32,
    /// None: the agent's user.
    pub owner: Option<u32>,
}

pub(super) type Files = Vec<File>;

/// Returns the files of a volume, or `None` for volumes of other types.
pub(super) fn files(
    pod: &Pod,
    facts: &DownwardApiContext,
    sources: &Sources,
    volume: &core::Volume,
) -> Result<Option<Files>, ConfigError> {
    if let Some(source) = &volume.config_map {
        let data = sources.config_map(&source.name, source.optional)?;
        return pick(data, source.items.as_deref(), source.default_mode, source.optional).map(Some);
    }
    if let Some(source) = &volume.secret {
        let name = source.secret_name.as_deref().unwrap_or_default();
        let data = sources.secret(name, source.optional)?;
        return pick(data, source.items.as_deref(), source.default_mode, source.optional).map(Some);
    }
    if let Some(source) = &volume.downward_api {
        return downward(pod, facts, source.items.as_deref(), source.default_mode).map(Some);
    }

    let Some(projected) = &volume.projected else {
        return Ok(None);
    };

    let mut all = Files::new();
    for part in projected.sources.iter().flatten() {
        let mode = projected.default_mode;
        if let Some(source) = &part.config_map {
            let data = sources.config_map(&source.name, source.optional)?;
            all.extend(pick(data, source.items.as_deref(), mode, source.optional)?);
        } else if let Some(source) = &part.secret {
            let data = sources.secret(&source.name, source.optional)?;
            all.extend(pick(data, source.items.as_deref(), mode, source.optional)?);
        } else if let Some(source) = &part.downward_api {
            all.extend(downward(pod, facts, source.items.as_deref(), mode)?);
        } else if let Some(source) = &part.service_account_token {
            // The automatic volume lacks its token while no server answers.
            let token = sources.tokens.get(&(volume.name.clone(), source.path.clone()));
            all.extend(
                token
                    .map(|token| token_file(pod, &source.path, token, mode))
                    .transpose()?,
            );
        } else {
            return Err(ConfigError::config(
                "unsupported source of a projected volume: expected configMap, secret, downwardAPI or serviceAccountToken",
            ));
        }
    }

    Ok(Some(all))
}

/// Returns the selected keys as files.
fn pick(
    data: Option<Data>,
    items: Option<&[core::KeyToPath]>,
    default_mode: Option<i32>,
    optional: Option<bool>,
) -> Result<Files, ConfigError> {
    let Some(data) = data else { return Ok(Files::new()) };
    let Some(items) = items.filter(|items| !items.is_empty()) else {
        return data
            .into_iter()
            .map(|(key, value)| file(&key, value, default_mode))
            .collect();
    };
    let mut files = Files::new();
    for item in items {
        match data.get(&item.key).cloned() {
            Some(value) => files.push(file(&item.path, value, item.mode.or(default_mode))?),
            None if optional == Some(true) => {}
            None => {
                return Err(ConfigError::config(format!(
                    "references non-existent key: {}",
                    item.key
                )));
            }
        }
    }
    Ok(files)
}

fn file(path: &str, content: Vec<u8>, mode: Option<i32>) -> Result<File, ConfigError> {
    let wrong = || {
        ConfigError::config(format!(
            "the path \"{path}\" must be relative, without \"..\", and not start with \"..\""
        ))
    };
    let path = super::relative(path).filter(|_| !path.starts_with(".."));
    let path = path.ok_or_else(wrong)?.to_owned();
    Ok(File {
        path,
        content,
        mode: u32::try_from(mode.unwrap_or(0o644)).unwrap_or(0o644) & 0o777,
        owner: None,
    })
}

/// Returns the file of a token. It is closed to others if the pod's spec tells who reads it: one user, or `fsGroup`.
fn token_file(pod: &Pod, path: &str, token: &str, mode: Option<i32>) -> Result<File, ConfigError> {
    let user = only_user(pod);
    let is_private = user.is_some() || super::group(pod).is_some();
    Ok(File {
        // Without root the pod runs as the agent's user.
        owner: user.filter(|_| rustix::process::geteuid().is_root()),
        ..file(path, token.into(), if is_private { Some(0o600) } else { mode })?
    })
}

/// Returns `runAsUser` if all containers have the same. Ephemeral ones do not count.
fn only_user(pod: &Pod) -> Option<u32> {
    let spec = pod.spec.as_ref()?;
    let of_pod = spec.security_context.as_ref().and_then(|context| context.run_as_user);
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    let contexts = containers.map(|container| container.security_context.as_ref());
    let mut users = contexts.map(|context| context.and_then(|context| context.run_as_user).or(of_pod));
    let first = users.next()??;
    u32::try_from(first)
        .ok()
        .filter(|_| users.all(|user| user == Some(first)))
}

fn downward(
    pod: &Pod,
    facts: &DownwardApiContext,
    items: Option<&[core::DownwardAPIVolumeFile]>,
    default_mode: Option<i32>,
) -> Result<Files, ConfigError> {
    let mut files = Files::new();
    for item in items.unwrap_or_default() {
        let value = match (&item.field_ref, &item.resource_field_ref) {
            (Some(selector), _) => fields::field(pod, facts, &selector.field_path)?,
            (None, Some(selector)) => fields::resource(pod, None, facts, selector)?,
            (None, None) => {
                return Err(ConfigError::config(format!(
                    "{} has neither fieldRef nor resourceFieldRef",
                    item.path
                )));
            }
        };
        files.push(file(&item.path, value.into_bytes(), item.mode.or(default_mode))?);
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_token_is_private_if_its_readers_are_known() {
        for (of_pod, of_init, mode, owner) in [
            (json!({}), json!({}), 0o644, None),
            (json!({"runAsUser": 1000}), json!({}), 0o600, Some(1000)),
            (json!({"runAsUser": 1000}), json!({"runAsUser": 0}), 0o644, None),
            (json!({}), json!({"runAsUser": 1000}), 0o644, None),
            (json!({"fsGroup": 7}), json!({}), 0o600, None),
        ] {
            let spec = json!({"securityContext": of_pod, "containers": [{"name": "main"}],
                "initContainers": [{"name": "init", "securityContext": of_init}]});
            let pod = serde_json::from_value(json!({"spec": spec})).unwrap();
            let file = token_file(&pod, "token", "t", None).unwrap();
            let owner: Option<u32> = owner.filter(|_| rustix::process::geteuid().is_root());
            assert_eq!((file.mode, file.owner), (mode, owner), "{spec}");
        }
    }
}
