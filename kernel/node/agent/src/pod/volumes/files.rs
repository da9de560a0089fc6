//! Files of volumes with the content of ConfigMaps, Secrets and the downward API.
use crate::pod::{ConfigError, DownwardApiContext, Sources, fields, sources::Data};
use k8s_openapi::api::core::v1::{self as core, Pod};
use std::path::PathBuf;

/// Files of a volume: relative path, content, mode.
pub(super) type Files = Vec<(PathBuf, Vec<u8>, u32)>;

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
                    .map(|token| file(&source.path, token.clone().into_bytes(), mode))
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

fn file(path: &str, content: Vec<u8>, mode: Option<i32>) -> Result<(PathBuf, Vec<u8>, u32), ConfigError> {
    let wrong = || {
        ConfigError::config(format!(
            "the path \"{path}\" must be relative, without \"..\", and not start with \"..\""
        ))
    };
    let path = super::relative(path).filter(|_| !path.starts_with(".."));
    let path = path.ok_or_else(wrong)?.to_owned();
    Ok((
        path,
        content,
        u32::try_from(mode.unwrap_or(0o644)).unwrap_or(0o644) & 0o777,
    ))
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
