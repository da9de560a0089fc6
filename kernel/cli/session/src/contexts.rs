//! The config file with contexts: cluster, user and namespace. It has the format of a kubeconfig.
//!
//! Other programs may share the file, so each struct carries the fields that it does not know in `other`.
mod edit;
mod entries;
mod file;

use crate::advice::how_to_get_context;
use anyhow::{Context as _, Result, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use sampan_api::{DEFAULT_NAMESPACE, SERVERS_HOST};
use sampan_tls::KeyPair;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::path::{Path, PathBuf};

/// Content of the config file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Contexts {
    #[serde(rename = "apiVersion")]
    pub api_version: String,
    pub kind: String,
    #[serde(deserialize_with = "null_as_empty")]
    pub current_context: String,
    #[serde(deserialize_with = "null_as_empty")]
    pub clusters: Vec<NamedCluster>,
    #[serde(deserialize_with = "null_as_empty")]
    pub contexts: Vec<NamedContext>,
    #[serde(deserialize_with = "null_as_empty")]
    pub users: Vec<NamedUser>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Default for Contexts {
    fn default() -> Self {
        let clusters = Vec::new();
        let contexts = Vec::new();
        let users = Vec::new();
        Contexts {
            api_version: "v1".into(),
            kind: "Config".into(),
            current_context: String::new(),
            clusters,
            contexts,
            users,
            other: Map::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedCluster {
    pub name: String,
    #[serde(deserialize_with = "null_as_empty")]
    pub cluster: Cluster,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Cluster {
    /// `https://127.0.0.1:7443`
    #[serde(skip_serializing_if = "String::is_empty")]
    pub server: String,
    /// Base64 of PEM.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub certificate_authority_data: String,
    /// Name in the server's certificate, if it differs from the host in `server`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub tls_server_name: String,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedContext {
    pub name: String,
    #[serde(deserialize_with = "null_as_empty")]
    pub context: Context,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Context {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user: String,
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "null_as_empty")]
    pub namespace: String,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedUser {
    pub name: String,
    #[serde(deserialize_with = "null_as_empty")]
    pub user: User,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct User {
    /// Base64 of PEM, as is the key.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub client_certificate_data: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub client_key_data: String,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// Address and credentials of a cluster, from a context.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    pub context: String,
    /// `https://127.0.0.1:7443`
    pub server: String,
    pub tls_server_name: String,
    pub namespace: String,
    pub ca_pem: String,
    pub cert_pem: String,
    pub key_pem: String,
}

/// Returns the path of the config file: `--config`, `$SAMPAN_CONFIG` or `~/.sampan/config`.
///
/// # Errors
/// If the home directory is unknown.
pub fn path(given: Option<&Path>) -> Result<PathBuf> {
    if let Some(path) = given {
        return Ok(path.to_owned());
    }
    if let Some(path) = std::env::var_os("SAMPAN_CONFIG").filter(|path| !path.is_empty()) {
        return Ok(path.into());
    }
    let home = std::env::home_dir().filter(|home| !home.as_os_str().is_empty());
    let home = home.context("no home directory is known: set HOME, SAMPAN_CONFIG or --config")?;
    Ok(home.join(".sampan").join("config"))
}

/// Returns the files that kubectl reads.
pub fn kubeconfig_paths() -> Vec<PathBuf> {
    let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let mut paths: Vec<_> = std::env::split_paths(&listed)
        .filter(|path| !path.as_os_str().is_empty())
        .collect();
    if paths.is_empty() {
        paths.extend(std::env::home_dir().map(|home| home.join(".kube/config")));
    }
    paths
}

impl Contexts {
    /// Returns the context of that name, or the current one.
    ///
    /// # Errors
    /// If the context does not exist or is incomplete.
    pub fn access(&self, name: Option<&str>) -> Result<Access> {
        let name = name.unwrap_or(&self.current_context);
        if name.is_empty() {
            bail!(
                "no current context is set: {}, or set one with `sampan config use-context NAME`",
                how_to_get_context()
            );
        }

        let Some(NamedContext { context, .. }) = self.contexts.iter().find(|known| known.name == name) else {
            let known: Vec<_> = self.contexts.iter().map(|known| known.name.as_str()).collect();
            let known = if known.is_empty() {
                format!("none ({})", how_to_get_context())
            } else {
                known.join(", ")
            };
            bail!("context \"{name}\" does not exist; known contexts: {known}");
        };

        let cluster = self.clusters.iter().find(|known| known.name == context.cluster);
        let NamedCluster { cluster, .. } = cluster.with_context(|| {
            format!(
                "context \"{name}\" refers to cluster \"{}\", which does not exist",
                context.cluster
            )
        })?;

        let user = self.users.iter().find(|known| known.name == context.user);
        let NamedUser { user, .. } = user.with_context(|| {
            format!(
                "context \"{name}\" refers to user \"{}\", which does not exist",
                context.user
            )
        })?;

        let pem = |field: &str, data: &str| decode(data).with_context(|| format!("{field} of context \"{name}\""));
        Ok(Access {
            context: name.to_owned(),
            server: cluster.server.clone(),
            tls_server_name: cluster.tls_server_name.clone(),
            namespace: if context.namespace.is_empty() {
                DEFAULT_NAMESPACE.into()
            } else {
                context.namespace.clone()
            },
            ca_pem: pem("certificate-authority-data", &cluster.certificate_authority_data)?,
            cert_pem: pem("client-certificate-data", &user.client_certificate_data)?,
            key_pem: pem("client-key-data", &user.client_key_data)?,
        })
    }

    /// Replaces the certificate and key of a context's user.
    ///
    /// # Errors
    /// If the context or its user no longer exists.
    pub fn replace_identity(&mut self, name: &str, pair: &KeyPair) -> Result<()> {
        let context = self.contexts.iter().find(|known| known.name == name);
        let user = context.map(|known| known.context.user.clone());
        let user = self.users.iter_mut().find(|known| Some(&known.name) == user.as_ref());
        let user = user.with_context(|| format!("context \"{name}\" or its user no longer exists"))?;
        user.user.client_certificate_data = STANDARD.encode(&pair.cert_pem);
        user.user.client_key_data = STANDARD.encode(&pair.key_pem);
        Ok(())
    }

    /// Sets the servers (`HOST:PORT`) of a context's cluster, so that later commands can fail over. The first address,
    /// which the user has configured, stays first. Returns whether the context has changed.
    pub fn update_servers(&mut self, name: &str, servers: &[String]) -> bool {
        let context = self.contexts.iter().find(|known| known.name == name);
        let cluster = context.map(|known| known.context.cluster.clone());
        let cluster = self
            .clusters
            .iter_mut()
            .find(|known| Some(&known.name) == cluster.as_ref());
        let Some(NamedCluster { cluster, .. }) = cluster else {
            return false;
        };
        let first = cluster.server.split(',').next().unwrap_or_default().trim().to_owned();
        let others = servers.iter().map(|server| format!("https://{server}"));
        let others = others.filter(|server| *server != first);
        let all = std::iter::once(first.clone())
            .chain(others)
            .collect::<Vec<_>>()
            .join(",");
        if servers.is_empty() || all == cluster.server || (servers.len() == 1 && first == cluster.server) {
            return false;
        }
        cluster.server = all;
        // The certificates of all servers have this name.
        SERVERS_HOST.clone_into(&mut cluster.tls_server_name);
        true
    }
}

/// kubectl writes an empty list as null.
fn null_as_empty<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

fn decode(data: &str) -> Result<String> {
    let bytes = STANDARD.decode(data.trim()).context("not base64")?;
    String::from_utf8(bytes).context("not base64 of PEM")
}

#[cfg(test)]
mod tests;
