//! Description of a HorizontalPodAutoscaler.
use super::page::Page;
use sampan_api::views::{
    ContainerResourceMetricSource, HPAScalingRules, HorizontalPodAutoscaler, MetricValueStatus, ObjectMetricSource,
};
use sampan_kinds::horizontal_pod_autoscaler::columns::{Metric, metrics, reference};
use sampan_manifests::doc::Doc;

pub fn describe(doc: &Doc, page: &mut Page) {
    let autoscaler = HorizontalPodAutoscaler::new(&doc.value);
    let spec = autoscaler.spec();
    page.name(doc);
    page.metadata(doc);
    page.field(0, "Reference", reference(spec.scale_target_ref().json()));

    page.field(0, "Metrics", "( current / target )");
    metrics(&doc.value).for_each(|one| metric(&one, page));

    page.field(0, "Min replicas", spec.min_replicas());
    page.field(0, "Max replicas", spec.max_replicas());
    if spec.behavior().is_set() {
        page.head(0, "Behavior");
        rules("Scale Up", spec.behavior().scale_up(), page);
        rules("Scale Down", spec.behavior().scale_down(), page);
    }

    let current = autoscaler.status().current_replicas();
    let desired = autoscaler.status().desired_replicas();
    let name = format!("{} pods", spec.scale_target_ref().kind());
    page.field(0, &name, format_args!("{current} current / {desired} desired"));
    page.conditions(doc, &[]);
}

fn metric(metric: &Metric<'_>, page: &mut Page) {
    // Each type of source has some of the fields of these two.
    let of_resource = ContainerResourceMetricSource::new(metric.source);
    let of_object = ObjectMetricSource::new(metric.source);
    let resource = of_resource.name();
    let name = of_object.metric().name();
    let target_type = of_object.target().type_();

    let unit = if target_type == "Value" {
        "target value"
    } else {
        "target average value"
    };
    let mut title = match metric.kind {
        "Resource" => format!("resource {resource} on pods"),
        "ContainerResource" => format!(
            "resource {resource} of container \"{}\" on pods",
            of_resource.container()
        ),
        "Pods" => format!("\"{name}\" on pods"),
        "Object" => format!(
            "\"{name}\" on {} ({unit})",
            reference(of_object.described_object().json())
        ),
        _ => format!("\"{name}\" ({unit})"),
    };

    let [mut current, target] = metric.amounts();
    if target_type == "Utilization" {
        title.push_str("  (as a percentage of request)");
        if let Some(amount) = MetricValueStatus::new(metric.current).average_value().as_str() {
            current = format!("{current} ({amount})");
        }
    }
    page.field(1, &title, format_args!("{current} / {target}"));
}

fn rules(title: &str, rules: HPAScalingRules<'_>, page: &mut Page) {
    page.head(1, title);
    if let Some(seconds) = rules.stabilization_window_seconds() {
        page.line(2, format_args!("Stabilization Window: {seconds} seconds"));
    }
    if let Some(tolerance) = rules.tolerance().as_str() {
        page.line(2, format_args!("Tolerance: {tolerance}"));
    }
    page.line(2, format_args!("Select Policy: {}", rules.select_policy()));

    page.head(2, "Policies");
    for policy in rules.policies() {
        let kind = policy.type_();
        let value = policy.value();
        let seconds = policy.period_seconds();
        page.line(
            3,
            format_args!("- Type: {kind}\tValue: {value}\tPeriod: {seconds} seconds"),
        );
    }
}
