//! The keys of the labels, annotations and taints that several crates read or write.
//!
//! ```
//! assert_eq!(pod_model::well_known::SERVICE_NAME, "kubernetes.io/service-name");
//! ```

/// This label of a node has its host name.
pub const HOSTNAME: &str = "kubernetes.io/hostname";

/// This label of a node names its zone.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// This label of a node names its region.
pub const REGION: &str = "topology.kubernetes.io/region";

/// This label is the deprecated form of [`ZONE`].
pub const BETA_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";

/// This label is the deprecated form of [`REGION`].
pub const BETA_REGION: &str = "failure-domain.beta.kubernetes.io/region";

/// This label of a node names its operating system.
pub const OS: &str = "kubernetes.io/os";

/// This label of a node names the architecture of its processors.
pub const ARCHITECTURE: &str = "kubernetes.io/arch";

/// This label marks a node that runs beside a server.
pub const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

/// Label of a node: `sampan maintain` has cordoned it, and will uncordon it.
pub const MAINTENANCE_CORDON: &str = "sampan.dev/cordoned-for-maintenance";

/// This taint marks a node that is not ready.
pub const NOT_READY: &str = "node.kubernetes.io/not-ready";

/// This taint marks a node that has stopped reporting.
pub const UNREACHABLE: &str = "node.kubernetes.io/unreachable";

/// This taint marks a cordoned node.
pub const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// With this taint an operator declares that a node is shut down.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// This label of a namespace has its name. NetworkPolicies treat it as set on each namespace.
pub const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// This annotation has the manifest of the last client-side apply.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// This annotation numbers the rollouts of a Deployment and its ReplicaSets.
pub const REVISION: &str = "deployment.kubernetes.io/revision";

/// This annotation of a workload gives the reason for a rollout.
pub const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";

/// This annotation restarts a workload when its ConfigMaps or Secrets change.
pub const RESTART_ON_CHANGE: &str = "sampan.dev/restart-on-change";

/// This annotation of a pod template has the uid and generation of each object: `configmaps/app=UID.3,secrets/db=UID.1`.
pub const CONFIG_VERSIONS: &str = "sampan.dev/config-versions";

/// This annotation of an autoscaler sets the interval between its samples.
pub const SAMPLE_SECONDS: &str = "sampan.dev/sample-seconds";

/// This annotation of a pod has the digest of the plugin that placed it below feature level 11.
pub const SCHEDULED_BY: &str = "sampan.dev/scheduled-by";

/// This annotation limits the traffic to a pod, in bits per second.
pub const INGRESS_BANDWIDTH: &str = "kubernetes.io/ingress-bandwidth";

/// This annotation limits the traffic from a pod, in bits per second.
pub const EGRESS_BANDWIDTH: &str = "kubernetes.io/egress-bandwidth";

/// This label of an EndpointSlice names its Service.
pub const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// This label of an EndpointSlice names the controller that writes it.
pub const SLICE_MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";

/// This label keeps an Endpoints object from being mirrored to EndpointSlices.
pub const SKIP_MIRROR: &str = "endpointslice.kubernetes.io/skip-mirror";

/// This annotation of an EndpointSlice names the autoscaler that a connection to its Service wakes.
pub const WAKES: &str = "sampan.dev/wakes";

/// This annotation of a Service sends its traffic to the proxies of the nodes.
pub const PROXY: &str = "sampan.dev/proxy";

/// This annotation marks the default IngressClass.
pub const DEFAULT_INGRESS_CLASS: &str = "ingressclass.kubernetes.io/is-default-class";

/// This annotation of an Ingress names the filter of its requests.
pub const FILTER: &str = "ingress.sampan.dev/filter";

/// This annotation of an Ingress replaces the matched part of a path.
pub const REWRITE: &str = "ingress.sampan.dev/rewrite";

/// This annotation of an Ingress says whether HTTP is redirected to HTTPS.
pub const SSL_REDIRECT: &str = "ingress.sampan.dev/ssl-redirect";

/// This annotation of an Ingress limits the wait for a backend, in seconds.
pub const INGRESS_TIMEOUT: &str = "ingress.sampan.dev/timeout-seconds";

/// This annotation of a claim names the node that the scheduler chose for it.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// This label of a storage plugin's volume or snapshot names the node that is responsible for its data.
pub const STORAGE_NODE: &str = "storage.sampan.dev/node";

/// This annotation of a volume names the source of its first data.
pub const VOLUME_SOURCE: &str = "storage.sampan.dev/source";

/// This annotation tells a node to delete the data of an object.
pub const DELETE_DATA: &str = "storage.sampan.dev/delete-data";

/// This annotation of a StorageClass or a volume has the seconds for which a node keeps the data after the volume's deletion.
pub const KEEP_DELETED: &str = "storage.sampan.dev/keep-deleted-seconds";

/// A new volume has this annotation until it is bound. No pod has written to it, so its data is never retained or kept.
pub const PROVISIONING: &str = "storage.sampan.dev/provisioning";

/// This annotation of a volume names the node to which it moves.
pub const MOVE_TO: &str = "storage.sampan.dev/move-to";

/// This annotation of a volume has the class and all parameters that the volume is to get.
pub const MODIFY_TO: &str = "storage.sampan.dev/modify-to";

/// This label of a StorageClass asks nodes to report their capacity for it.
pub const USED_CLASS: &str = "storage.sampan.dev/used";

/// This annotation of a node has the largest new volume of each class that has a limit.
pub const ROOM: &str = "storage.sampan.dev/room";

/// The annotation of a claim with the time at which its last backup began.
pub const LAST_BACKUP: &str = "backup.sampan.dev/last";

/// The label of all pods that back up or restore. Such a pod changes no owner of a volume's files, and keeps no other from them.
pub const BACKUP_STEP: &str = "backup.sampan.dev/step";

/// With this annotation, a pod gets copies of one moment in place of its claims' volumes. The value has the seconds for which the
/// node may pause the pods that write to them.
pub const MAX_PAUSE: &str = "backup.sampan.dev/max-pause-seconds";

/// The reason of a pod that has failed because its node has got no copy of one moment.
pub const NO_MOMENT: &str = "NoConsistentCopy";

/// The resource of the cluster's EvictionConfiguration, whose one object is named `default`.
pub const EVICTION_CONFIGURATIONS: &str = "evictionconfigurations.sampan.dev";

/// The resource of the cluster's Maintenance, whose one object is named `default`.
pub const MAINTENANCES: &str = "maintenances.sampan.dev";

/// The resource of a document that only controllers read: the name of the `leader`, and the servers that are `behind` it or away.
pub const SERVER_PROGRESS: &str = "ServerProgress";
