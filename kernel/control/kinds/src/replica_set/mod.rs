//! ReplicaSets.
use crate::{Causes, Document, Strategy, pod, workload};
use sampan_api::views::ReplicaSet;
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const REPLICA_SET: Strategy = Strategy {
    kinds: &["ReplicaSet"],
    is_labelled_by_template: true,
    validate: |set, causes| workload::set_of_pods(set.get(ReplicaSet::SPEC), causes),
    validate_client: workload::validate_without_deadline,
    validate_manifest,
    rolls_out_template: true,
    columns: &[
        NAME,
        standard("DESIRED", |o, _| ReplicaSet::new(o).spec().replicas().to_string()),
        standard("CURRENT", |o, _| ReplicaSet::new(o).status().replicas().to_string()),
        standard("READY", |o, _| ReplicaSet::new(o).status().ready_replicas().to_string()),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        workload::SELECTOR,
    ],
    ..workload::WORKLOAD
};

fn validate_manifest(set: &Document, causes: &mut Causes) {
    let template = set.get(ReplicaSet::SPEC).template();
    pod::spec_of_manifest("spec.template.spec", template.spec(), true, causes);
    pod::wasm::validate_template("spec.template", template, template.spec(), causes);

    causes.own_labels(&set.metadata);
    causes.template_labels("spec.template", template.json());
}
