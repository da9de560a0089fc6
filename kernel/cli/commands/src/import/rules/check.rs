//! Validates what moves as a server would, and holds workloads back if one of their restrictions does not arrive.
use super::{
    clean::defined_kind,
    ingress::{hold_hosts, hosts_of},
    storage::ClaimUsers,
};
use crate::import::{
    item::{Fate, Item, Mode, Outcome},
    plan::{ImportPlan, Section},
};
use sampan_api::views::{IngressSpec, PersistentVolumeSpec};
use sampan_kinds::{annotations, validate};

pub fn apply(plan: &mut ImportPlan) {
    let defined = plan
        .moving("CustomResourceDefinition")
        .into_iter()
        .map(|at| &plan.items[at]);
    let defined = std::collections::HashSet::<_>::from_iter(
        defined.map(|definition| defined_kind(&definition.object).map(str::to_owned)),
    );

    let users = ClaimUsers::new(plan);
    for at in plan.select(|item| item.moves() && item.mode != Mode::Patch) {
        let item = &plan.items[at];
        if item.is_custom() {
            if !defined.contains(&[item.group(), item.any_kind()].map(str::to_owned)) {
                plan.note(
                    Section::Attention,
                    at,
                    "The source lacks the CustomResourceDefinition of these objects.",
                    "Export it too, or install it first.",
                );
            }
            continue;
        }
        match validate::manifest(item.manifest().to_string().as_bytes()) {
            Ok((document, mut warnings)) => {
                warnings.extend(annotations::warnings(&document, &Default::default()));
                warnings.iter().for_each(|warning| note_warning(plan, at, warning));
            }
            Err(error) => {
                refuse(plan, at, &format!("Sampan refuses it: {error}"), &users);
            }
        }
    }

    for at in plan.moving("Ingress") {
        let class = IngressSpec::new(plan.items[at].spec())
            .ingress_class_name()
            .unwrap_or_default();
        if !["", "sampan"].contains(&class) && plan.find(&format!("ingressclass/{class}")).is_none() {
            plan.note(
                Section::WillNotWork,
                at,
                &format!("The source has no IngressClass {class}."),
                "Create one with the controller sampan.dev/ingress.",
            );
        }
    }
}

/// Leaves an invalid object out, and closes what it would have restricted.
fn refuse(plan: &mut ImportPlan, at: usize, message: &str, users: &ClaimUsers) {
    let next = "Correct it in the source or in the export.";
    plan.fails(at, message, next);
    plan.items[at].fate = Fate::Refused;

    if restricts_pods(&plan.items[at]) {
        let cause = plan.items[at].id.clone();
        let message = "This restriction is invalid in Sampan.";
        plan.hold_pods(&cause, &plan.namespace_below(at), message, next);
    } else {
        not_copied(plan, at, Outcome::Failed, users);
    }
}

fn restricts_pods(item: &Item) -> bool {
    item.is_restriction() && (item.kind() != "ServiceAccount" || item.name() == "default")
}

/// Notes a warning of validation or of the cluster.
pub fn note_warning(plan: &mut ImportPlan, at: usize, warning: &str) {
    if warning.contains("unknown field") && plan.items[at].is_restriction() {
        let message = format!("Sampan does not know a part of this restriction: {warning}.");
        let cause = plan.items[at].id.clone();
        return plan.hold_pods(
            &cause,
            &plan.namespace_below(at),
            &message,
            "Express it in another way.",
        );
    }
    let section = if warning.contains("403") {
        Section::WillNotWork
    } else {
        Section::Attention
    };
    plan.note(section, at, warning, "");
}

/// Draws the consequences if an object is refused, or if the cluster has another one under its name.
pub fn not_copied(plan: &mut ImportPlan, at: usize, outcome: Outcome, users: &ClaimUsers) {
    let item = &plan.items[at];
    let differs = outcome == Outcome::Differs;
    let claim = |claim: &Item| users.of(plan, claim.namespace(), claim.name());
    let (protected, message) = match item.kind() {
        "PersistentVolumeClaim" if differs => {
            (claim(item), "The cluster has a claim of this name with another volume.")
        }
        "PersistentVolumeClaim" => (claim(item), "The claim has not been copied."),
        "PersistentVolume" => {
            let claim = PersistentVolumeSpec::new(item.spec()).claim_ref();
            let workloads = users.of(plan, claim.namespace(), claim.name());
            (workloads, "The cluster does not have this volume as the source has it.")
        }
        "Ingress" if !differs => {
            let cause = item.id.clone();
            let hosts = hosts_of(item);
            let message = "This Ingress has not been copied, so another one of its hosts would get its requests.";
            return hold_hosts(plan, &cause, hosts, message, "Correct it, and repeat the command.");
        }
        _ if restricts_pods(item) => {
            let namespace = plan.namespace_below(at);
            let workloads = plan.workloads(|workload| namespace.is_empty() || workload.namespace() == namespace);
            (
                workloads,
                "The cluster does not have this restriction as the source has it.",
            )
        }
        _ if differs => {
            let message = "The cluster has these objects with other content, and keeps them.";
            return plan.note(
                Section::Differs,
                at,
                message,
                "To replace them, add --overwrite. It removes no restriction of a route.",
            );
        }
        _ => return,
    };

    let can_overwrite = differs && !plan.items[at].kind().starts_with("PersistentVolume");
    plan.hold(
        at,
        &protected,
        message,
        if can_overwrite {
            "To replace it, add --overwrite."
        } else {
            "Correct that, and repeat the command."
        },
    );
}
