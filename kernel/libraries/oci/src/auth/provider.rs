//! Asks one of the kubelet's image credential providers: the program reads a `CredentialProviderRequest`, and prints a
//! `CredentialProviderResponse`. Answers are kept in memory for as long as they say.

use super::{
    Secret,
    keys::{Fit, fit},
    program,
    provider_config::{self, CacheType, GoDuration, InvalidProviders, ProviderConfig},
};
use crate::{manifest::null_is_empty, reference::Reference};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::{process::Command, sync::Mutex, time::timeout};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Limit of a provider's cached answers.
const MAX_CACHED: usize = 1024;

/// A program that gives credentials for registries.
pub struct CredentialProvider {
    program: PathBuf,
    config: ProviderConfig,
    /// Answers with their times, by their owner and [`CacheKeyType::key`].
    /// It is locked during a run, so that concurrent pulls share one.
    cache: Mutex<BTreeMap<[String; 2], (Instant, ProviderResponse)>>,
}

/// The ServiceAccount of a pod, with a token that is bound to the pod.
pub struct PodAccount {
    pub uid: String,
    pub annotations: BTreeMap<String, String>,
    pub audience: String,
    pub token: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ProviderResponse {
    api_version: String,
    kind: String,
    cache_key_type: CacheKeyType,
    cache_duration: Option<GoDuration>,
    #[serde(default, deserialize_with = "null_is_empty")]
    auth: BTreeMap<String, ProvidedLogin>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ProvidedLogin {
    username: String,
    password: String,
}

/// The images for which an answer holds.
#[derive(Clone, Copy, Deserialize)]
enum CacheKeyType {
    Image,
    Registry,
    Global,
}

impl CacheKeyType {
    const ALL: [Self; 3] = [Self::Image, Self::Registry, Self::Global];

    fn key(self, image: &Reference) -> String {
        match self {
            Self::Image => image.name(),
            Self::Registry => image.registry().to_owned(),
            Self::Global => String::new(),
        }
    }
}

impl ProviderResponse {
    fn best_for(&self, image: &Reference) -> Option<(Fit, Secret)> {
        let (key, login) = self.auth.iter().max_by_key(|(key, _)| fit(key, image))?;
        // Providers give an empty entry for a registry that needs no login.
        let fit = fit(key, image).filter(|_| !login.password.is_empty())?;
        Some((fit, Secret::of(&login.username, &login.password)))
    }
}

impl CredentialProvider {
    /// Returns the providers of a `CredentialProviderConfig`, whose programs are in `dir`.
    ///
    /// # Errors
    /// If a field is invalid, unknown or not supported, or a program is missing.
    pub fn all_of(config: &Value, dir: &Path) -> Result<Vec<Self>, InvalidProviders> {
        let provider = |config: ProviderConfig| Self {
            program: dir.join(&config.name),
            config,
            cache: Mutex::default(),
        };
        Ok(provider_config::parse(config, dir)?.into_iter().map(provider).collect())
    }

    /// Returns the name of its program.
    pub fn name(&self) -> &str {
        &self.config.name
    }

    pub(super) fn serves(&self, image: &Reference) -> bool {
        self.config.match_images.iter().any(|key| fit(key, image).is_some())
    }

    /// Returns the audience of the tokens that it takes, if it takes any.
    pub(super) fn audience(&self) -> Option<&str> {
        Some(&self.config.token_attributes.as_ref()?.service_account_token_audience)
    }

    /// Returns a request, and the owner of its answer in the cache; `None` if the provider is not for this pull.
    fn request(&self, image: &Reference, account: Option<&PodAccount>) -> Option<(Value, String)> {
        if !self.serves(image) || self.audience() != account.map(|account| account.audience.as_str()) {
            return None;
        }
        let version = &self.config.api_version;
        let mut request = json!({"apiVersion": version, "kind": "CredentialProviderRequest", "image": image.name()});
        let Some((wanted, account)) = self.config.token_attributes.as_ref().zip(account) else {
            return Some((request, String::new()));
        };
        let entry = |key: &String| account.annotations.get_key_value(key);
        let required = wanted.required_service_account_annotation_keys.iter().map(entry);
        let mut annotations = required.collect::<Option<BTreeMap<_, _>>>()?;
        annotations.extend(wanted.optional_service_account_annotation_keys.iter().filter_map(entry));
        request["serviceAccountToken"] = json!(account.token);
        request["serviceAccountAnnotations"] = json!(annotations);
        let owner = match wanted.cache_type {
            CacheType::Token => &account.token,
            CacheType::ServiceAccount => &account.uid,
        };
        Some((request, json!([owner, annotations]).to_string()))
    }

    /// Returns its most specific entry for an image.
    pub(super) async fn find(
        &self,
        image: &Reference,
        account: Option<&PodAccount>,
    ) -> io::Result<Option<(Fit, Secret)>> {
        let Some((request, owner)) = self.request(image, account) else {
            return Ok(None);
        };
        let found = timeout(TIMEOUT, self.cached_or_ask(image, &request, &owner)).await;
        found.map_err(|_| io::Error::other(format!("it did not answer within {TIMEOUT:?}")))?
    }

    async fn cached_or_ask(
        &self,
        image: &Reference,
        request: &Value,
        owner: &str,
    ) -> io::Result<Option<(Fit, Secret)>> {
        let key = |kind: CacheKeyType| [owner.to_owned(), kind.key(image)];
        let mut cache = self.cache.lock().await;
        cache.retain(|_, (since, response)| {
            let GoDuration(lifetime) = response.cache_duration.unwrap_or(self.config.default_cache_duration);
            since.elapsed() < Duration::try_from(lifetime).unwrap_or_default()
        });
        if let Some((_, response)) = CacheKeyType::ALL.iter().find_map(|kind| cache.get(&key(*kind))) {
            return Ok(response.best_for(image));
        }
        let response = self.ask(request).await?;
        let found = response.best_for(image);
        if cache.len() < MAX_CACHED {
            cache.insert(key(response.cache_key_type), (Instant::now(), response));
        }
        Ok(found)
    }

    async fn ask(&self, request: &Value) -> io::Result<ProviderResponse> {
        let ProviderConfig {
            api_version, args, env, ..
        } = &self.config;
        let mut command = Command::new(&self.program);
        command.args(args).envs(env.iter().map(|one| (&one.name, &one.value)));
        let output = program::run(&mut command, &format!("{request}\n")).await?;
        if !output.status.success() {
            // Providers log their progress there, too.
            let last_line = output.stderr.trim_ascii().rsplit(|byte| *byte == b'\n').next();
            return Err(program::failure(last_line.unwrap_or_default(), output.status));
        }
        // The parser's message could quote a password.
        let response = serde_json::from_slice::<ProviderResponse>(&output.stdout).ok();
        let kind = "CredentialProviderResponse";
        response
            .filter(|response| response.kind == kind && response.api_version == *api_version)
            .ok_or_else(|| {
                io::Error::other(format!(
                    "its answer is not a {kind} of {api_version} with a cacheKeyType"
                ))
            })
    }
}
