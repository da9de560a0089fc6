//! Holds back what applies a repository, since it would install again what Sampan replaces and undo the translations.
use super::programs::image_name;
use crate::import::{item::Item, plan::ImportPlan};

/// Returns the tool that an object tells what to apply. Without such objects its controllers do nothing, whatever they are called.
fn tool_of_object(item: &Item) -> Option<&'static str> {
    match (item.group(), item.any_kind()) {
        ("kustomize.toolkit.fluxcd.io" | "helm.toolkit.fluxcd.io" | "fluxcd.controlplane.io", _) => Some("flux"),
        ("argoproj.io", "Application" | "ApplicationSet" | "ArgoCD") => Some("argo-cd"),
        ("fleet.cattle.io", "GitRepo" | "HelmOp" | "Bundle" | "BundleDeployment") => Some("fleet"),
        ("kappctrl.k14s.io", "App") | ("packaging.carvel.dev", "PackageInstall") => Some("kapp"),
        _ => None,
    }
}

/// Returns the tool whose controller a workload is. An upgrade of a chart may bring the objects above back.
fn tool_of_workload(item: &Item) -> Option<&'static str> {
    item.containers()
        .find_map(|container| match image_name(container.image()) {
            "kustomize-controller" | "helm-controller" | "flux-operator" => Some("flux"),
            "argocd" if item.name().ends_with("application-controller") => Some("argo-cd"),
            _ => None,
        })
}

pub fn hold(plan: &mut ImportPlan) {
    for at in plan.select(Item::moves) {
        let item = &plan.items[at];
        if let Some(tool) = tool_of_object(item).or_else(|| tool_of_workload(item)) {
            let message =
                "These would apply your repository again, with what Sampan replaces and without the translations.";
            let next = "Bring the repository up to date first: --output-dir writes the translated manifests.";
            plan.hold_as(&format!("gitops/{tool}"), &plan.with_controllers([at]), message, next);
        }
    }
}
