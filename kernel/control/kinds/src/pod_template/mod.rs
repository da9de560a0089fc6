//! PodTemplates.
use crate::{Causes, Document, Strategy, pod, workload};
use sampan_api::views::PodTemplate;
use sampan_printers::columns::{NAME, joined, standard};

pub(crate) const POD_TEMPLATE: Strategy = Strategy {
    kinds: &["PodTemplate"],
    validate,
    validate_manifest: |object, causes| {
        workload::validate_template("template", object.get(PodTemplate::TEMPLATE), causes)
    },
    columns: &[
        NAME,
        standard("CONTAINERS", |o, _| {
            workload::containers(PodTemplate::new(o).template())
        }),
        standard("IMAGES", |o, _| workload::images(PodTemplate::new(o).template())),
        standard("POD LABELS", |o, _| {
            joined(PodTemplate::new(o).template().metadata().labels().json())
        }),
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(PodTemplate::TEMPLATE).spec();
    pod::validation::spec("template.spec", spec, pod::RESTART_POLICIES, causes);
}
