//! Descriptions of LimitRanges and ResourceQuotas.
use super::{Related, page::Page};
use sampan_api::views::{LimitRange, ResourceQuota, ResourceQuotaSpec};
use sampan_manifests::doc::{Doc, plain};
use std::collections::BTreeSet;

/// Adds the quotas and limits of a namespace.
pub fn of_namespace(related: &Related, page: &mut Page) {
    for (resource, title, none) in [
        ("resourcequotas", "Resource Quotas", "No resource quota."),
        ("limitranges", "Resource Limits", "No LimitRange resource."),
    ] {
        if related.forbidden.contains(&resource) {
            continue;
        }
        let found = Vec::from_iter(related.limits.iter().filter(|doc| doc.kind.resource == resource));
        page.line(0, format_args!("\n{}", if found.is_empty() { none } else { title }));
        for doc in found {
            match resource {
                "resourcequotas" => quota(1, doc, page),
                _ => limit_range(1, doc, page),
            }
        }
    }
}

pub fn limit_range(level: usize, doc: &Doc, page: &mut Page) {
    page.field(level, "Name", doc.name());
    page.field(level, "Namespace", doc.namespace());

    let mut rows = Vec::new();
    for item in LimitRange::new(&doc.value).spec().limits() {
        let columns = [
            item.min(),
            item.max(),
            item.default_request(),
            item.default(),
            item.max_limit_request_ratio(),
        ];
        for name in BTreeSet::from_iter(columns.iter().flat_map(|amounts| amounts.keys())) {
            let mut row = vec![item.type_().to_owned(), name.to_owned()];
            row.extend(columns.map(|amounts| amounts.get(name).map_or("-".to_owned(), plain)));
            rows.push(row);
        }
    }

    let headers = [
        "Type",
        "Resource",
        "Min",
        "Max",
        "Default Request",
        "Default Limit",
        "Max Limit/Request Ratio",
    ];
    page.table(level, &headers, rows);
}

pub fn quota(level: usize, doc: &Doc, page: &mut Page) {
    let quota = ResourceQuota::new(&doc.value);
    page.field(level, "Name", doc.name());
    page.field(level, "Namespace", doc.namespace());
    scopes(level, quota.spec(), page);

    let rows = quota.status().hard().iter().map(|(name, hard)| {
        let used = quota.status().used().get(name).map_or("0".to_owned(), plain);
        vec![name.to_owned(), used, plain(hard)]
    });
    page.table(level, &["Resource", "Used", "Hard"], rows);
}

fn scopes(level: usize, spec: ResourceQuotaSpec<'_>, page: &mut Page) {
    page.field_if(level, "Scopes", &spec.scopes().join(","));
    for scope in spec.scopes() {
        let pods = match scope {
            ResourceQuotaSpec::SCOPES_TERMINATING => "with activeDeadlineSeconds",
            ResourceQuotaSpec::SCOPES_NOT_TERMINATING => "without activeDeadlineSeconds",
            ResourceQuotaSpec::SCOPES_BEST_EFFORT => "of the QoS class BestEffort",
            ResourceQuotaSpec::SCOPES_NOT_BEST_EFFORT => "of the QoS classes Burstable and Guaranteed",
            _ => continue,
        };
        page.line(level, format_args!(" * Counts the pods {pods}."));
    }

    for scope in spec.scope_selector().match_expressions() {
        let rule = format!(
            "{} {} {}",
            scope.scope_name(),
            scope.operator(),
            scope.values().join(",")
        );
        page.field(level, "Scope", rule);
    }
}
