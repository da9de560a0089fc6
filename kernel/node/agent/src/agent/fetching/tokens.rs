//! Fetches the tokens of ServiceAccounts for a pod's volumes. The file in the volume says itself when it must be replaced.
//! It is the only copy on the node, unless `--store-secrets` keeps one on the disk for a start without servers.
use crate::{
    node::Node,
    pod::{
        ConfigError, Sources,
        api_access::{self, IMPLICIT_VOLUME},
        sources::{projections, volumes_of},
        volumes,
    },
    reconcile::Desired,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, ServiceAccountTokenProjection, Volume};
use sampan_api::{ApiError, Reason, key::is_uid, service_account, views::TokenRequestStatus};
use sampan_atomic_file::Fsync;
use sampan_client::is_unanswered;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// Timeout of a token request. After it, a container starts without the token of the automatic volume.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Delays in milliseconds between requests for the account `default`, which the servers create just after its namespace.
const DEFAULT_ACCOUNT_DELAYS: [u64; 3] = [20, 100, 400];

/// A token is replaced this many seconds before four fifths of its lifetime have passed: volumes are updated that often.
const UPDATE_PERIOD: i64 = 300;

/// A token is replaced at this age in seconds at the latest.
const MAX_AGE: i64 = 24 * 3600;

/// The servers refuse a token that was issued more than this many seconds in the future.
const MAX_CLOCK_SKEW: i64 = 60;

/// The length of a signature in base64. A file may be incomplete after a crash of the machine.
const SIGNATURE_LENGTH: usize = 86;

/// The tokens of a pod.
pub struct Tokens {
    /// The pod, with the automatic volume if it gets one.
    pub pod: Arc<Pod>,
    /// By the name of the volume and the path in it.
    by_file: BTreeMap<(String, String), String>,
    /// False if a token is missing or due, and must be fetched again soon.
    pub is_complete: bool,
    /// The cause, if the automatic volume has no token.
    pub missing: Option<ConfigError>,
}

impl Tokens {
    /// Adds the tokens to the content of a pod's volumes, and the authority's certificate, which the node has itself.
    pub fn add_to(&mut self, sources: &mut Sources, node: &Node) {
        sources.tokens = std::mem::take(&mut self.by_file);
        let authority = sources
            .config_maps
            .entry(service_account::AUTHORITY_CONFIG_MAP.to_owned());
        authority.or_insert_with(|| ConfigMap {
            data: Some([("ca.crt".to_owned(), node.credentials.authority_pem())].into()),
            ..ConfigMap::default()
        });
    }
}

/// Returns the tokens for a container that `starts`, or for the volumes of those that run.
///
/// # Errors
/// If a volume other than the automatic one has no token yet, and none can be had.
pub async fn fetch(node: &Node, desired: &Desired, starts: bool) -> Result<Tokens, ConfigError> {
    let dir = node.volumes_dir(&desired.uid);
    let may_add = starts || dir.join(IMPLICIT_VOLUME).exists();
    let added = may_add.then(|| api_access::with_volume(&desired.pod)).flatten();
    let pod = added.map_or_else(|| desired.pod.clone(), Arc::new);
    let mut tokens = Tokens {
        pod: pod.clone(),
        by_file: BTreeMap::new(),
        is_complete: true,
        missing: None,
    };

    for volume in volumes_of(&pod) {
        let all = projections(volume).filter_map(|part| part.service_account_token.as_ref());
        for (number, wanted) in all.enumerate() {
            let copy = copy_of(node, &dir, volume, number).await;
            let kept = volumes::file_in(&dir, &volume.name, &wanted.path).and_then(|path| read(&path, node));
            let kept = kept.or_else(|| read(copy.as_deref()?, node));

            let fetched = match &kept {
                Some((token, Age::Fresh)) => Ok(token.clone()),
                _ => request_in_time(node, desired, wanted).await,
            };
            if let (Ok(token), Some(copy)) = (&fetched, copy) {
                write_copy(copy, token.clone()).await;
            }

            let token = match (fetched, kept) {
                (Ok(token), _) => Some(token),
                (Err(error), None) if !api_access::is_automatic(volume) => {
                    return Err(ConfigError::mount(
                        &volume.name,
                        format!("cannot fetch a token: {error}"),
                    ));
                }
                // The account declines the volume.
                (Err(error), None) if volume.name == IMPLICIT_VOLUME && starts && !may_pass(&error) => {
                    tokens.pod = desired.pod.clone();
                    None
                }
                (Err(error), kept) => {
                    tracing::debug!(%error, "cannot fetch a token");
                    tokens.is_complete = false;
                    let why = format!("the container starts without its token, which is added later: {error}");
                    tokens.missing = kept.is_none().then(|| ConfigError::mount(&volume.name, why));
                    kept.map(|(token, _)| token)
                }
            };
            tokens
                .by_file
                .extend(token.map(|token| ((volume.name.clone(), wanted.path.clone()), token)));
        }
    }
    Ok(tokens)
}

/// Returns the file for the copy of a token, if the node stores Secrets. Otherwise removes it. Names of volumes have no dots.
async fn copy_of(node: &Node, dir: &Path, volume: &Volume, number: usize) -> Option<PathBuf> {
    let name = &volume.name;
    let file = is_uid(name).then(|| dir.join(format!("{name}.token-{number}")))?;
    if node.config.stores_secrets {
        return Some(file);
    }
    if file.exists()
        && let Err(error) = tokio::fs::remove_file(&file).await
    {
        tracing::warn!(file = %file.display(), %error, "cannot remove the copy of a token");
    }
    None
}

/// Only a start without servers needs the copy, so it is not synced, and a failure is only logged.
async fn write_copy(path: PathBuf, token: String) {
    let work = move || {
        if std::fs::read_to_string(&path).is_ok_and(|copy| copy == token) {
            return Ok(());
        }
        let mut file = sampan_atomic_file::create_in(path.parent().unwrap_or(&path), ".token-")?;
        file.write_all(token.as_bytes())?;
        sampan_atomic_file::commit(file, &path, Fsync::Nothing).map(drop)
    };
    if let Ok(Err(error)) = sampan_tasks::spawn_blocking(work).await {
        tracing::debug!(%error, "cannot store the copy of a token");
    }
}

/// Writes the automatic volume ahead of a pod's first container, whose start then finds the token there. That start reports
/// failures.
pub async fn prefetch(node: &Node, desired: &Desired, ips: Vec<String>) -> Option<()> {
    let mut desired = desired.clone();
    let volumes = Arc::make_mut(&mut desired.pod)
        .spec
        .as_mut()?
        .volumes
        .get_or_insert_default();
    volumes.retain(api_access::is_automatic);

    let mut tokens = fetch(node, &desired, true)
        .await
        .ok()
        .filter(|tokens| tokens.is_complete)?;
    let mut sources = Sources {
        namespace: desired.namespace.clone(),
        ..Sources::default()
    };
    tokens.add_to(&mut sources, node);

    let facts = node.facts(ips);
    let dir = node.volumes_dir(&desired.uid);
    let work = move || volumes::update(&tokens.pod, &facts, &sources, &dir);
    sampan_tasks::spawn_blocking(work).await.ok()?.ok()
}

fn may_pass(error: &ApiError) -> bool {
    is_unanswered(error) || error.reason == Reason::NotFound
}

#[derive(Debug, PartialEq, Eq)]
enum Age {
    Fresh,
    Due,
}

fn read(path: &Path, node: &Node) -> Option<(String, Age)> {
    let token = std::fs::read_to_string(path).ok()?;
    let age = age(&token, (node.clock.server_time() / 1000).cast_signed())?;
    let current = node.token_key.lock();
    let has_old_key = !current.is_empty() && key_id(&token).is_some_and(|id| id != *current);
    Some((token, if has_old_key { Age::Due } else { age }))
}

fn key_id(token: &str) -> Option<String> {
    let header: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').next()?).ok()?).ok()?;
    header["kid"].as_str().map(str::to_owned)
}

/// Returns the age of a token at a time in seconds since the Unix epoch, or None if the text is no whole token.
fn age(token: &str, now: i64) -> Option<Age> {
    let mut parts = token.split('.').skip(1);
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?;
    parts.next().filter(|signature| signature.len() >= SIGNATURE_LENGTH)?;

    // An extended token has the end that was requested in `warnafter`.
    let requested = claims["kubernetes.io"]["warnafter"].as_i64();
    let issued = claims["iat"].as_i64()?;
    let expires = requested.or(claims["exp"].as_i64())?;

    let due = issued + ((expires - issued) / 5 * 4).min(MAX_AGE) - UPDATE_PERIOD;
    let is_fresh = (issued - MAX_CLOCK_SKEW..due).contains(&now);
    Some(if is_fresh { Age::Fresh } else { Age::Due })
}

/// Returns the name of a pod's ServiceAccount.
pub fn account_name(desired: &Desired) -> &str {
    let spec = desired.pod.spec.as_ref();
    let named = spec.and_then(|spec| spec.service_account_name.as_deref());
    named
        .filter(|name| !name.is_empty())
        .unwrap_or(service_account::DEFAULT_ACCOUNT)
}

/// Requests a token that is bound to the pod.
pub async fn request_in_time(
    node: &Node,
    desired: &Desired,
    wanted: &ServiceAccountTokenProjection,
) -> Result<String, ApiError> {
    let account = account_name(desired);
    let audience = wanted.audience.as_deref().unwrap_or_default();
    let pod = [desired.namespace.as_str(), desired.name.as_str(), desired.uid.as_str()];

    let attempts = async {
        let mut delays = DEFAULT_ACCOUNT_DELAYS.into_iter().filter(|_| account == "default");
        loop {
            let answer = node
                .plane
                .pod_token(pod, account, audience, wanted.expiration_seconds)
                .await;
            match (answer, delays.next()) {
                (Err(error), Some(delay)) if error.reason == Reason::NotFound => {
                    tokio::time::sleep(Duration::from_millis(delay)).await;
                }
                (answer, _) => return answer,
            }
        }
    };

    let answer = tokio::time::timeout(TIMEOUT, attempts).await;
    let status = answer.map_err(|_| ApiError::unavailable("no server has answered in time"))??;

    let token = TokenRequestStatus::new(&status).token();
    let token = (!token.is_empty()).then(|| token.to_owned());
    token.ok_or_else(|| ApiError::internal("the answer has no token"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_token_is_due_at_the_last_update_before_four_fifths_of_its_life() {
        let token = |lifetime: i64, signature: usize| {
            let claims = URL_SAFE_NO_PAD.encode(json!({"iat": 0, "exp": lifetime}).to_string());
            format!("e30.{claims}.{}", "A".repeat(signature))
        };
        for (lifetime, due) in [(600, 180), (3600, 2580), (1 << 32, MAX_AGE - UPDATE_PERIOD)] {
            let ages = [due - 1, due].map(|now| age(&token(lifetime, SIGNATURE_LENGTH), now));
            assert_eq!(ages, [Some(Age::Fresh), Some(Age::Due)]);
        }
        let claims = json!({"iat": 0, "exp": 1 << 25, "kubernetes.io": {"warnafter": 3600}});
        let extended = format!(
            "e30.{}.{}",
            URL_SAFE_NO_PAD.encode(claims.to_string()),
            "A".repeat(SIGNATURE_LENGTH)
        );
        assert_eq!(age(&extended, 2580), Some(Age::Due));
        let early = [-60, -61].map(|now| age(&token(600, SIGNATURE_LENGTH), now));
        assert_eq!(
            early,
            [Some(Age::Fresh), Some(Age::Due)],
            "issued by a clock that was ahead"
        );
        assert_eq!([age(&token(600, 10), 0), age("", 0)], [None, None]);
    }
}
