//! Reads the kubelet's `CredentialProviderConfig`.

use crate::manifest::null_is_empty;
use jiff::SignedDuration;
use serde::{Deserialize, Deserializer, de::Error};
use serde_json::Value;
use std::path::Path;

/// A field of a `CredentialProviderConfig`, such as `providers[0].name`, and why it is refused.
#[derive(Debug, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct InvalidProviders {
    pub field: String,
    reason: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ProvidersFile {
    api_version: String,
    kind: String,
    providers: Vec<ProviderConfig>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ProviderConfig {
    pub name: String,
    pub api_version: String,
    pub match_images: Vec<String>,
    pub default_cache_duration: GoDuration,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub args: Vec<String>,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub env: Vec<ProviderVariable>,
    pub token_attributes: Option<TokenAttributes>,
}

/// The parts of a pod's ServiceAccount that a provider gets.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct TokenAttributes {
    pub service_account_token_audience: String,
    pub cache_type: CacheType,
    /// Every pod has an account, so both values mean the same.
    #[serde(rename = "requireServiceAccount")]
    _requires_account: bool,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub required_service_account_annotation_keys: Vec<String>,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub optional_service_account_annotation_keys: Vec<String>,
}

/// The pods for which an answer holds.
#[derive(Deserialize)]
pub(super) enum CacheType {
    Token,
    ServiceAccount,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProviderVariable {
    pub name: String,
    #[serde(default)]
    pub value: String,
}

/// A duration such as `1h30m0s`.
#[derive(Clone, Copy)]
pub(super) struct GoDuration(pub SignedDuration);

impl<'de> Deserialize<'de> for GoDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let parsed = if text == "0" { "0s" } else { &text }.parse();
        parsed
            .map(GoDuration)
            .map_err(|_| Error::custom("expected a duration such as 10m or 12h"))
    }
}

fn require(holds: bool, field: &str, reason: &str) -> Result<(), InvalidProviders> {
    let field = field.to_owned();
    let reason = reason.to_owned();
    holds.then_some(()).ok_or(InvalidProviders { field, reason })
}

fn require_group(api_version: &str, group: &str) -> Result<(), InvalidProviders> {
    let is_known = matches!(api_version.strip_prefix(group), Some("/v1" | "/v1beta1" | "/v1alpha1"));
    require(is_known, "apiVersion", &format!("expected {group}/v1"))
}

/// Returns the providers of a file, whose programs are in `dir`.
pub(super) fn parse(file: &Value, dir: &Path) -> Result<Vec<ProviderConfig>, InvalidProviders> {
    let file: ProvidersFile = serde_path_to_error::deserialize(file).map_err(|error| InvalidProviders {
        field: error.path().to_string(),
        reason: error.into_inner().to_string(),
    })?;
    require(
        file.kind == "CredentialProviderConfig",
        "kind",
        "expected CredentialProviderConfig",
    )?;
    require_group(&file.api_version, "kubelet.config.k8s.io")?;
    for (index, provider) in file.providers.iter().enumerate() {
        provider.check(dir).map_err(|error| InvalidProviders {
            field: format!("providers[{index}].{}", error.field),
            ..error
        })?;
    }
    Ok(file.providers)
}

impl ProviderConfig {
    fn check(&self, dir: &Path) -> Result<(), InvalidProviders> {
        if let Some(wanted) = &self.token_attributes {
            let is_valid = !wanted.service_account_token_audience.is_empty() && self.api_version.ends_with("/v1");
            require(is_valid, "tokenAttributes", "needs an audience, and the apiVersion v1")?;
        }
        require_group(&self.api_version, "credentialprovider.kubelet.k8s.io")?;
        let has_patterns = !self.match_images.is_empty() && self.match_images.iter().all(|text| is_pattern(text));
        require(
            has_patterns,
            "matchImages",
            "expected one or more of HOST[:PORT][/PATH], with * only in HOST",
        )?;
        require(
            !self.default_cache_duration.0.is_negative(),
            "defaultCacheDuration",
            "must not be negative",
        )?;
        require(!self.name.contains('/'), "name", "must not contain a slash")?;
        let program = dir.join(&self.name);
        let runs = program.is_file();
        #[cfg(unix)]
        let runs = runs && rustix::fs::access(&program, rustix::fs::Access::EXEC_OK).is_ok();
        require(
            runs,
            "name",
            &format!("{} is not an executable file", program.display()),
        )
    }
}

fn is_pattern(text: &str) -> bool {
    let (authority, path) = text.split_once('/').unwrap_or((text, ""));
    let (host, port) = authority.rsplit_once(':').unwrap_or((authority, "0"));
    !host.is_empty() && port.parse::<u16>().is_ok() && !path.contains('*') && !text.contains([' ', '?'])
}
