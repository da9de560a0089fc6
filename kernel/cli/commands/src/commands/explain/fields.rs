//! `explain TYPE[.FIELD]`: describes a type or field from the table of types and fields, in kubectl's format. The table is
//! part of the binary, so this needs no server.
use super::layout::{group_and_version, header, unknown_field, wrap};
use crate::targets;
use anyhow::{Context, Result, anyhow, bail};
use sampan_api::KindInfo;
use sampan_kinds::schema::{Field, FieldType, Schema, Support, Type};
use sampan_manifests::custom_kinds;

/// Describes a type, or a field as in `deployment.spec.strategy`, with the fields below it.
///
/// # Errors
/// If there is no such type, version or field; suggests the most similar name.
pub fn explain(path: &str, api_version: Option<&str>, recursive: bool) -> Result<String> {
    let (kind, names) = split(path)?;
    let versioned = api_version.map(|api_version| custom_kinds::of_manifest(api_version, kind.kind));
    let kind = versioned
        .transpose()
        .map_err(|error| anyhow!(error.message))?
        .unwrap_or(kind);
    if custom_kinds::is_custom(kind) {
        return super::custom::explain(kind, &names, recursive);
    }
    let schema = Schema::get();
    let root = schema
        .of_kind(kind)
        .with_context(|| format!("the fields of {} are not described", kind.plural))?;
    let field = find(schema, root, kind.singular, &names)?;
    let of = field.map_or(Some(root), |field| schema.fields_of(&field.value));

    let mut text = header(kind);
    if let Some(field) = field {
        text.push_str(&format!("FIELD: {} {}\n\n", field.name, type_of(schema, field)));
    }
    text.push_str("DESCRIPTION:\n");
    let descriptions = [field.map(|field| field.description), of.map(|of| of.description)];
    for description in descriptions.into_iter().flatten() {
        wrap(description, &mut text);
    }
    for note in field.map(Field::notes).unwrap_or_default() {
        wrap(&note, &mut text);
    }
    if let Some(of) = of {
        text.push_str("\nFIELDS:\n");
        if recursive {
            list_recursively(schema, of, 1, &mut text);
        } else {
            list(schema, of, &mut text);
        }
    }
    Ok(text)
}

/// Splits a path into the type and the names of fields. The type may have its group, as in `deployments.apps.spec`.
fn split(path: &str) -> Result<(&'static KindInfo, Vec<&str>)> {
    let mut parts = path.trim_end_matches('.').split('.');
    let kind = targets::kind(parts.next().unwrap_or_default())?;
    let names: Vec<&str> = parts.collect();
    // The group distinguishes a custom kind from other kinds of the same name.
    let is_field = |name: &&str| Schema::get().of_kind(kind).is_some_and(|of| of.field(name).is_some());
    let has_own_group = names
        .iter()
        .copied()
        .take(kind.group().split('.').count())
        .eq(kind.group().split('.'));
    if custom_kinds::is_custom(kind) || !(has_own_group || names.first().is_none_or(is_field)) {
        let with_group = |count: usize| path.split('.').take(1 + count).collect::<Vec<_>>().join(".");
        for count in (2..=names.len()).rev() {
            if let Ok(kind) = custom_kinds::of_name(&with_group(count)) {
                return Ok((kind, names[count..].to_vec()));
            }
        }
    }
    let (group, _) = group_and_version(kind);
    let group: Vec<&str> = group.split('.').filter(|part| !part.is_empty()).collect();
    let names = names.strip_prefix(group.as_slice()).unwrap_or(&names).to_vec();
    Ok((kind, names))
}

/// Returns the field that the names lead to from a type, or `None` without names.
fn find<'a>(schema: &'a Schema, root: &'a Type, singular: &str, names: &[&str]) -> Result<Option<&'a Field>> {
    let mut path = singular.to_owned();
    let mut found: Option<&Field> = None;
    let mut of = Some(root);
    for name in names {
        let Some(parent) = of else {
            match found.map(|field| &field.value) {
                None | Some(FieldType::Any) => {
                    bail!("the fields of {path} are not described: see `sampan explain {path}`")
                }
                Some(value) => bail!(
                    "field \"{name}\" does not exist: {path} has the type {}",
                    type_name(schema, value)
                ),
            }
        };
        let Some(field) = parent.field(name) else {
            return Err(unknown_field(name, &path, parent.fields.iter().map(|field| field.name)));
        };
        path = format!("{path}.{name}");
        found = Some(field);
        of = schema.fields_of(&field.value);
    }
    Ok(found)
}

/// Returns the type of a field and whether it is required, as in `<[]Container> -required-`.
fn type_of(schema: &Schema, field: &Field) -> String {
    let required = if field.required { " -required-" } else { "" };
    format!("<{}>{required}", type_name(schema, &field.value))
}

fn type_name(schema: &Schema, value: &FieldType) -> String {
    match value {
        FieldType::Bool => "boolean".to_owned(),
        FieldType::Int32 | FieldType::Int64 => "integer".to_owned(),
        FieldType::Bytes => "string".to_owned(),
        FieldType::List(item) => format!("[]{}", type_name(schema, item)),
        FieldType::Map(item) => format!("map[string]{}", type_name(schema, item)),
        other => schema.name_of(other),
    }
}

fn list(schema: &Schema, of: &Type, text: &mut String) {
    for (at, field) in of.fields.iter().enumerate() {
        let gap = if at == 0 { "" } else { "\n" };
        text.push_str(&format!("{gap}  {}\t{}\n", field.name, type_of(schema, field)));
        wrap(field.description, text);
        for note in field.notes() {
            wrap(&note, text);
        }
    }
}

/// Lists fields and those below them, one on each line.
fn list_recursively(schema: &Schema, of: &Type, level: usize, text: &mut String) {
    for field in &of.fields {
        let mark = match &field.support {
            Support::Honoured => "",
            Support::Ignored { honoured, .. } if !honoured.is_empty() => " -partly ignored-",
            Support::NoEffect { .. } | Support::Ignored { .. } => " -no effect-",
            Support::Refused { accepted, .. } if accepted.is_empty() => " -refused-",
            Support::Refused { .. } => " -partly refused-",
        };
        let indent = "  ".repeat(level);
        text.push_str(&format!("{indent}{}\t{}{mark}\n", field.name, type_of(schema, field)));
        if let Some(of) = schema.fields_of(&field.value) {
            list_recursively(schema, of, level + 1, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::explain::layout::WIDTH;
    use sampan_api::kinds;
    use sampan_kinds::schema::ListMerge;
    use serde_json::json;

    fn explained(path: &str) -> String {
        explain(path, None, false).unwrap()
    }

    fn error(path: &str) -> String {
        explain(path, None, false).unwrap_err().to_string()
    }

    #[test]
    fn a_field_has_the_format_of_kubectl() {
        let text = explained("deployment.spec.strategy");
        let start = "GROUP:      apps\nKIND:       Deployment\nVERSION:    v1\n\nFIELD: strategy <DeploymentStrategy>\n\n\
                     DESCRIPTION:\n    ";
        assert!(text.starts_with(start), "{text}");
        assert!(
            text.contains("\n\nFIELDS:\n  rollingUpdate\t<RollingUpdateDeployment>\n    "),
            "{text}"
        );
        assert!(text.contains("\n\n  type\t<string>\n    "), "{text}");
        assert!(text.contains("\n    Default: \"RollingUpdate\"\n"), "{text}");
        let text = explained("pods");
        assert!(
            text.starts_with("KIND:       Pod\nVERSION:    v1\n\nDESCRIPTION:\n    "),
            "{text}"
        );
        let text = explained("deploy.spec.replicas");
        assert!(
            text.contains("FIELD: replicas <integer>\n") && !text.contains("FIELDS"),
            "{text}"
        );
    }

    #[test]
    fn types_have_the_names_of_kubectl() {
        for (parent, field) in [
            ("pod.spec", "containers\t<[]Container> -required-"),
            ("pod.spec", "nodeSelector\t<map[string]string>"),
            ("pod.spec", "hostNetwork\t<boolean>"),
            ("pod.spec", "terminationGracePeriodSeconds\t<integer>"),
            ("pod.spec.containers.resources", "limits\t<map[string]Quantity>"),
            ("secret", "data\t<map[string]string>"),
            ("deploy.spec.strategy.rollingUpdate", "maxSurge\t<IntOrString>"),
            ("pod.metadata", "creationTimestamp\t<Time>"),
        ] {
            let text = explained(parent);
            assert!(text.contains(&format!("\n  {field}\n")), "{parent}: {text}");
        }
    }

    #[test]
    fn a_type_has_several_names() {
        let spec = explained("ingress.spec");
        for path in ["ing.spec", "Ingress.spec.", "ingresses.networking.k8s.io.spec"] {
            assert_eq!(explained(path), spec, "{path}");
        }
        assert_eq!(explained("deployments.apps"), explained("deploy"));
    }

    #[test]
    fn mistakes_get_a_hint() {
        assert_eq!(
            error("deploy.spec.stratgy"),
            "field \"stratgy\" does not exist in deployment.spec: did you mean \"strategy\"?"
        );
        assert_eq!(
            error("deploy.zebra"),
            "field \"zebra\" does not exist in deployment: `sampan explain deployment` lists the fields"
        );
        assert_eq!(
            error("pod.metadata.labels.app"),
            "field \"app\" does not exist: pod.metadata.labels has the type map[string]string"
        );
        assert!(error("plugin.spec.config.weight").ends_with("see `sampan explain plugin.spec.config`"));
        for kind in ["deploymnt", "podsecuritypolicies"] {
            let expected = kinds::of_name(kind).unwrap_err().message;
            assert_eq!(error(&format!("{kind}.spec")), expected);
        }
        let version = explain("deploy", Some("extensions/v1beta1"), false)
            .unwrap_err()
            .to_string();
        assert!(version.contains("apps/v1"), "{version}");
    }

    #[test]
    fn notes_say_what_becomes_of_a_field() {
        let of = |default, support| {
            Field {
                name: "a",
                required: false,
                value: FieldType::String,
                merge: ListMerge::Atomic,
                description: "A text.",
                default,
                support,
                constraints: Vec::new(),
            }
            .notes()
        };
        let reason = "why";
        assert_eq!(of(None, Support::Honoured), Vec::<String>::new());
        assert_eq!(
            of(Some(json!("x")), Support::NoEffect { reason }),
            ["Default: \"x\"", "No effect: why"]
        );
        let refused = |accepted| of(None, Support::Refused { accepted, reason });
        assert_eq!(refused(Vec::new()), ["Refused: why"]);
        assert_eq!(
            refused(vec![json!("x"), json!(true)]),
            ["Refused except \"x\", true: why"]
        );
    }

    #[test]
    fn all_levels_are_listed() {
        let text = explain("deployment", None, true).unwrap();
        assert!(
            text.contains("\n    strategy\t<DeploymentStrategy>\n      rollingUpdate\t<RollingUpdateDeployment>\n")
        );
        assert!(
            text.contains("\n    template\t<PodTemplateSpec> -required-\n"),
            "{text}"
        );
        // The recursive listing terminates only if no type contains itself.
        for kind in kinds::all() {
            assert!(explain(kind.resource, None, true).is_ok(), "{}", kind.resource);
        }
    }

    #[test]
    fn long_texts_are_wrapped() {
        let mut text = String::new();
        wrap(&"word ".repeat(16), &mut text);
        let first = ["word"; 15].join(" ");
        assert_eq!(text, format!("    {first}\n    word\n"));
        text.clear();
        wrap(&"x".repeat(WIDTH), &mut text);
        assert_eq!(text, format!("    {}\n", "x".repeat(WIDTH)));
    }
}
