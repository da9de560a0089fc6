//! Descriptions of PriorityClasses and PodDisruptionBudgets.
use super::page::Page;
use sampan_api::views::{PodDisruptionBudget, PriorityClass};
use sampan_kinds::priority_class::{is_default, preemption};
use sampan_manifests::doc::Doc;
use sampan_printers::columns::{or_none, selector};

pub fn priority_class(doc: &Doc, page: &mut Page) {
    let class = PriorityClass::new(&doc.value);
    page.field(0, "Name", doc.name());
    page.field(0, "Value", class.value());
    page.field(0, "GlobalDefault", is_default(&doc.value));
    page.field(0, "PreemptionPolicy", preemption(&doc.value));
    page.field(0, "Description", class.description());
    page.annotations(0, "Annotations", class.metadata().annotations());
}

pub fn disruption_budget(doc: &Doc, page: &mut Page) {
    let budget = PodDisruptionBudget::new(&doc.value);
    let spec = budget.spec();
    page.name(doc);
    page.field_if_some(0, "Min available", spec.min_available());
    page.field_if_some(0, "Max unavailable", spec.max_unavailable());

    // An empty selector selects all pods, a missing one selects none.
    let chosen = if spec.selector().is_set() {
        or_none(&selector(spec.selector().json()))
    } else {
        "<unset>".to_owned()
    };
    page.field(0, "Selector", chosen);

    let status = budget.status();
    page.head(0, "Status");
    page.field(2, "Allowed disruptions", status.disruptions_allowed());
    page.field(2, "Current", status.current_healthy());
    page.field(2, "Desired", status.desired_healthy());
    page.field(2, "Total", status.expected_pods());
}
