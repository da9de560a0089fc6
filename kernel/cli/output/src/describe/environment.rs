//! Description of a container's environment variables, with their values where the object tells them.
use super::page::Page;
use sampan_api::{
    json::FieldValue,
    quantity,
    views::{Container, EnvFromSource, EnvVar, Pod, ResourceFieldSelector},
};
use sampan_manifests::doc::plain;
use serde_json::Value;

pub fn environment(level: usize, spec: Container<'_>, pod: Option<Pod<'_>>, page: &mut Page) {
    if !spec.env_from().is_empty() {
        page.head(level, "Environment Variables from");
    }
    for one in spec.env_from() {
        page.line(level + 1, source(one));
    }

    page.head_of(level, "Environment", spec.env().as_slice());
    for variable in spec.env() {
        page.field(level + 1, variable.name(), variable_value(variable, spec, pod));
    }
}

fn source(source: EnvFromSource<'_>) -> String {
    let map = source.config_map_ref();
    let secret = source.secret_ref();
    let (kind, name, optional) = if map.is_set() {
        ("ConfigMap", map.name(), map.optional())
    } else {
        ("Secret", secret.name(), secret.optional())
    };

    let prefix = match source.prefix() {
        "" => String::new(),
        prefix => format!(" with prefix '{prefix}'"),
    };
    format!("{name}\t{kind}{prefix}\tOptional: {}", optional == Some(true))
}

fn variable_value(variable: EnvVar<'_>, container: Container<'_>, pod: Option<Pod<'_>>) -> String {
    let set_to =
        |key: &str, place: String, optional: bool| format!("<set to the key '{key}' {place}>\tOptional: {optional}");
    let from = variable.value_from();

    let map = from.config_map_key_ref();
    if map.is_set() {
        let place = format!("of config map '{}'", map.name());
        return set_to(map.key(), place, map.optional() == Some(true));
    }

    let secret = from.secret_key_ref();
    if secret.is_set() {
        let place = format!("in secret '{}'", secret.name());
        return set_to(secret.key(), place, secret.optional() == Some(true));
    }

    let file = from.file_key_ref();
    if file.is_set() {
        let place = format!("in file '{}' of volume '{}'", file.path(), file.volume_name());
        return set_to(file.key(), place, file.optional());
    }

    let field = from.field_ref();
    if field.is_set() {
        let value = pod.map_or("", |pod| metadata_value(pod, field.field_path()));
        return format!("{value} ({}:{})", field.api_version(), field.field_path());
    }

    let resource = from.resource_field_ref();
    if resource.is_set() {
        return format!("{} ({})", resource_value(container, resource), resource.resource());
    }

    variable.value().replace('\n', "\n\t")
}

/// Returns a field of a pod's metadata, such as `metadata.labels['app']`; an empty text for other fields.
fn metadata_value<'a>(pod: Pod<'a>, path: &str) -> &'a str {
    let metadata = pod.metadata().json();
    let field = path.strip_prefix("metadata.").unwrap_or_default();
    match field.split_once("['") {
        Some((map, key)) => metadata[map][key.trim_end_matches("']")].text(),
        None => metadata[field].text(),
    }
}

/// Returns a request or a limit of a container, in units of the divisor and rounded up.
fn resource_value(container: Container<'_>, reference: ResourceFieldSelector<'_>) -> String {
    let amount = |value: &Value| {
        let millis = quantity::wide_millis(&plain(value)).ok()?;
        Some(millis.unsigned_abs()).filter(|amount| *amount > 0)
    };

    let (which, name) = reference.resource().split_once('.').unwrap_or_default();
    let divisor = amount(reference.divisor()).unwrap_or(1000);
    match amount(&container.resources().json()[which][name]) {
        Some(found) => found.div_ceil(divisor).to_string(),
        None if which == "limits" => "node allocatable".to_owned(),
        None => "0".to_owned(),
    }
}
