//! The end of the defaults that a cluster could keep from 0.3 and 0.4.
use super::check::{Check, Finding, INGRESSES, cluster, those, unfinished_pods};
use crate::commands::upgrade::inventory::Inventory;
use network_annotations::ingress::{self, NGINX_SSL_REDIRECT};
use sampan_api::views::{ClusterRole, Container, EmptyDirVolumeSource, Ingress, Node, Pod, PolicyRule, Volume};
use sampan_manifests::doc::Doc;

pub const CHECKS: &[Check] = &[
    Check {
        name: "KeptIngressAddresses",
        is_harmful: false,
        change: "The kept default ingress-addresses becomes `ingressAddresses: Node` in the NetworkConfiguration.",
        step: "None.",
        find: |all| if_kept(all, "ingress-addresses", vec![cluster()]),
    },
    Check {
        name: "KeptOutsideBackends",
        is_harmful: false,
        change: "The kept default outside-backends becomes `ingressBackends: Cluster` in the NetworkConfiguration.",
        step: "None.",
        find: |all| if_kept(all, "outside-backends", vec![cluster()]),
    },
    Check {
        name: "KeptNodeProxyLogs",
        is_harmful: true,
        change: "The right nodes/proxy will read all logs of a node and of its containers.",
        step: "Narrow these roles, and run `sampan defaults adopt node-proxy-logs` with the old client.",
        find: |all| {
            let roles = all.all("clusterroles.rbac.authorization.k8s.io");
            if_kept(all, "node-proxy-logs", those(roles, grants_node_proxy))
        },
    },
    Check {
        name: "KeptAuditExecCommands",
        is_harmful: true,
        change: "An audit log will have the commands of exec, with their arguments.",
        step: "Keep passwords out of them, and run `sampan defaults adopt audit-exec-commands` with the old client.",
        find: |all| if_kept(all, "audit-exec-commands", vec![cluster()]),
    },
    Check {
        name: "KeptImageSharing",
        is_harmful: false,
        change: "Nodes will fetch the layers of images from each other.",
        step: "None.",
        find: |all| if_kept(all, "image-sharing", vec![cluster()]),
    },
    Check {
        name: "KeptNodeRevocation",
        is_harmful: false,
        change: "Deleting a Node will revoke its certificate.",
        step: "Join a deleted node again, instead of restarting it.",
        find: |all| if_kept(all, "node-revocation", vec![cluster()]),
    },
    Check {
        name: "KeptSslRedirect",
        is_harmful: true,
        change: "The annotation ssl-redirect will redirect without spec.tls, which loops behind a load balancer that ends TLS.",
        step: "Name that load balancer in --ingress-trusted-proxies, or remove the annotation.",
        find: |all| if_kept(all, "ssl-redirect", those(all.all(INGRESSES), redirects_without_tls)),
    },
    Check {
        name: "KeptLoopbackBackends",
        is_harmful: true,
        change: "An Ingress will reach a hostNetwork pod only if that listens on all addresses.",
        step: "Let these pods listen on all addresses.",
        find: |all| if_kept(all, "loopback-backends", those(unfinished_pods(all), is_on_loopback)),
    },
    Check {
        name: "KeptProxyVariables",
        is_harmful: false,
        change: "Calls to webhooks, to the OIDC provider and to registries without TLS will follow the proxy variables.",
        step: "If the machines have such variables, add these hosts to NO_PROXY.",
        find: |all| if_kept(all, "proxy-variables", vec![cluster()]),
    },
    Check {
        name: "KeptDeviceRequests",
        is_harmful: true,
        change: "A new pod will be refused if it requests fewer devices than its limit.",
        step: "Make the requests equal the limits, in the templates of these pods.",
        find: |all| {
            if_kept(
                all,
                "device-requests",
                those(unfinished_pods(all), requests_fewer_devices),
            )
        },
    },
    Check {
        name: "KeptSwap",
        is_harmful: false,
        change: "Containers that start will use no swap.",
        step: "Set --swap-behavior LimitedSwap on the nodes whose pods need swap.",
        find: |all| {
            let has_swap = |node: &Doc| Node::new(&node.value).status().node_info().swap().capacity() > Some(0);
            if_kept(all, "swap", those(all.all("nodes"), has_swap))
        },
    },
    Check {
        name: "KeptDeletedFiles",
        is_harmful: false,
        change: "Deleted files that a pod holds open will count for its limits of local storage, and can have it evicted.",
        step: "Raise the limits of the pods that hold such files open.",
        find: |all| if_kept(all, "deleted-files", those(unfinished_pods(all), limits_local_storage)),
    },
    Check {
        name: "KeptSnapshotFiles",
        is_harmful: false,
        change: "Scheduled snapshots will be named CLUSTER-TIME-ID-SERVER.snap, and files with the older names will stay.",
        step: "Adapt your scripts, and remove the older files.",
        find: |all| if_kept(all, "snapshot-files", vec![cluster()]),
    },
];

fn if_kept(inventory: &Inventory, default: &str, findings: Vec<Finding>) -> Vec<Finding> {
    let mut kept = inventory.status.kept_defaults.iter().flat_map(|kept| &kept.names);
    if kept.any(|name| name == default) {
        findings
    } else {
        Vec::new()
    }
}

fn grants_node_proxy(role: &Doc) -> bool {
    let rules = ClusterRole::new(&role.value).rules();
    let mut resources = rules.iter().flat_map(PolicyRule::resources);
    resources.any(|resource| resource == "nodes/proxy" || resource == "*/proxy")
}

fn redirects_without_tls(ingress: &Doc) -> bool {
    let view = Ingress::new(&ingress.value);
    let value = view.metadata().annotations().get(NGINX_SSL_REDIRECT);
    value.is_some_and(|value| ingress::redirects_without_tls(value, view.spec().json()))
}

fn is_on_loopback(pod: &Doc) -> bool {
    let pod = Pod::new(&pod.value);
    pod.spec().host_network() && pod.status().pod_ip() == "127.0.0.1"
}

fn requests_fewer_devices(pod: &Doc) -> bool {
    let differs = |container: Container<'_>| {
        let limits = container.resources().limits();
        let mut requests = container.resources().requests().iter();
        requests.any(|(name, amount)| name.contains('/') && limits.json()[name] != *amount)
    };
    let spec = Pod::new(&pod.value).spec();
    spec.containers().iter().chain(spec.init_containers()).any(differs)
}

fn limits_local_storage(pod: &Doc) -> bool {
    let has_limit = |container: Container<'_>| container.resources().limits().contains_key("ephemeral-storage");
    let has_size = |volume: Volume<'_>| volume.empty_dir().has(EmptyDirVolumeSource::SIZE_LIMIT);
    let spec = Pod::new(&pod.value).spec();
    spec.containers().iter().any(has_limit) || spec.volumes().iter().any(has_size)
}
