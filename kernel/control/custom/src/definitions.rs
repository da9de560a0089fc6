//! Completes and validates CustomResourceDefinitions.
use super::{
    schema::{SchemaNode, report::Report, structural},
    webhook::{REVIEW_VERSIONS, review_version},
};
use sampan_api::{
    ApiError, Object,
    definition::{self, Conversion, Definition, Names, Version},
    is_name, kinds, storage,
    views::{
        CustomResourceDefinitionNames as GivenNames, CustomResourceDefinitionSpec as GivenSpec,
        CustomResourceDefinitionStatus, WebhookConversion,
    },
};
use sampan_kinds::{schema::Path, validate};
use sampan_webhooks::ClientConfig;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashSet;

const APPROVAL: &str = "api-approved.kubernetes.io";

/// Kubernetes' limits.
const MAX_SELECTABLE_FIELDS: usize = 8;
const MAX_WARNING_BYTES: usize = 256;

const LABEL_RULE: &str = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic \
                          character, and end with an alphanumeric character";

/// Completes a definition and validates it, with the stored one if it is an update.
///
/// # Errors
/// `Invalid`, with each wrong field.
pub fn admit(stored: Option<&Object>, next: &mut Object) -> Result<(), ApiError> {
    let mut report = Report::default();
    let has_same_spec = |stored: &&Object| stored.fields.same(&next.fields, |name| name == "spec");
    let is_unchanged = stored.filter(has_same_spec).is_some();
    let mut value = Value::Null;
    if !is_unchanged {
        value = next.field_value("spec");
        complete_names(&mut value);
        next.set_field("spec", &value);
    }

    let Some(spec) = Definition::of(next) else {
        report.required("spec", "");
        return Err(validate::invalid(next, report.causes));
    };
    if !is_unchanged {
        group(next, &spec, &mut report);
        names(&spec.names, &mut report);
        versions(&spec, GivenSpec::new(&value), &mut report);
        conversion(&spec, &mut report);
    }

    if let Some(stored) = stored {
        immutable(stored, &spec, &mut report);
        // A write changes either the spec or the status.
        let status = if is_unchanged { &*next } else { stored }.field_value("status");
        let stored_versions = CustomResourceDefinitionStatus::new(&status).stored_versions();
        for (at, name) in stored_versions.as_slice().iter().enumerate() {
            if !spec.versions.iter().any(|version| *name == version.name) {
                report.invalid(
                    format_args!("status.storedVersions[{at}]"),
                    name,
                    "must appear in spec.versions",
                );
            }
        }
    }
    validate::conclude(next, report.causes)
}

fn complete_names(spec: &mut Value) {
    let Some(Value::Object(names)) = spec.get_mut(GivenSpec::NAMES.name) else {
        return;
    };
    let Some(kind) = names
        .get(GivenNames::KIND.name)
        .and_then(Value::as_str)
        .map(str::to_owned)
    else {
        return;
    };
    for (name, default) in [
        (GivenNames::SINGULAR.name, kind.to_lowercase()),
        (GivenNames::LIST_KIND.name, format!("{kind}List")),
    ] {
        if names.get(name).is_none_or(|given| *given == "") {
            names.insert(name.to_owned(), default.into());
        }
    }
}

fn group(object: &Object, spec: &Definition, report: &mut Report) {
    let group = &spec.group;
    let name = &object.metadata.name;
    if *name != format!("{}.{group}", spec.names.plural) {
        report.invalid(
            "metadata.name",
            &json!(name),
            "must be spec.names.plural+\".\"+spec.group",
        );
    }

    if group.is_empty() {
        report.required("spec.group", "");
    } else if !is_name(group) || !group.contains('.') {
        report.invalid("spec.group", &json!(group), "should be a domain with at least one dot");
    } else if definition::is_reserved_group(group) {
        report.invalid(
            "spec.group",
            &json!(group),
            "belongs to the servers: use a domain of your own",
        );
    } else if name == storage::SNAPSHOTS && spec.names.kind == "VolumeSnapshot" {
        // The charts of CSI drivers bring this definition. It is stored, and the kind stays built in.
    } else if kinds::of_resource(name).is_some()
        || !definition::is_custom_kind(&format!("{group}/v1"), &spec.names.kind)
    {
        report.invalid(
            "metadata.name",
            &json!(name),
            "this kind is built in: leave out its definition",
        );
    }

    let is_within = |domain: &str| group == domain || group.ends_with(&format!(".{domain}"));
    if is_within("k8s.io") || is_within("kubernetes.io") {
        let field = format!("metadata.annotations[{APPROVAL}]");
        let rule = format!("protected groups must have approval annotation \"{APPROVAL}\"");
        match object.metadata.annotations.get(APPROVAL) {
            None => report.required(field, &rule),
            Some(text) if text.starts_with("unapproved") || url::Url::parse(text).is_ok_and(|url| url.has_host()) => {}
            Some(text) => {
                let detail = format_args!("{rule} with either a URL or a reason starting with \"unapproved\"");
                report.invalid(field, &json!(text), detail);
            }
        }
    }

    if spec.scope.is_empty() {
        report.required("spec.scope", "");
    } else {
        report.one_of("spec.scope", &json!(spec.scope), &["Cluster", "Namespaced"]);
    }
}

fn label(field: impl std::fmt::Display, text: &str, report: &mut Report) {
    let starts_with_letter = text.starts_with(|first: char| first.is_ascii_lowercase());
    if text.is_empty() {
        report.required(field, "");
    } else if text.len() > 63 || text.contains('.') || !starts_with_letter || !is_name(text) {
        report.invalid(field, &json!(text), LABEL_RULE);
    }
}

fn names(names: &Names, report: &mut Report) {
    label("spec.names.plural", &names.plural, report);
    label("spec.names.singular", &names.singular, report);
    label("spec.names.kind", &names.kind.to_ascii_lowercase(), report);
    label("spec.names.listKind", &names.list_kind.to_ascii_lowercase(), report);
    for (field, list) in [("shortNames", &names.short_names), ("categories", &names.categories)] {
        for (at, name) in list.iter().enumerate() {
            label(format_args!("spec.names.{field}[{at}]"), name, report);
        }
    }
    if !names.kind.is_empty() && names.kind == names.list_kind {
        report.invalid(
            "spec.names.listKind",
            &json!(names.list_kind),
            "kind and listKind may not be the same",
        );
    }
}

fn versions(spec: &Definition, given: GivenSpec<'_>, report: &mut Report) {
    let all = Path::Field(&Path::Root, "spec.versions");
    let names: Vec<&str> = spec.versions.iter().map(|version| &*version.name).collect();
    if spec.versions.iter().filter(|version| version.storage).count() != 1 {
        report.invalid(
            all,
            &json!(names),
            "must have exactly one version marked as storage version",
        );
    }
    if names.iter().collect::<HashSet<_>>().len() != names.len() {
        report.invalid(all, &json!(names), "must contain unique version names");
    }

    for (at, version) in spec.versions.iter().enumerate() {
        let path = all.item(at);
        let written = given.versions().get(at);
        let schema = written.map_or(&Value::Null, |version| version.schema().open_api_v3_schema());
        label(path.field("name"), &version.name, report);
        if schema.is_null() {
            report.required(path.field("schema.openAPIV3Schema"), "");
        } else {
            structural::check(schema, path.field("schema.openAPIV3Schema"), report);
        }

        if let Some(warning) = &version.deprecation_warning {
            let field = path.field("deprecationWarning");
            if !version.deprecated {
                report.invalid(field, &json!(warning), "can only be set for deprecated versions");
            } else if warning.len() > MAX_WARNING_BYTES || warning.contains(char::is_control) {
                let detail = format_args!("must have at most {MAX_WARNING_BYTES} printable characters");
                report.invalid(field, &json!(warning), detail);
            }
        }

        columns(version, path.field("additionalPrinterColumns"), report);
        scale(version, path.field("subresources.scale"), report);
        selectable_fields(version, schema, path.field("selectableFields"), report);
    }
}

/// Returns the paths of the unknown keys in the schemas of a definition, such as a misspelt `maxLength`.
pub fn unknown_keys(object: &Object) -> Vec<String> {
    let spec = object.field_value("spec");
    let all = Path::Field(&Path::Root, "spec.versions");

    let mut unknown = Vec::new();
    for (at, version) in GivenSpec::new(&spec).versions().iter().enumerate() {
        let schema = version.schema().open_api_v3_schema();
        structural::unknown_keys(schema, all.item(at).field("schema.openAPIV3Schema"), &mut unknown);
    }
    unknown
}

fn columns(version: &Version, path: Path<'_>, report: &mut Report) {
    const TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
    const FORMATS: [&str; 8] = [
        "byte",
        "date",
        "date-time",
        "double",
        "float",
        "int32",
        "int64",
        "password",
    ];
    for (at, column) in version.additional_printer_columns.iter().enumerate() {
        let path = path.item(at);
        if column.name.is_empty() {
            report.required(path.field("name"), "");
        }
        report.one_of(path.field("type"), &json!(column.r#type), &TYPES);
        if !column.format.is_empty() {
            report.one_of(path.field("format"), &json!(column.format), &FORMATS);
        }
        if !column.json_path.starts_with('.') {
            let detail = "must be a simple json path starting with .";
            report.invalid(path.field("jsonPath"), &json!(column.json_path), detail);
        }
    }
}

fn scale(version: &Version, path: Path<'_>, report: &mut Report) {
    let Some(scale) = &version.subresources.scale else {
        return;
    };
    for (name, given, parents) in [
        ("specReplicasPath", &scale.spec_replicas_path, &[".spec"][..]),
        ("statusReplicasPath", &scale.status_replicas_path, &[".status"]),
        ("labelSelectorPath", &scale.label_selector_path, &[".spec", ".status"]),
    ] {
        let is_under = |parent: &&str| given.strip_prefix(parent).is_some_and(|rest| rest.starts_with('.'));
        if given.is_empty() && name != "labelSelectorPath" {
            report.required(path.field(name), "");
        } else if !given.is_empty() && !parents.iter().any(is_under) {
            let detail = format_args!("should be a json path under {}", parents.join(" or "));
            report.invalid(path.field(name), &json!(given), detail);
        }
    }
}

fn selectable_fields(version: &Version, schema: &Value, path: Path<'_>, report: &mut Report) {
    let fields = &version.selectable_fields;
    if fields.is_empty() {
        return;
    }
    if fields.len() > MAX_SELECTABLE_FIELDS {
        let count = fields.len();
        return report.add(
            path,
            format_args!("Too many: {count}: must have at most {MAX_SELECTABLE_FIELDS} items"),
        );
    }
    let root = SchemaNode::root(schema);
    let mut seen = HashSet::new();
    for (at, field) in fields.iter().enumerate() {
        let path = format!("{path}[{at}].jsonPath");
        let given = json!(field.json_path);
        match root.type_at(&field.json_path) {
            _ if field.json_path.starts_with(".metadata") => {
                report.invalid(path, &given, "must not point to fields in metadata")
            }
            _ if !seen.insert(&field.json_path) => report.duplicate(path, &given),
            Some("string" | "boolean" | "integer") => {}
            Some(_) => report.invalid(path, &given, "must point to a field of type string, boolean or integer"),
            None => report.invalid(path, &given, "is an invalid path: does not refer to a valid field"),
        }
    }
}

fn conversion(spec: &Definition, report: &mut Report) {
    const PATH: &str = "spec.conversion.webhook";
    let Conversion { strategy, webhook } = &spec.conversion;
    report.one_of(
        "spec.conversion.strategy",
        &json!(strategy),
        &["None", "Plugin", "Webhook"],
    );
    if strategy != "Webhook" {
        if !webhook.is_null() {
            report.forbidden(PATH, "should not be set when strategy is not set to Webhook");
        }
        return;
    }

    let webhook = WebhookConversion::new(webhook);
    match ClientConfig::deserialize(webhook.client_config().json()) {
        Ok(config) => config.check(&format!("{PATH}.clientConfig"), &mut report.causes),
        Err(_) => report.required(
            format_args!("{PATH}.clientConfig"),
            "required when strategy is set to Webhook",
        ),
    }
    if review_version(webhook).is_none() {
        let detail = format!("must include at least one of {}", REVIEW_VERSIONS.join(", "));
        report.invalid(
            format_args!("{PATH}.conversionReviewVersions"),
            webhook.conversion_review_versions().json(),
            detail,
        );
    }
}

/// Checks the fields that stored objects depend on.
fn immutable(stored: &Object, next: &Definition, report: &mut Report) {
    let Some(before) = sampan_state::CustomKind::of(stored).filter(|kind| kind.is_established) else {
        return;
    };
    let before = before.definition;
    for (field, before, now) in [
        ("spec.scope", &before.scope, &next.scope),
        ("spec.names.kind", &before.names.kind, &next.names.kind),
    ] {
        if before != now {
            report.invalid(field, &json!(now), "field is immutable");
        }
    }
}
