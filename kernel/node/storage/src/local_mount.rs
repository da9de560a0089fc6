//! The part of a pod's record that says how its local volume was mounted.
use sampan_node_plugins::storage::MountFlag;
use serde::{Deserialize, Serialize};

/// How a pod has got a volume whose data is on this node.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum LocalMount {
    /// A path of the node, with its type as in a `hostPath`.
    Path {
        kind: Option<String>,
        /// Without one, every node has its own files at the path.
        #[serde(default)]
        has_node_affinity: bool,
    },
    /// A volume of the store, with the plans of its driver.
    Driver { flags: Vec<StoredFlag>, has_overlay: bool },
}

impl LocalMount {
    pub fn of_driver(flags: &[MountFlag], has_overlay: bool) -> Self {
        let flags = flags.iter().copied().map(StoredFlag::from).collect();
        LocalMount::Driver { flags, has_overlay }
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StoredFlag {
    Noatime,
    Nodiratime,
    Noexec,
    Sync,
    Lazytime,
}

impl From<MountFlag> for StoredFlag {
    fn from(flag: MountFlag) -> Self {
        match flag {
            MountFlag::Noatime => StoredFlag::Noatime,
            MountFlag::Nodiratime => StoredFlag::Nodiratime,
            MountFlag::Noexec => StoredFlag::Noexec,
            MountFlag::Sync => StoredFlag::Sync,
            MountFlag::Lazytime => StoredFlag::Lazytime,
        }
    }
}

impl From<StoredFlag> for MountFlag {
    fn from(flag: StoredFlag) -> Self {
        match flag {
            StoredFlag::Noatime => MountFlag::Noatime,
            StoredFlag::Nodiratime => MountFlag::Nodiratime,
            StoredFlag::Noexec => MountFlag::Noexec,
            StoredFlag::Sync => MountFlag::Sync,
            StoredFlag::Lazytime => MountFlag::Lazytime,
        }
    }
}
