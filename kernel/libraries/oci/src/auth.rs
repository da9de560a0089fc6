//! Registry credentials in Docker's formats, and from the kubelet's credential providers.

mod keys;
mod program;
mod provider;
mod provider_config;

pub use provider::{CredentialProvider, PodAccount};
pub use provider_config::InvalidProviders;

use crate::{
    digest::Digest,
    error::{ImageError, Result, blocking},
    manifest::null_is_empty,
    reference::Reference,
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

/// Limit of a config file in bytes.
const MAX_FILE: u64 = 1 << 20;

/// The user name by which credential helpers mark an identity token.
const TOKEN_USER: &str = "<token>";

/// Source of the credentials for a registry.
#[derive(Clone, Default)]
pub enum Auth {
    /// No credentials.
    #[default]
    Anonymous,
    /// A Docker `config.json`. If the file does not exist there are no credentials.
    ConfigFile(PathBuf),
    /// The content of a Docker `config.json` or of the older `.dockercfg`, as in an image pull secret. Its credential
    /// helpers are not run: the author of a pod must not start programs on the node.
    Config(Vec<u8>),
    /// The `auth` of one entry of such a file: base64 of `user:password`, or of `<token>:` and an identity token.
    Entry(String),
    /// Credential providers, and a Docker `config.json` for the images for which they have nothing.
    Providers(Arc<[CredentialProvider]>, Option<PathBuf>),
    /// The providers that exchange this token of a pod for credentials.
    Account(Arc<[CredentialProvider]>, Arc<PodAccount>),
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anonymous => f.write_str("Anonymous"),
            Self::ConfigFile(path) => f.debug_tuple("ConfigFile").field(path).finish(),
            Self::Config(_) => f.write_str("Config(..)"),
            Self::Entry(_) => f.write_str("Entry(..)"),
            Self::Providers(..) => f.write_str("Providers(..)"),
            Self::Account(..) => f.write_str("Account(..)"),
        }
    }
}

/// The credentials that are sent.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub(crate) enum Secret {
    Basic {
        user: String,
        password: String,
    },
    Bearer(String),
    /// An OAuth 2 refresh token, which the token service exchanges for an access token.
    Identity(String),
}

impl Secret {
    fn of(user: &str, password: &str) -> Self {
        let user = user.to_owned();
        let password = password.to_owned();
        if user == TOKEN_USER {
            Self::Identity(password)
        } else {
            Self::Basic { user, password }
        }
    }
}

/// Credentials, and where they come from.
pub(crate) struct Credentials {
    pub(crate) secret: Option<Secret>,
    /// Source of the credentials, for error messages.
    pub(crate) origin: String,
    helper_failure: Option<String>,
}

impl Credentials {
    fn new(secret: Option<Secret>, origin: String) -> Self {
        Self {
            secret,
            origin,
            helper_failure: None,
        }
    }

    /// Returns the empty credentials for another host that a registry redirects to.
    pub(crate) fn withheld_from(host: &str) -> Self {
        let origin = format!("it redirects to {host}, which does not get its credentials: name that host in the image");
        Self::new(None, origin)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigFile {
    #[serde(default, deserialize_with = "null_is_empty")]
    auths: BTreeMap<String, Entry>,
    #[serde(default, deserialize_with = "null_is_empty")]
    cred_helpers: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "null_is_empty")]
    creds_store: String,
}

#[derive(Deserialize, Serialize, Default)]
#[serde(default)]
struct Entry {
    #[serde(deserialize_with = "null_is_empty", alias = "Auth")]
    auth: String,
    #[serde(deserialize_with = "null_is_empty", alias = "Username")]
    username: String,
    #[serde(deserialize_with = "null_is_empty", alias = "Password")]
    password: String,
    #[serde(deserialize_with = "null_is_empty", rename = "identitytoken")]
    identity_token: String,
    #[serde(deserialize_with = "null_is_empty", rename = "registrytoken")]
    registry_token: String,
}

impl Auth {
    /// Returns the audiences of the tokens that the providers of an image want from a pod.
    pub fn audiences(&self, image: &Reference) -> BTreeSet<&str> {
        let Self::Providers(providers, _) = self else {
            return BTreeSet::new();
        };
        let serving = providers.iter().filter(|provider| provider.serves(image));
        serving.filter_map(CredentialProvider::audience).collect()
    }

    /// Returns the source that asks the providers with a pod's token.
    pub fn for_account(&self, account: PodAccount) -> Self {
        match self {
            Self::Providers(providers, _) => Self::Account(providers.clone(), Arc::new(account)),
            _ => Self::Anonymous,
        }
    }

    /// Returns a digest of credentials that a pod has brought. Those of the node are for all pods, and have none.
    pub fn fingerprint(&self, image: &Reference) -> Option<Digest> {
        match self {
            Self::Config(bytes) => {
                let secret = find_in_secret(bytes, image).ok()?.secret?;
                Some(Digest::of(serde_json::json!(secret).to_string().as_bytes()))
            }
            Self::Account(_, account) => Some(Digest::of(account.uid.as_bytes())),
            _ => None,
        }
    }

    /// Returns the file that `docker login` writes, which need not exist.
    pub fn of_user() -> Self {
        let directory = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
        let directory = directory.or_else(|| std::env::home_dir().map(|home| home.join(".docker")));
        directory.map_or(Auth::Anonymous, |directory| {
            Auth::ConfigFile(directory.join("config.json"))
        })
    }

    /// Splits a pull secret that has several entries for an image, in the order in which they are to be tried.
    pub fn alternatives(self, image: &Reference) -> Vec<Self> {
        if let Self::Config(bytes) = &self
            && let Ok(config) = ConfigFile::parse(bytes, "the pull secret")
        {
            let entries = config.entries(image);
            if entries.len() > 1 {
                let alone = entries
                    .into_iter()
                    .map(|(key, entry)| serde_json::json!({"auths": {key: entry}}));
                return alone
                    .map(|config| Self::Config(config.to_string().into_bytes()))
                    .collect();
            }
        }
        vec![self]
    }

    /// Returns the credentials for an image's registry as the text of [`Auth::Entry`], for a pull on another machine.
    /// The second value says why the credential helper failed, if it did.
    ///
    /// # Errors
    /// If the config file cannot be read or is invalid.
    pub async fn entry(&self, image: &Reference) -> Result<(Option<String>, Option<String>)> {
        let found = self.find(image).await?;
        let entry = match found.secret {
            Some(Secret::Basic { user, password }) => Some(STANDARD.encode(format!("{user}:{password}"))),
            Some(Secret::Identity(token)) => Some(STANDARD.encode(format!("{TOKEN_USER}:{token}"))),
            Some(Secret::Bearer(_)) | None => None,
        };
        Ok((entry, found.helper_failure))
    }

    /// Returns the credentials for an image's registry.
    pub(crate) async fn find(&self, image: &Reference) -> Result<Credentials> {
        match self {
            Self::Anonymous => Ok(Credentials::new(None, "no credentials were given".to_owned())),
            Self::Entry(auth) => {
                let secret = decode(auth).map_err(|reason| ImageError::malformed("credentials of the pull", reason))?;
                Ok(Credentials::new(
                    Some(secret),
                    "with the credentials of the pull".to_owned(),
                ))
            }
            Self::Config(bytes) => find_in_secret(bytes, image),
            Self::ConfigFile(path) => find_in_file(path.clone(), image).await,
            Self::Providers(providers, file) => find_provided(providers, None, file.clone(), image).await,
            Self::Account(providers, account) => find_provided(providers, Some(account), None, image).await,
        }
    }
}

/// Takes the most specific entry of all providers, and among equal ones the first. Public images need no working provider.
async fn find_provided(
    providers: &[CredentialProvider],
    account: Option<&PodAccount>,
    file: Option<PathBuf>,
    image: &Reference,
) -> Result<Credentials> {
    let mut answers = Vec::new();
    let mut failures = String::new();
    for provider in providers {
        let name = provider.name();
        match provider.find(image, account).await {
            Ok(answer) => answers.extend(answer.map(|(fit, secret)| (fit, secret, name))),
            Err(error) => {
                tracing::warn!(name, %error, "a credential provider has failed");
                failures += &format!("; the credential provider {name:?} failed: {error}");
            }
        }
    }

    let best = answers.into_iter().min_by(|one, other| other.0.cmp(&one.0));
    let mut found = match (best, file) {
        (Some((_, secret, name)), _) => Credentials::new(
            Some(secret),
            format!("with the answer of the credential provider {name:?}"),
        ),
        (None, Some(file)) => find_in_file(file, image).await?,
        (None, None) => Credentials::new(None, "no credential provider has an entry for it".to_owned()),
    };
    found.origin += &failures;
    Ok(found)
}

fn find_in_secret(bytes: &[u8], image: &Reference) -> Result<Credentials> {
    let what = "the pull secret";
    let config = ConfigFile::parse(bytes, what)?;
    let mut found = config.stored(what, image)?;
    if let Some(name) = config.program(image) {
        found.origin += &format!("; its credential helper {name:?} runs only from the node's --registry-auth");
    }
    Ok(found)
}

/// Asks the file's credential helper, and falls back to its `auths`, so that public images need no working helper.
async fn find_in_file(path: PathBuf, image: &Reference) -> Result<Credentials> {
    let what = path.display().to_string();
    let Some(bytes) = blocking(move || read(&path)).await? else {
        let origin = format!("no credentials were found: {what} does not exist");
        return Ok(Credentials::new(None, origin));
    };
    let config = ConfigFile::parse(&bytes, &what)?;
    let Some(name) = config.program(image) else {
        return config.stored(&what, image);
    };
    match program::ask(name, image).await {
        Ok(secret) => Ok(Credentials::new(
            Some(secret),
            format!("with the answer of the credential helper {name:?}"),
        )),
        Err(error) => {
            let mut found = config.stored(&what, image)?;
            let failure = format!("the credential helper {name:?} failed: {error}");
            found.origin += &format!("; {failure}");
            found.helper_failure = Some(failure);
            Ok(found)
        }
    }
}

fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ImageError::io("opening", path, error)),
    };
    file.take(MAX_FILE + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| ImageError::io("reading", path, error))?;
    if bytes.len() as u64 > MAX_FILE {
        return Err(ImageError::too_large(path.display().to_string(), "1 MiB"));
    }
    Ok(Some(bytes))
}

impl ConfigFile {
    fn parse(bytes: &[u8], what: &str) -> Result<Self> {
        let mut config: Self = serde_json::from_slice(bytes)
            .map_err(|error| ImageError::malformed(what, format!("not a Docker config file: {error}")))?;
        if config.auths.is_empty() {
            // A `.dockercfg` has the entries at the top.
            config.auths = serde_json::from_slice(bytes).unwrap_or_default();
        }
        Ok(config)
    }

    /// Returns the entries for an image with their keys, the most specific first.
    fn entries(&self, image: &Reference) -> Vec<(&str, &Entry)> {
        let mut found: Vec<(&str, &Entry)> = self.auths.iter().map(|(key, entry)| (key.as_str(), entry)).collect();
        found.retain(|(key, _)| keys::fit(key, image).is_some());
        found.sort_by_cached_key(|(key, _)| keys::fit(key, image));
        found.reverse();
        found
    }

    /// Returns the name of the credential helper for an image's registry.
    fn program(&self, image: &Reference) -> Option<&str> {
        let own = self
            .cred_helpers
            .iter()
            .find(|(key, _)| keys::fit(key, image).is_some());
        let name = own.map_or(&self.creds_store, |(_, name)| name);
        (!name.is_empty()).then_some(name.as_str())
    }

    /// Returns the credentials in `auths`.
    fn stored(&self, what: &str, image: &Reference) -> Result<Credentials> {
        for (key, entry) in self.entries(image) {
            let place = format!("entry {key:?} of {what}");
            if let Some(secret) = entry
                .secret()
                .map_err(|reason| ImageError::malformed(place.clone(), reason))?
            {
                return Ok(Credentials::new(
                    Some(secret),
                    format!("with the credentials of {place}"),
                ));
            }
        }
        let origin = format!("{what} has no entry for {}", image.registry());
        Ok(Credentials::new(None, origin))
    }
}

impl Entry {
    fn secret(&self) -> Result<Option<Secret>, InvalidAuth> {
        if !self.registry_token.is_empty() {
            return Ok(Some(Secret::Bearer(self.registry_token.clone())));
        }
        if !self.identity_token.is_empty() {
            return Ok(Some(Secret::Identity(self.identity_token.clone())));
        }
        if !self.auth.is_empty() {
            return decode(&self.auth).map(Some);
        }
        if self.username.is_empty() {
            return Ok(None);
        }
        Ok(Some(Secret::Basic {
            user: self.username.clone(),
            password: self.password.clone(),
        }))
    }
}

/// An entry's `auth` that cannot be decoded, with the expected form.
#[derive(Debug, thiserror::Error)]
#[error("its auth is not {0}")]
struct InvalidAuth(&'static str);

fn decode(auth: &str) -> Result<Secret, InvalidAuth> {
    // The kubelet needs no padding, and skips the line breaks that the program `base64` writes.
    let bytes = STANDARD_NO_PAD.decode(auth.trim().trim_end_matches('=').replace(['\r', '\n'], ""));
    let bytes = bytes.map_err(|_| InvalidAuth("base64"))?;
    let text = String::from_utf8(bytes).map_err(|_| InvalidAuth("base64 of text"))?;
    let text = text.trim_end_matches('\0');
    let (user, password) = text.split_once(':').ok_or(InvalidAuth("base64 of user:password"))?;
    Ok(Secret::of(user, password))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(json: &str, image: &str) -> Result<Credentials> {
        find_in_secret(json.as_bytes(), &image.parse().unwrap())
    }

    fn user(found: Result<Credentials>) -> Option<String> {
        match found.unwrap().secret {
            Some(Secret::Basic { user, .. }) => Some(user),
            _ => None,
        }
    }

    #[test]
    fn finds_the_entry() {
        let entry = |user: &str| format!(r#"{{"auth":"{}"}}"#, STANDARD.encode(format!("{user}:p:w")));
        let nginx: Reference = "nginx".parse().unwrap();
        let json = format!(
            r#"{{"auths":{{"https://{}/v1/":{},"r.example:5000":{},"r.example:5000/team":{}}},"credsStore":""}}"#,
            nginx.host(),
            entry("hub"),
            entry("all"),
            entry("team")
        );
        assert_eq!(user(find(&json, "nginx")).as_deref(), Some("hub"));
        assert_eq!(user(find(&json, "r.example:5000/x")).as_deref(), Some("all"));
        assert_eq!(user(find(&json, "r.example:5000/team/x")).as_deref(), Some("team"));
        assert_eq!(user(find(&json, "r.example:5000/teamwork")).as_deref(), Some("all"));
        let none = find(&json, "other.example/x").unwrap();
        assert!(
            none.secret.is_none() && none.origin.contains("no entry for other.example"),
            "{}",
            none.origin
        );
    }

    #[tokio::test]
    async fn missing_credentials_are_explained() {
        let helper = find(r#"{"credHelpers":{"r.example":"cloud"}}"#, "r.example/x").unwrap();
        assert!(
            helper.origin.contains("credential helper \"cloud\" runs only from"),
            "{}",
            helper.origin
        );
        let store = find(r#"{"auths":{"r.example":{}},"credsStore":"desktop"}"#, "r.example/x").unwrap();
        assert!(store.origin.contains("desktop"), "{}", store.origin);
        let bad = find(r#"{"auths":{"r.example":{"auth":"%%"}}}"#, "r.example/x")
            .err()
            .unwrap()
            .to_string();
        assert!(bad.contains("not base64"), "{bad}");
        assert!(find("{", "r.example/x").is_err());
        let absent = Auth::ConfigFile("/nonexistent/config.json".into())
            .find(&"x".parse().unwrap())
            .await
            .unwrap();
        assert!(absent.origin.contains("/nonexistent/config.json does not exist"));
    }
}
