//! The table of defaults that a version has changed, and which of the older ones a cluster keeps.
//!
//! A cluster keeps the defaults of the version that it comes from until an operator adopts the newer ones, as a Go module keeps
//! those of its `go` line. The status of the Cluster object has that version, and the operator's choices.
//!
//! To change a default, add a row to the table below, and ask [`Defaults::keeps`] where the two behaviours part.
use crate::Object;
use serde_json::Value;

/// The field of the Cluster object's status that names the version whose defaults the cluster has.
pub const VERSION_FIELD: &str = "defaultsVersion";

/// The field with the operator's choices: for the name of a default, whether its older behaviour is kept.
pub const KEPT_FIELD: &str = "keptDefaults";

/// The version whose defaults a new cluster has. It must be later than every [`Change::until`].
pub const CURRENT: &str = "0.5";

/// The feature level of 0.4, the last version that recorded no [`VERSION_FIELD`].
const LEVEL_OF_0_4: u64 = 12;

/// A default that a version has changed.
#[derive(Debug)]
pub struct Change {
    pub setting: Setting,
    pub name: &'static str,
    /// The last version with the older behaviour.
    pub until: &'static str,
    pub older: &'static str,
    pub newer: &'static str,
}

macro_rules! changes {
    ($($setting:ident $name:literal $until:literal $older:literal $newer:literal;)*) => {
        /// Names a row of [`CHANGES`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Setting {
            $(#[doc = $newer] $setting,)*
        }

        /// All changed defaults. Those whose newer behaviour opens access come first.
        pub const CHANGES: &[Change] = &[
            $(Change { setting: Setting::$setting, name: $name, until: $until, older: $older, newer: $newer },)*
        ];
    };
}

changes! {
    IngressAddresses "ingress-addresses" "0.3"
        "Without --ingress-addresses, Ingresses answer only at a node's own address and on its loopback."
        "Ingresses answer at all addresses of a node, also at public ones.";
    OutsideBackends "outside-backends" "0.3"
        "Ingresses and Gateways reach only the addresses of pods, Services and nodes."
        "Ingresses and Gateways also reach ExternalName Services and endpoints outside the cluster, past egress policies.";
    NodeProxyLogs "node-proxy-logs" "0.3"
        "The right nodes/proxy reads no logs."
        "The right nodes/proxy reads all logs of a node and of its containers.";
    AuditCommands "audit-exec-commands" "0.4"
        "The audit log omits the commands of exec."
        "The audit log has the commands of exec, with any passwords among their arguments.";
    ImageSharing "image-sharing" "0.4"
        "A node gets images only from registries, and from loads while it is ready."
        "A node fetches the layers of its pods' images from other nodes, and gets the images that were loaded before it joined.";
    NodeRevocation "node-revocation" "0.3"
        "A deleted node keeps a valid certificate, and returns when its agent restarts."
        "Deleting a Node revokes its certificate, so the machine must join again. Nodes that were deleted earlier stay valid.";
    SslRedirect "ssl-redirect" "0.3"
        "The annotation ssl-redirect of ingress-nginx applies only to an Ingress with spec.tls."
        "The annotation ssl-redirect also applies without spec.tls, which loops behind a load balancer that ends TLS.";
    LoopbackBackends "loopback-backends" "0.3"
        "On a node at 127.0.0.1, an Ingress reaches a hostNetwork pod on the loopback."
        "An Ingress reaches a hostNetwork pod only if that listens on all addresses.";
    ProxyVariables "proxy-variables" "0.3"
        "Calls to webhooks, to the OIDC provider and to registries without TLS ignore the proxy variables."
        "Calls to webhooks, to the OIDC provider and to all registries follow the proxy variables.";
    DeviceRequests "device-requests" "0.3"
        "A new pod may request fewer devices than its limit."
        "A new pod is refused if it requests fewer devices than its limit.";
    Swap "swap" "0.3"
        "Without --swap-behavior, a container without a memory limit may use swap."
        "On cgroup v2, containers that start use no swap, unless the node has --swap-behavior LimitedSwap.";
    DeletedFiles "deleted-files" "0.4"
        "Deleted files that a pod holds open do not count for its limits of local storage."
        "Deleted files that a pod holds open count for its limits of local storage, and can have it evicted.";
    SnapshotFiles "snapshot-files" "0.3"
        "Unencrypted scheduled snapshots in a directory are named CLUSTER-TIME.snap, and are not compressed. --snapshot-keep counts all files with such names, whoever wrote them."
        "Scheduled snapshots are compressed and named CLUSTER-TIME-ID-SERVER.snap. Files with the older names are no longer removed.";
}

impl Change {
    pub fn named(name: &str) -> Option<&'static Change> {
        CHANGES.iter().find(|change| change.name == name)
    }
}

/// The older defaults in force. The default value has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defaults(u64);

/// Returns the numbers of a version, for comparisons.
fn numbers(version: &str) -> Vec<u32> {
    version.split('.').map(|part| part.parse().unwrap_or(0)).collect()
}

/// Returns the version whose defaults a cluster with this status of its Cluster object has.
pub fn version(status: &Value) -> &str {
    let has_run_0_4 = status["level"].as_u64() >= Some(LEVEL_OF_0_4);
    status[VERSION_FIELD]
        .as_str()
        .unwrap_or(if has_run_0_4 { "0.4" } else { "0.3" })
}

impl Defaults {
    /// Reads the Cluster object. The first versions had none.
    pub fn of_cluster(cluster: Option<&Object>) -> Self {
        let status = cluster.map(|cluster| cluster.field_value("status")).unwrap_or_default();
        let own = Self::of_version(version(&status));
        let chosen = |change: &Change| status[KEPT_FIELD][change.name].as_bool();
        Self::with(&|change| chosen(change).unwrap_or(own.keeps(change.setting)))
    }

    pub fn of_version(version: &str) -> Self {
        Self::with(&|change| numbers(version) <= numbers(change.until))
    }

    /// Skips the names that only a later version knows.
    pub fn of_names(names: &[String]) -> Self {
        Self::with(&|change| names.iter().any(|name| name == change.name))
    }

    fn with(is_kept: &dyn Fn(&Change) -> bool) -> Self {
        let kept = CHANGES.iter().filter(|change| is_kept(change));
        Defaults(kept.map(|change| 1 << change.setting as u64).sum())
    }

    /// Keeps each older default that either keeps.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Defaults(self.0 | other.0)
    }

    /// Returns whether the older behaviour is in force.
    pub fn keeps(self, setting: Setting) -> bool {
        self.0 & (1 << setting as u64) != 0
    }

    pub fn names(self) -> Vec<String> {
        let kept = CHANGES.iter().filter(|change| self.keeps(change.setting));
        kept.map(|change| change.name.to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn kept(status: &Value) -> Vec<String> {
        Defaults::of_cluster(Some(&Object::default().with_field("status", status))).names()
    }

    #[test]
    fn a_cluster_keeps_the_defaults_of_the_version_that_it_comes_from() {
        assert_eq!(Defaults::of_cluster(None).names().len(), CHANGES.len());
        assert_eq!(kept(&json!({"level": 11})).len(), CHANGES.len());
        assert_eq!(kept(&json!({"level": 12, VERSION_FIELD: "0.3"})).len(), CHANGES.len());
        assert_eq!(
            kept(&json!({"level": 12})),
            ["audit-exec-commands", "image-sharing", "deleted-files"]
        );
        for version in [CURRENT, "0.10"] {
            assert_eq!(kept(&json!({"level": 12, VERSION_FIELD: version})), [""; 0]);
        }
    }

    #[test]
    fn the_choices_of_an_operator_win() {
        let choices = json!({"swap": true, "audit-exec-commands": false, "of-a-later-version": true});
        let names = kept(&json!({"level": 12, KEPT_FIELD: choices}));
        assert_eq!(names, ["image-sharing", "swap", "deleted-files"]);
        assert!(Defaults::of_names(&names).keeps(Setting::Swap));
    }
}
