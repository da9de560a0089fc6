//! Flags that are saved in the data directory: the next start without them uses them again.
use super::kube_api_flag::KubeApi;
use anyhow::{Context, Result};
use sampan_network::dns::IpNet;
use sampan_server::{enroll::Enrolled, token::Role};
use sampan_tls::files::{read_small, write_private};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
};

pub const FILE: &str = "flags.json";

/// Size limit of the file. Bytes.
const MAX_FILE: u64 = 1 << 20;

/// The saved flags of `up` and `join`, as they were given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SavedFlags {
    pub listen: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kube_api: Option<KubeApi>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_pods: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store_secrets: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_dir: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubelet_dir: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ingress_addresses: Option<Vec<String>>,
    pub advertise: String,
    pub cluster_name: Option<String>,
    /// All other flags.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remembered: Option<Remembered>,
    /// The flags of which only the names are known: from a snapshot, or from version 0.5.
    #[serde(skip_serializing)]
    pub protections: Vec<String>,
}

/// The flags that have no field of their own in [`SavedFlags`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Remembered {
    /// The flags as the keys of a configuration file, with absolute paths.
    pub(crate) values: Map<String, Value>,
    /// The keys that came from such a file.
    pub(crate) from_file: BTreeSet<String>,
}

/// Makes the first start of a restored server ask for the flags that the old servers had, unless this machine has its own.
/// Returns whether it is a new machine.
///
/// # Errors
/// If the file cannot be written.
pub fn require_again(data: &Path, protections: &BTreeSet<&str>) -> Result<bool> {
    let path = data.join(FILE);
    let is_new = !path.exists();
    if is_new && !protections.is_empty() {
        let text = serde_json::json!({"protections": protections}).to_string();
        write_private(&path, text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(is_new)
}

impl SavedFlags {
    /// Reads the flags; `None` if no start has saved any.
    ///
    /// # Errors
    /// If the file cannot be read or is damaged.
    pub fn load(data: &Path) -> Result<Option<Self>> {
        let path = data.join(FILE);
        let text = read_small(&path, MAX_FILE).with_context(|| format!("cannot read {}", path.display()))?;
        let read = |text: String| serde_json::from_str(&text);
        text.map(read).transpose().with_context(|| {
            format!(
                "{} is damaged: remove it, and give all flags of this machine again",
                path.display()
            )
        })
    }

    /// Returns the addresses with which a server has joined. Earlier versions saved only those. The address of a node may
    /// have been found at the join, and is not a flag then.
    pub fn of_join(joined: &Enrolled) -> Self {
        if joined.role != Role::Server.as_str() {
            return SavedFlags::default();
        }
        SavedFlags {
            listen: joined.listen.parse().ok(),
            advertise: joined.advertise.clone(),
            ..SavedFlags::default()
        }
    }

    /// Returns these flags, with the saved ones for those that were not given.
    #[must_use]
    pub fn or(self, saved: SavedFlags) -> Self {
        // The saved --advertise is valid only with the saved --listen.
        let is_elsewhere = self.listen.is_some() && self.listen != saved.listen;
        let advertise = if self.advertise.is_empty() && !is_elsewhere {
            saved.advertise
        } else {
            self.advertise
        };
        SavedFlags {
            listen: self.listen.or(saved.listen),
            kube_api: self.kube_api.or(saved.kube_api),
            agent_port: self.agent_port.or(saved.agent_port),
            max_pods: self.max_pods.or(saved.max_pods),
            store_secrets: self.store_secrets.or(saved.store_secrets),
            log_dir: self.log_dir.or(saved.log_dir),
            kubelet_dir: self.kubelet_dir.or(saved.kubelet_dir),
            ingress_addresses: self.ingress_addresses.or(saved.ingress_addresses),
            advertise,
            cluster_name: self.cluster_name.or(saved.cluster_name),
            remembered: self.remembered.or(saved.remembered),
            protections: Vec::new(),
        }
    }

    pub(super) fn ingress_ranges(&self) -> Result<Vec<IpNet>> {
        let ranges = self
            .ingress_addresses
            .iter()
            .flatten()
            .map(|text| text.parse::<IpNet>());
        ranges
            .collect::<Result<Vec<_>, _>>()
            .with_context(|| format!("{FILE} is damaged: specify --ingress-addresses again"))
    }

    /// Saves the flags, if they have changed.
    ///
    /// # Errors
    /// If the file cannot be written. The earlier flags remain then.
    pub fn save(&self, data: &Path) -> Result<()> {
        let saved = Self::load(data).unwrap_or_default();
        if saved.as_ref() == Some(self) {
            return Ok(());
        }
        let path = data.join(FILE);
        let text = serde_json::to_vec_pretty(self)?;
        write_private(&path, &text).with_context(|| format!("cannot write {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(listen: &str, advertise: &str, cluster_name: &str) -> SavedFlags {
        SavedFlags {
            listen: listen.parse().ok(),
            advertise: advertise.to_owned(),
            cluster_name: (!cluster_name.is_empty()).then(|| cluster_name.to_owned()),
            ..SavedFlags::default()
        }
    }

    #[test]
    fn the_addresses_of_ingresses_stay_restricted() {
        let with = |range: &str| SavedFlags {
            ingress_addresses: Some(vec![range.to_owned()]),
            ..SavedFlags::default()
        };
        assert_eq!(SavedFlags::default().or(with("127.0.0.1/32")), with("127.0.0.1/32"));
        assert_eq!(with("0.0.0.0/0").or(with("127.0.0.1/32")), with("0.0.0.0/0"));
    }

    #[test]
    fn flags_are_used_again_until_others_are_given() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(SavedFlags::load(dir.path()).unwrap(), None);
        let first = flags("0.0.0.0:7443", "s1.example:7443", "lab");
        first.save(dir.path()).unwrap();
        let saved = || SavedFlags::load(dir.path()).unwrap().unwrap();
        assert_eq!(SavedFlags::default().or(saved()), first);
        assert_eq!(flags("0.0.0.0:7443", "", "").or(saved()), first);
        let moved = flags("10.0.0.9:7443", "", "").or(saved());
        assert_eq!(moved, flags("10.0.0.9:7443", "", "lab"));
        let renamed = flags("", "s2.example:7443", "").or(saved());
        assert_eq!(renamed, flags("0.0.0.0:7443", "s2.example:7443", "lab"));
        moved.save(dir.path()).unwrap();
        assert_eq!(saved(), moved);
        std::fs::write(dir.path().join(FILE), "rubbish").unwrap();
        let error = format!("{:#}", SavedFlags::load(dir.path()).unwrap_err());
        assert!(error.contains("is damaged: remove it"), "{error}");
    }
}
