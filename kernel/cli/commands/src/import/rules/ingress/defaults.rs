//! Gives each Ingress what its controller did for all: those of the source now, and later ones by an admission policy.
use super::{controller::Controller, routes::class_of};
use crate::import::{
    guard::{self, ADMISSION},
    item::{Fate, Mode},
    plan::ImportPlan,
};
use network_annotations::ingress::OWN_CLASS;
use serde_json::{Value, json};

fn key(name: &str) -> String {
    format!("nginx.ingress.kubernetes.io/{name}")
}

pub fn apply(plan: &mut ImportPlan, controller: &Controller) {
    let workload = &plan.items[controller.at];
    let name = format!("import-{}-{}", workload.namespace(), workload.name());
    if !controller.settings.is_empty() && !controller.classes.is_empty() {
        annotate(plan, controller);
        add_policy(plan, controller, &name);
    }
    if let Some((namespace, secret)) = &controller.certificate {
        add_certificate(plan, &name, namespace, secret);
    }
}

fn annotate(plan: &mut ImportPlan, controller: &Controller) {
    for at in plan.moving("Ingress") {
        if !controller.classes.contains(class_of(&plan.items[at])) {
            continue;
        }
        for setting in &controller.settings {
            let ingress = &mut plan.items[at];
            if setting
                .unless
                .iter()
                .all(|name| ingress.annotation(&key(name)).trim().is_empty())
            {
                ingress.annotate(&key(&setting.name), &setting.value);
                let message =
                    "The Ingress gets annotations for what its controller set for all, such as a redirect or a limit.";
                plan.translated(at, message, "");
            }
        }
    }
}

fn add_policy(plan: &mut ImportPlan, controller: &Controller, name: &str) {
    let mutations = controller.settings.iter().map(|setting| {
        let has_own = setting
            .unless
            .iter()
            .map(|name| format!("{}.trim() != ''", guard::annotation(&key(name))));
        let has_own = Vec::from_iter(has_own.chain(["false".to_owned()])).join(" || ");
        let annotations = json!({key(&setting.name): setting.value});
        let expression =
            format!("{has_own} ? Object{{}} : Object{{metadata: Object.metadata{{annotations: {annotations}}}}}");
        json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}})
    });
    let spec = json!({
        "failurePolicy": "Fail",
        "reinvocationPolicy": "Never",
        "matchConstraints": guard::writes_of("networking.k8s.io", &["ingresses"]),
        "matchConditions": [{"name": "class", "expression": guard::has_class(&controller.classes)}],
        "mutations": Vec::from_iter(mutations),
    });

    let object = |kind: &str, spec: Value| json!({"apiVersion": ADMISSION, "kind": kind, "metadata": {"name": name}, "spec": spec});
    for object in [
        object("MutatingAdmissionPolicy", spec),
        object("MutatingAdmissionPolicyBinding", json!({"policyName": name})),
    ] {
        let at = plan.add(object, Mode::Create);
        plan.translated(
            at,
            "A policy gives later Ingresses the annotations for what their controller set for all.",
            "",
        );
    }
}

/// The proxy takes the Secret of an entry without hosts for each host that has no other. So the key stays in its namespace.
fn add_certificate(plan: &mut ImportPlan, name: &str, namespace: &str, secret: &str) {
    let known = plan.position(&format!("secret/{namespace}/{secret}"));
    if let Some(at) = known.filter(|at| matches!(plan.items[*at].fate, Fate::Replaced(_))) {
        plan.revive(at);
    }

    let spec = json!({"ingressClassName": OWN_CLASS, "tls": [{"secretName": secret}], "rules": [{"host": format!("{namespace}.certificate.invalid")}]});
    let metadata = json!({"name": name, "namespace": namespace});
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec});
    let at = plan.add(ingress, Mode::Create);
    plan.translated(
        at,
        "An Ingress without paths gives the proxy the controller's default certificate.",
        "",
    );
}
