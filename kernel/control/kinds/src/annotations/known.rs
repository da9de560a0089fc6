//! The annotations that Sampan knows by name. Those for ingress controllers and load balancers are in `network_annotations`.
use sampan_api::pod_model::well_known;

/// Stands for all kinds.
pub const ANY: &str = "";

/// Sampan's own annotations, each with the kinds on which it has an effect. The pods' validation checks those of Wasm.
#[rustfmt::skip]
pub const OWN: &[(&str, &str)] = &[
    (well_known::FILTER, "Ingress"),
    (well_known::REWRITE, "Ingress"),
    (well_known::SSL_REDIRECT, "Ingress"),
    (well_known::INGRESS_TIMEOUT, "Ingress"),
    (network_annotations::hosts::SHARE_HOSTS, "Ingress"),
    (network_annotations::hosts::HELD_SINCE, "Ingress"),
    (network_annotations::hosts::OWNED_HOSTS, "Namespace"),
    (network_annotations::hosts::RELEASE_HOSTS, "Namespace"),
    (network_annotations::backends::SHARE_SERVICE, "Service"),
    (network_annotations::external_ips::ALLOWED, "Namespace"),
    (network_annotations::nginx::LOGIN_CA_SECRET, "Ingress"),
    (network_annotations::nginx::STRICT_TRANSPORT_SECURITY, "Ingress"),
    (network_annotations::nginx::UNDERSCORES, "Ingress"),
    (network_annotations::nginx::config_map::BLOCKED_BY, "Ingress"),
    ("sampan.dev/addresses", "Service"),
    ("sampan.dev/holds-pods", "Plugin"),
    ("sampan.dev/ip-address", "Pod"),
    ("sampan.dev/start-without-servers", "Pod"),
    (well_known::PROXY, "Service"),
    (well_known::RESTART_ON_CHANGE, "Deployment, StatefulSet, DaemonSet"),
    (well_known::SAMPLE_SECONDS, "HorizontalPodAutoscaler"),
    (rollout_model::JUDGE, "Deployment"),
    (rollout_model::PATIENCE_SECONDS, "Deployment"),
    (rollout_model::MAX_LATENCY, "Deployment"),
    (rollout_model::PROMOTE, "Deployment"),
    (well_known::MOVE_TO, "PersistentVolume"),
    (well_known::KEEP_DELETED, "StorageClass, PersistentVolume"),
    ("backup.sampan.dev/live", "PersistentVolumeClaim"),
    // The cluster writes these.
    (well_known::LAST_BACKUP, ANY),
    (well_known::MAX_PAUSE, ANY),
    ("backup.sampan.dev/lost", ANY),
    ("backup.sampan.dev/permits", ANY),
    ("backup.sampan.dev/restored-from", ANY),
    ("federation.sampan.dev/ca", ANY),
    ("federation.sampan.dev/cluster", ANY),
    ("federation.sampan.dev/hub", ANY),
    ("federation.sampan.dev/namespace", ANY),
    ("federation.sampan.dev/retains", ANY),
    ("federation.sampan.dev/secret-version", ANY),
    ("import.sampan.dev/cause", ANY),
    (rollout_model::MARKS, ANY),
    ("sampan.dev/builtin", ANY),
    (well_known::CONFIG_VERSIONS, ANY),
    ("sampan.dev/gateway-annotations", ANY),
    ("sampan.dev/gateway-labels", ANY),
    ("sampan.dev/previous-plugin", ANY),
    ("sampan.dev/runtime-handler", ANY),
    ("sampan.dev/scale-target", ANY),
    (well_known::SCHEDULED_BY, ANY),
    ("sampan.dev/service-account-tokens", ANY),
    (well_known::WAKES, ANY),
    ("storage.sampan.dev/claim-namespace", ANY),
    (well_known::DELETE_DATA, ANY),
    ("storage.sampan.dev/last-pod", ANY),
    (well_known::MODIFY_TO, ANY),
    (well_known::STORAGE_NODE, ANY),
    ("storage.sampan.dev/opened-on", ANY),
    ("storage.sampan.dev/provisioning", ANY),
    (sampan_api::storage::RESTORES, ANY),
    (well_known::ROOM, ANY),
    ("storage.sampan.dev/second-copy", ANY),
    (well_known::VOLUME_SOURCE, ANY),
    ("storage.sampan.dev/stuck-since", ANY),
    ("storage.sampan.dev/unique-name", ANY),
    (well_known::USED_CLASS, ANY),
    ("storage.sampan.dev/volume-hash", ANY),
];

pub const APPARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";

/// The annotations that need a pod's own interface.
pub const OF_INTERFACE: [&str; 3] = [
    well_known::INGRESS_BANDWIDTH,
    well_known::EGRESS_BANDWIDTH,
    "sampan.dev/ip-address",
];

/// Kubernetes' annotations that restrict something, so that a typo would remove the restriction. One that ends in a slash is a
/// prefix.
pub const RESTRICTING: &[&str] = &[
    well_known::INGRESS_BANDWIDTH,
    well_known::EGRESS_BANDWIDTH,
    "kubernetes.io/enforce-mountable-secrets",
    network_annotations::ingress::CLASS,
    network_annotations::service::SOURCE_RANGES,
    APPARMOR,
];

/// The prefix of the labels of Pod Security.
pub const POD_SECURITY: &str = "pod-security.kubernetes.io/";

const SECCOMP: &str = "use securityContext.seccompProfile";
const LABEL: &str = "set it as a label";
const NO_CNI: &str = "it is for a CNI plugin, and none runs";
const POLICY: &str = "no CNI plugin runs: use a NetworkPolicy";
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
const BUDGET: &str = "Sampan's evictions ignore it: use a PodDisruptionBudget";

/// Annotations without effect: the kind, the beginning of the key, and the remedy.
#[rustfmt::skip]
pub const WITHOUT_EFFECT: &[(&str, &str, &str)] = &[
    ("Pod", "seccomp.security.alpha.kubernetes.io/", SECCOMP),
    ("Pod", "container.seccomp.security.alpha.kubernetes.io/", SECCOMP),
    ("Pod", "security.alpha.kubernetes.io/", "use securityContext.sysctls"),
    ("Pod", "scheduler.alpha.kubernetes.io/critical-pod", "use priorityClassName"),
    ("Pod", "scheduler.alpha.kubernetes.io/", "use affinity, nodeSelector and tolerations of the spec"),
    ("Pod", "pod.alpha.kubernetes.io/init-containers", "use initContainers"),
    ("Pod", "pod.beta.kubernetes.io/", "use initContainers, hostname and subdomain of the spec"),
    ("Pod", "kubernetes.io/config.mirror", "there are no static pods"),
    ("Pod", "k8s.v1.cni.cncf.io/networks", "a pod has one interface, and no CNI plugin runs"),
    ("Pod", "cni.projectcalico.org/ip", "use the annotation sampan.dev/ip-address"),
    ("Pod", "cni.projectcalico.org/", NO_CNI),
    ("Pod", "qos.projectcalico.org/", "use the annotations kubernetes.io/ingress-bandwidth and kubernetes.io/egress-bandwidth"),
    ("Pod", "policy.cilium.io/", POLICY),
    ("Pod", "io.cilium", NO_CNI),
    ("Pod", SAFE_TO_EVICT, BUDGET),
    ("Pod", "karpenter.sh/do-not-", BUDGET),
    ("Pod", "openshift.io/required-scc", "use securityContext, and the labels of Pod Security on the namespace"),
    ("Pod", "io.kubernetes.cri", "no CRI runtime runs: use runtimeClassName and securityContext"),
    ("Namespace", "scheduler.alpha.kubernetes.io/defaultTolerations", "give the pods tolerations"),
    ("Namespace", "cni.projectcalico.org/", NO_CNI),
    ("NetworkPolicy", "k8s.v1.cni.cncf.io/policy-for", "a pod has one interface, and the policy applies to it"),
    ("Node", "scheduler.alpha.kubernetes.io/", "use spec.taints"),
    ("Node", "alpha.kubernetes.io/provided-node-ip", "start the node with --advertise"),
    ("Node", "node.kubernetes.io/exclude-from-external-load-balancers", LABEL),
    ("Service", "service.alpha.kubernetes.io/tolerate-unready-endpoints", "use spec.publishNotReadyAddresses"),
    ("Service", "service.beta.kubernetes.io/external-traffic", "use spec.externalTrafficPolicy"),
    ("Service", "service.kubernetes.io/service-proxy-name", LABEL),
    ("Service", "service.cilium.io/global", "there is no network between clusters"),
    ("Service", "io.cilium/global-service", "there is no network between clusters"),
    ("Service", "service.cilium.io/", NO_CNI),
    ("Service", "kube-router.io/", NO_CNI),
    ("PersistentVolume", "pv.beta.kubernetes.io/gid", "use securityContext.supplementalGroups of the pods"),
    ("PersistentVolume", "volume.alpha.kubernetes.io/node-affinity", "use spec.nodeAffinity"),
    (ANY, "volume.beta.kubernetes.io/mount-options", "use mountOptions of the volume or its class"),
    (ANY, "volume.alpha.kubernetes.io/storage-class", "use spec.storageClassName"),
    ("StorageClass", "storageclass.beta.kubernetes.io/is-default-class", "use storageclass.kubernetes.io/is-default-class"),
    (ANY, "ipam.cilium.io/", NO_CNI),
    (ANY, "ipam.antrea.io/", NO_CNI),
    (ANY, "ovn.kubernetes.io/", NO_CNI),
    (ANY, well_known::SKIP_MIRROR, LABEL),
    (ANY, "federation.sampan.dev/template", LABEL),
    (ANY, "sampan.dev/external-metrics", LABEL),
];
