//! Generates the selector of a new Job. It names the Job's uid, which is known only when the creation is applied.
use super::Draft;
use crate::levels::JOB_SELECTORS_LEVEL;
use sampan_api::{JOB_UID_LABEL, Key, Object, views::JobSpec};
use serde_json::json;

impl Draft<'_> {
    pub(super) fn generate_selector(&self, key: &Key, job: &mut Object) {
        if &*key.resource != "jobs.batch" || self.level() < u64::from(JOB_SELECTORS_LEVEL) {
            return;
        }
        let mut spec = job.field_value("spec");
        if spec.is_object() && JobSpec::new(&spec).manual_selector() != Some(true) {
            spec[JobSpec::SELECTOR] = json!({"matchLabels": {JOB_UID_LABEL: job.metadata.uid}});
            job.set_field("spec", &spec);
        }
    }
}
