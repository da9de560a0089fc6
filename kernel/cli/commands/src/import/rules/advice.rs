//! Names the settings that well-known programs need on Sampan, and the settings of k3s that have no equivalent.
use crate::import::{
    item::{Fate, Item},
    plan::{Plan, Section},
};
use sampan_manifests::doc::{list, text};
use serde_json::Value;

const MONITORING_VALUES: &str = "Upgrade the release with these values:
kubeScheduler: {enabled: false}
kubeControllerManager: {enabled: false}
kubeProxy: {enabled: false}
kubeEtcd: {enabled: false}";

pub fn give(plan: &mut Plan) {
    for at in plan.select(|item| item.moves() && item.is_workload()) {
        workload(plan, at);
    }
    for at in plan.select(|item| item.is("helm.cattle.io", "HelmChart") && !item.name().starts_with("traefik")) {
        let command = helm_command(&plan.items[at]);
        plan.revive(at);
        plan.items[at].fate = Fate::Replaced(super::components::K3S);
        plan.note(
            Section::Replaced,
            at,
            "Sampan has no controller of HelmCharts. The release moves, and Helm upgrades it.",
            &command,
        );
    }
    for at in plan.select(|item| item.kind() == "Node") {
        k3s_flags(plan, at);
    }
    for at in plan.select(|item| item.moves() && item.is("monitoring.coreos.com", "ServiceMonitor")) {
        if [
            "-kube-scheduler",
            "-kube-controller-manager",
            "-kube-proxy",
            "-kube-etcd",
        ]
        .iter()
        .any(|end| plan.items[at].name().ends_with(end))
        {
            let message =
                "kube-prometheus-stack watches processes that Sampan does not have, and would report them as down.";
            plan.note(Section::Attention, at, message, MONITORING_VALUES);
        }
    }
}

fn workload(plan: &mut Plan, at: usize) {
    let item = plan.items[at].clone();
    let has_image = |part: &str| {
        item.containers()
            .any(|container| text(container, "/image").contains(part))
    };
    let has_variable = |name: &str| {
        item.containers()
            .flat_map(|container| list(container, "/env"))
            .any(|variable| variable["name"] == name)
    };
    if item.name() == "longhorn-driver-deployer" && !has_variable("KUBELET_ROOT_DIR") {
        let message = "Longhorn looks for a kubelet's process, finds none, and deploys no CSI driver. Longhorn has not been run on Sampan.";
        plan.note(
            Section::Attention,
            at,
            message,
            "Upgrade its release with --set csi.kubeletRootDir=/var/lib/kubelet.",
        );
    }
    let uses_gpus = has_image("nvidia/k8s-device-plugin")
        || item
            .containers()
            .any(|container| !container["resources"]["limits"]["nvidia.com/gpu"].is_null());
    if uses_gpus && text(item.pod(), "/spec/runtimeClassName") != "nvidia" {
        let message = "A pod gets NVIDIA's GPUs only through the RuntimeClass `nvidia`, which is never the default. No real GPU has been tried.";
        plan.note(
            Section::Attention,
            at,
            message,
            "Set runtimeClassName: nvidia, and install nvidia-container-toolkit-base: see docs/reference/devices.md.",
        );
    }
    if !item.pod()["metadata"]["annotations"]["k8s.v1.cni.cncf.io/networks"].is_null() {
        plan.note(
            Section::WillNotWork,
            at,
            "The pods get no further interfaces from Multus.",
            "Use hostNetwork.",
        );
    }
    if ["fluxcd/kustomize-controller", "fluxcd/helm-controller"]
        .iter()
        .any(|image| has_image(image))
        || item.label("app.kubernetes.io/name") == "argocd-application-controller"
    {
        let message =
            "This controller would apply your repository again, with what Sampan replaces and what is held back.";
        plan.hold(
            at,
            &[at],
            message,
            "Bring the repository up to date first: --output-dir writes the translated manifests.",
        );
    }
}

fn helm_command(chart: &Item) -> String {
    let namespace = Some(chart.text("/spec/targetNamespace"))
        .filter(|name| !name.is_empty())
        .unwrap_or(chart.namespace());
    let mut words = vec![
        "helm",
        "upgrade",
        "--install",
        chart.name(),
        chart.text("/spec/chart"),
        "--namespace",
        namespace,
    ];
    for (flag, field) in [("--repo", "/spec/repo"), ("--version", "/spec/version")] {
        words.extend(
            [flag, chart.text(field)]
                .into_iter()
                .filter(|_| !chart.text(field).is_empty()),
        );
    }
    let has_values = ["/spec/valuesContent", "/spec/set"]
        .iter()
        .any(|field| !chart.at(field).is_null());
    let values = if has_values {
        "\nFor a first installation, add the values of the HelmChart with --values."
    } else {
        ""
    };
    format!(
        "{} --reset-then-reuse-values{values}",
        shlex::try_join(words).unwrap_or_default()
    )
}

fn k3s_flags(plan: &mut Plan, at: usize) {
    let flags: Vec<Value> = serde_json::from_str(plan.items[at].annotation("k3s.io/node-args")).unwrap_or_default();
    let has = |part: &str| flags.iter().filter_map(Value::as_str).any(|flag| flag.contains(part));
    for (flag, message, next) in [
        (
            "tls-san",
            "k3s has further names in its certificate.",
            "Give the server the name with --advertise, or use one address for the servers: see docs/reference/load-balancers.md.",
        ),
        (
            "secrets-encryption",
            "k3s encrypts Secrets at rest.",
            "See docs/operations/encryption.md.",
        ),
        (
            "oidc-",
            "k3s accepts the tokens of an identity provider.",
            "See docs/operations/users.md.",
        ),
        (
            "audit-policy-file",
            "k3s writes an audit log.",
            "See docs/operations/users.md.",
        ),
    ] {
        if has(flag) {
            plan.note(Section::Attention, at, message, next);
        }
    }
    let mut words = flags.iter().filter_map(Value::as_str);
    let mut passed_on = Vec::new();
    while let Some(word) = words.next() {
        let (flag, value) = word
            .split_once('=')
            .map_or((word, None), |(flag, value)| (flag, Some(value)));
        if flag.starts_with("--kube") && flag.ends_with("-arg") {
            passed_on.extend(
                value
                    .or_else(|| words.next())
                    .and_then(|setting| setting.split('=').next()),
            );
        }
    }
    if !passed_on.is_empty() {
        let message = format!(
            "These settings of k3s' parts are not carried over: {}.",
            passed_on.join(", ")
        );
        plan.note(
            Section::Attention,
            at,
            &message,
            "`sampan up --help` lists Sampan's flags.",
        );
    }
    k3s_restrictions(plan, at, &flags);
}

fn k3s_restrictions(plan: &mut Plan, at: usize, flags: &[Value]) {
    let has = |part: &str| flags.iter().filter_map(Value::as_str).any(|flag| flag.contains(part));
    if has("nodeport-addresses") {
        let exposed = plan
            .select(|item| item.kind() == "Service" && ["NodePort", "LoadBalancer"].contains(&item.text("/spec/type")));
        plan.hold(
            at,
            &exposed,
            "k3s serves node ports only at some addresses.",
            "Close the node ports at the other addresses with the nodes' firewalls.",
        );
    }
    let plugins = flags
        .iter()
        .filter_map(|flag| Some(flag.as_str()?.split_once("enable-admission-plugins=")?.1));
    let plugins = Vec::from_iter(
        plugins
            .flat_map(|names| names.split(','))
            .filter(|name| !["NodeRestriction", "PodSecurity", "ServiceAccount"].contains(name)),
    );
    if !plugins.is_empty() {
        let message = format!("k3s has further admission plugins: {}.", plugins.join(", "));
        plan.hold(
            at,
            &plan.workloads(|_| true),
            &message,
            "Write admission policies for the same: see docs/reference/admission.md.",
        );
    }
    if has("admission-control-config-file") || has("pod-security-admission-config-file") {
        let message = "k3s has a file with settings of admission, such as a level of Pod Security for all namespaces. The import cannot read it.";
        plan.hold(
            at,
            &plan.workloads(|_| true),
            message,
            "Label each namespace with pod-security.kubernetes.io/enforce.",
        );
    }
}
