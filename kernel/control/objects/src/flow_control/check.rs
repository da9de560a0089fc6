//! Validates FlowSchemas and PriorityLevelConfigurations, which have their defaults.
use super::LEVELS;
use sampan_api::{
    ApiError, Key, Object, is_name,
    views::{
        FlowDistinguisherMethod, FlowSchemaSpec, FlowSubject, GroupSubject, LimitResponse,
        LimitedPriorityLevelConfiguration as Limited, List, NonResourcePolicyRule, PolicyRulesWithSubjects,
        PriorityLevelConfigurationReference, PriorityLevelConfigurationSpec as LevelSpec,
        QueuingConfiguration as Queuing, ResourcePolicyRule, ServiceAccountSubject, UserSubject,
    },
};
use sampan_custom::schema::report::Report;
use sampan_kinds::validate;
use serde_json::Value;
use std::{fmt::Display, ops::RangeInclusive};

/// The schemas and levels that keep the administrators' access, and give every request a level.
const MANDATORY: [&str; 2] = ["exempt", "catch-all"];

const VERBS: [&str; 10] = [
    "*",
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "proxy",
    "update",
    "watch",
];

/// Kubernetes' limits of queuing. The hand of a flow is dealt from a hash of this many bits.
const MAX_QUEUES: i64 = 10_000_000;
const MAX_HASH_BITS: f64 = 60.0;

const MAX_INT: i64 = i32::MAX as i64;

/// Validates a FlowSchema or a PriorityLevelConfiguration.
///
/// # Errors
/// `Invalid`, with each wrong field.
pub fn check(key: &Key, stored: Option<&Object>, next: &Object) -> Result<(), ApiError> {
    let spec = next.field_value("spec");
    let name = next.metadata.name.as_str();
    let mut report = Report::default();

    if key.resource == LEVELS {
        let spec = LevelSpec::new(&spec);
        level(spec, &mut report);
        if (spec.type_() == "Exempt") != (name == "exempt") {
            let detail = "must be 'Exempt' if and only if `name` is 'exempt'";
            report.invalid("spec.type", &spec.json()[LevelSpec::TYPE], detail);
        }
    } else {
        schema(FlowSchemaSpec::new(&spec), name, &mut report);
    }

    let may_change = !MANDATORY.contains(&name) || (key.resource == LEVELS && name == "exempt");
    if !may_change && stored.is_some_and(|stored| stored.field_value("spec") != spec) {
        report.forbidden(
            "spec",
            format_args!("the spec of '{name}' is fixed: create another object"),
        );
    }
    validate::conclude(next, report.causes)
}

fn within(path: &str, of: &Value, field: &str, range: RangeInclusive<i64>, report: &mut Report) {
    if of[field].as_i64().is_some_and(|number| !range.contains(&number)) {
        let detail = format!("must be between {} and {}", range.start(), range.end());
        report.invalid(format_args!("{path}.{field}"), &of[field], detail);
    }
}

/// Checks a union: the field `tag` has one of the values, and only the field of that value may be set. Returns its name.
fn member(path: &str, of: &Value, tag: &str, members: &[(&str, &'static str)], report: &mut Report) -> &'static str {
    let values: Vec<&str> = members.iter().map(|(value, _)| *value).collect();
    if !values.iter().any(|value| of[tag] == *value) {
        report.unsupported(format_args!("{path}.{tag}"), &of[tag], &values);
    }
    let mut chosen = "";
    for (value, field) in members {
        if of[tag] == *value {
            chosen = *field;
        } else if !of[*field].is_null() {
            report.forbidden(format_args!("{path}.{field}"), format_args!("needs the {tag} {value}"));
        }
    }
    chosen
}

fn level(spec: LevelSpec<'_>, report: &mut Report) {
    let types = [("Exempt", LevelSpec::EXEMPT.name), ("Limited", LevelSpec::LIMITED.name)];
    let field = member("spec", spec.json(), LevelSpec::TYPE.name, &types, report);

    // An exempt level has the first two of these fields, too.
    let path = format!("spec.{field}");
    let own = &spec.json()[field];
    within(
        &path,
        own,
        Limited::NOMINAL_CONCURRENCY_SHARES.name,
        0..=MAX_INT,
        report,
    );
    within(&path, own, Limited::LENDABLE_PERCENT.name, 0..=100, report);
    within(&path, own, Limited::BORROWING_LIMIT_PERCENT.name, 0..=MAX_INT, report);

    if field != LevelSpec::LIMITED.name {
        return;
    }
    if !spec.limited().is_set() {
        return report.required(path, "must not be empty when type is Limited");
    }
    limit_response(spec.limited().limit_response(), report);
}

fn limit_response(response: LimitResponse<'_>, report: &mut Report) {
    let path = "spec.limited.limitResponse";
    let types = [("Queue", LimitResponse::QUEUING.name), ("Reject", "")];
    if member(path, response.json(), LimitResponse::TYPE.name, &types, report).is_empty() {
        return;
    }

    // The view would supply the defaults of a `queuing` that is missing.
    let path = "spec.limited.limitResponse.queuing";
    let queuing = response.queuing().json();
    let (Some(queues), Some(hand)) = (queuing[Queuing::QUEUES].as_i64(), queuing[Queuing::HAND_SIZE].as_i64()) else {
        return report.required(path, "must not be empty when type is Queue");
    };

    within(path, queuing, Queuing::QUEUES.name, 1..=MAX_QUEUES, report);
    within(path, queuing, Queuing::HAND_SIZE.name, 1..=queues, report);
    within(path, queuing, Queuing::QUEUE_LENGTH_LIMIT.name, 1..=MAX_INT, report);
    if (queues as f64).log2() * hand as f64 > MAX_HASH_BITS {
        let detail = format!("handSize times log2(queues) must be at most {MAX_HASH_BITS}");
        report.invalid(format_args!("{path}.handSize"), &queuing[Queuing::HAND_SIZE], detail);
    }
}

fn schema(spec: FlowSchemaSpec<'_>, name: &str, report: &mut Report) {
    let first = if name == "exempt" { 1 } else { 2 };
    within(
        "spec",
        spec.json(),
        FlowSchemaSpec::MATCHING_PRECEDENCE.name,
        first..=10_000,
        report,
    );

    let method = &spec.distinguisher_method().json()[FlowDistinguisherMethod::TYPE];
    report.one_of("spec.distinguisherMethod.type", method, &["ByNamespace", "ByUser"]);

    let level = spec.priority_level_configuration();
    if !is_name(level.name()) {
        let given = &level.json()[PriorityLevelConfigurationReference::NAME];
        report.invalid(
            "spec.priorityLevelConfiguration.name",
            given,
            "must name a priority level",
        );
    }

    for (at, one) in spec.rules().iter().enumerate() {
        rule(&format!("spec.rules[{at}]"), one, report);
    }
}

fn rule(path: &str, rule: PolicyRulesWithSubjects<'_>, report: &mut Report) {
    if rule.subjects().is_empty() {
        report.required(
            format_args!("{path}.subjects"),
            "subjects must contain at least one value",
        );
    }
    for (at, one) in rule.subjects().iter().enumerate() {
        subject(&format!("{path}.subjects[{at}]"), one, report);
    }

    if rule.resource_rules().is_empty() && rule.non_resource_rules().is_empty() {
        report.required(
            path,
            "at least one of resourceRules and nonResourceRules has to be non-empty",
        );
    }
    for (at, one) in rule.resource_rules().iter().enumerate() {
        resource_rule(&format!("{path}.resourceRules[{at}]"), one, report);
    }
    for (at, one) in rule.non_resource_rules().iter().enumerate() {
        path_rule(&format!("{path}.nonResourceRules[{at}]"), one, report);
    }
}

fn subject(path: &str, subject: FlowSubject<'_>, report: &mut Report) {
    let kinds = [
        ("Group", FlowSubject::GROUP.name),
        ("ServiceAccount", FlowSubject::SERVICE_ACCOUNT.name),
        ("User", FlowSubject::USER.name),
    ];
    let field = member(path, subject.json(), FlowSubject::KIND.name, &kinds, report);

    let mut require = |name: &str, given: &str| {
        if given.is_empty() {
            report.required(format_args!("{path}.{field}.{name}"), "");
        }
    };
    match subject.kind() {
        "Group" => require(GroupSubject::NAME.name, subject.group().name()),
        "ServiceAccount" => {
            require(ServiceAccountSubject::NAME.name, subject.service_account().name());
            require(
                ServiceAccountSubject::NAMESPACE.name,
                subject.service_account().namespace(),
            );
        }
        "User" => require(UserSubject::NAME.name, subject.user().name()),
        _ => {}
    }
}

/// Checks a list that needs an entry, and in which `*` must be the only one.
fn list<'a>(path: impl Display, values: List<'a, &'a str>, report: &mut Report) {
    if values.is_empty() {
        report.required(path, "must contain at least one value");
    } else if values.len() > 1 && values.contains("*") {
        report.invalid(path, values.json(), "if '*' is present, it must be the only value");
    }
}

fn resource_rule(path: &str, rule: ResourcePolicyRule<'_>, report: &mut Report) {
    list(format_args!("{path}.verbs"), rule.verbs(), report);
    list(format_args!("{path}.apiGroups"), rule.api_groups(), report);
    list(format_args!("{path}.resources"), rule.resources(), report);
    if !rule.cluster_scope() || !rule.namespaces().is_empty() {
        list(format_args!("{path}.namespaces"), rule.namespaces(), report);
    }

    for verb in rule.verbs().as_slice() {
        report.one_of(format_args!("{path}.verbs"), verb, &VERBS);
    }
}

fn path_rule(path: &str, rule: NonResourcePolicyRule<'_>, report: &mut Report) {
    list(format_args!("{path}.verbs"), rule.verbs(), report);
    list(format_args!("{path}.nonResourceURLs"), rule.non_resource_urls(), report);

    for url in rule.non_resource_urls().as_slice() {
        let text = url.as_str().unwrap_or_default();
        let is_path = text.starts_with('/') && !text.strip_suffix("/*").unwrap_or(text).contains(['*', ' ']);
        if text != "*" && !is_path {
            let detail = "must be '*', or a path that has a '*' only as its last segment";
            report.invalid(format_args!("{path}.nonResourceURLs"), url, detail);
        }
    }
}
