//! Names the settings that well-known programs need on Sampan.
use crate::import::plan::{ImportPlan, Section};
use sampan_api::views::Container;

const MONITORING_VALUES: &str = "Upgrade the release with these values:
kubeScheduler: {enabled: false}
kubeControllerManager: {enabled: false}
kubeProxy: {enabled: false}
kubeEtcd: {enabled: false}";

pub fn give(plan: &mut ImportPlan) {
    for at in plan.select(|item| item.moves() && item.is_workload()) {
        workload(plan, at);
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

fn workload(plan: &mut ImportPlan, at: usize) {
    let item = plan.items[at].clone();
    let has_image = |part: &str| item.containers().any(|container| container.image().contains(part));
    let has_variable = |name: &str| {
        let mut variables = item.containers().flat_map(Container::env);
        variables.any(|variable| variable.name() == name)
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

    let asks_for_gpus = |container: Container<'_>| {
        let limit = container.resources().limits().get("nvidia.com/gpu");
        limit.is_some_and(|limit| !limit.is_null())
    };
    let uses_gpus = has_image("nvidia/k8s-device-plugin") || item.containers().any(asks_for_gpus);
    if uses_gpus && item.pod().spec().runtime_class_name() != Some("nvidia") {
        let message = "A pod gets NVIDIA's GPUs only through the RuntimeClass `nvidia`, which is never the default. No real GPU has been tried.";
        plan.note(
            Section::Attention,
            at,
            message,
            "Set runtimeClassName: nvidia, and install nvidia-container-toolkit-base: see docs/reference/devices.md.",
        );
    }

    if !item.pod().metadata().annotations().json()["k8s.v1.cni.cncf.io/networks"].is_null() {
        plan.note(
            Section::WillNotWork,
            at,
            "The pods get no further interfaces from Multus.",
            "Use hostNetwork.",
        );
    }
}
