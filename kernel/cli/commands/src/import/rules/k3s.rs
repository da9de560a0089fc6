//! Judges the flags of k3s, which each Node has in an annotation.
use super::allow_list::{AllowList, Argument, arguments};
use crate::import::{
    guard::Scope,
    plan::{ImportPlan, Section},
};
use sampan_api::views::ServiceSpec;
use std::collections::BTreeSet;

/// The flags that describe machines, the store or a replaced add-on, or whose effect shows in objects.
const HARMLESS: AllowList = AllowList(
    "server agent *token *token-file cluster-init cluster-reset* cluster-cidr service-cidr service-node-port-range cluster-dns \
     cluster-domain=cluster.local data-dir datastore-* etcd-* write-kubeconfig* node-* with-node-id advertise-* bind-address \
     *-port disable disable-* flannel-* egress-selector-mode default-local-storage-path servicelb-namespace resolv-conf \
     docker container-runtime-endpoint snapshotter private-registry system-default-registry pause-image embedded-registry \
     prefer-bundled-bin protect-kernel-defaults *-metrics enable-pprof debug v log alsologtostderr config c t s d o",
);

/// The same for the settings that k3s passes on to the parts of Kubernetes.
const HARMLESS_OF_PARTS: AllowList = AllowList(
    "bind-address metrics-bind-address profiling v max-pods *-reserved eviction-* image-gc-* container-log-* node-status-* \
     node-monitor-* node-cidr-mask-size* node-ip resolv-conf fail-swap-on cloud-provider provider-id cgroup-driver root-dir \
     serialize-image-pulls terminated-pod-gc-threshold leader-elect* *-toleration-seconds \
     proxy-mode ipvs-* conntrack-* tls-* streaming-connection-idle-timeout make-iptables-util-chains audit-log-* \
     service-node-port-range event-ttl allowed-unsafe-sysctls",
);

/// The flags whose work Sampan does once it is set up for that.
#[rustfmt::skip]
const ADVICE: [(&str, &str, &str); 4] = [
    ("tls-san", "k3s has further names in its certificate.",
        "Give the server the name with --advertise, or use one address for the servers: see docs/reference/load-balancers.md."),
    ("secrets-encryption", "k3s encrypts Secrets at rest.", "See docs/operations/encryption.md."),
    ("oidc-", "k3s accepts the tokens of an identity provider.", "See docs/operations/users.md."),
    ("audit-policy-file", "k3s writes an audit log.", "See docs/operations/users.md."),
];

/// The admission plugins whose work Sampan always does.
const PLUGINS: [&str; 3] = ["NodeRestriction", "PodSecurity", "ServiceAccount"];

pub fn apply(plan: &mut ImportPlan) {
    let mut seen = BTreeSet::new();
    for at in plan.select(|item| item.kind() == "Node") {
        let words = plan.items[at].annotation("k3s.io/node-args");
        let words: Vec<String> = serde_json::from_str(words).unwrap_or_default();
        for flag in flags(&words) {
            // The first node with a setting stands for all.
            if seen.insert((flag.name.clone(), flag.value.clone())) {
                judge(plan, at, &flag);
            }
        }
    }
}

/// Returns the flags that are not known to be harmless. One such as `--kubelet-arg` is replaced with the setting in its value.
fn flags(words: &[String]) -> Vec<Argument> {
    let is_passed_on = |word: &str| word.starts_with("--kube") && word.ends_with("-arg");
    let mut words = words.iter();
    let mut joined = Vec::new();
    while let Some(word) = words.next() {
        // Such a value may begin with dashes.
        let value = is_passed_on(word).then(|| words.next()).flatten();
        joined.push(value.map_or_else(|| word.clone(), |value| format!("{word}={value}")));
    }

    let mut all = Vec::new();
    for flag in arguments(joined.iter().map(String::as_str)) {
        if is_passed_on(&format!("--{}", flag.name)) {
            let settings = arguments([flag.value.as_str()].into_iter()).into_iter();
            all.extend(settings.filter(|setting| !HARMLESS_OF_PARTS.has(&setting.name, &setting.value)));
        } else if !HARMLESS.has(&flag.name, &flag.value) {
            all.push(flag);
        }
    }
    all
}

fn judge(plan: &mut ImportPlan, node: usize, flag: &Argument) {
    if let Some((_, message, next)) = ADVICE.iter().find(|(start, ..)| flag.name.starts_with(start)) {
        return plan.note(Section::Attention, node, message, next);
    }
    let cause = plan.items[node].setting(&flag.name);
    let (message, next) = match flag.name.as_str() {
        "nodeport-addresses" => return hold_node_ports(plan, &cause),
        "enable-admission-plugins" if flag.value.split(',').all(|name| PLUGINS.contains(&name)) => return,
        "enable-admission-plugins" => (
            "k3s has further admission plugins.",
            "Write admission policies for the same: see docs/reference/admission.md.",
        ),
        name if name.contains("admission") => (
            "k3s has a file with settings of admission, such as a level of Pod Security for all namespaces. The import cannot read it.",
            "Label each namespace with pod-security.kubernetes.io/enforce.",
        ),
        _ => (
            "The import does not know this setting of k3s. It may restrict all pods.",
            "`sampan up --help` lists Sampan's flags.",
        ),
    };
    plan.hold_pods(&cause, "", message, next);
}

fn hold_node_ports(plan: &mut ImportPlan, cause: &str) {
    const TYPES: &[&str] = &["NodePort", "LoadBalancer"];
    let exposed =
        plan.select(|item| item.kind() == "Service" && TYPES.contains(&ServiceSpec::new(item.spec()).type_()));
    let message = "k3s serves node ports only at some addresses.";
    plan.guard(cause, message, Scope::Services(TYPES));
    plan.hold_as(
        cause,
        &exposed,
        message,
        "Close the node ports at the other addresses with the nodes' firewalls.",
    );
}
