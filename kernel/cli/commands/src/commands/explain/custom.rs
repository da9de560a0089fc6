//! `explain TYPE[.FIELD]` for a custom kind: describes it from the schema of its definition.
use super::layout::{header, unknown_field, wrap};
use anyhow::Result;
use sampan_api::{KindInfo, json_schema::JsonSchema};
use sampan_manifests::doc::plain;

/// Describes a custom kind, or the field that the names lead to.
///
/// # Errors
/// If the server cannot be asked, or there is no such field.
pub fn explain(kind: &KindInfo, names: &[&str], recursive: bool) -> Result<String> {
    let root = sampan_session::discovery::schema(kind)?;
    let mut schema = JsonSchema::new(&root);
    let mut path = kind.singular.to_owned();
    let mut heading = String::new();
    for name in names {
        let parent = element(schema);
        schema = parent.property(name);
        if !schema.is_set() {
            return Err(unknown_field(name, &path, parent.properties().keys()));
        }
        path = format!("{path}.{name}");
        heading = format!("FIELD: {name} {}\n\n", type_of(parent, name));
    }

    let mut out = header(kind);
    out.push_str(&format!("{heading}DESCRIPTION:\n"));
    describe(schema, &mut out);
    if !element(schema).properties().is_empty() {
        out.push_str("\nFIELDS:\n");
        fields(element(schema), 1, recursive, &mut out);
    }
    // The texts are those of the definition's author, and could move the terminal's cursor.
    Ok(out.replace(|c: char| c.is_control() && c != '\n' && c != '\t', "\u{fffd}"))
}

/// Returns the schema of a list's items or a map's values, or else the schema itself.
fn element(schema: JsonSchema<'_>) -> JsonSchema<'_> {
    let inner = [schema.items(), schema.additional_properties()]
        .into_iter()
        .find(|inner| inner.is_schema());
    inner.map_or(schema, element)
}

/// Returns the type of a field and whether it is required, as in `<[]Object> -required-`.
fn type_of(parent: JsonSchema<'_>, name: &str) -> String {
    let is_required = parent.required().contains(name);
    let required = if is_required { " -required-" } else { "" };
    format!("<{}>{required}", type_name(parent.property(name)))
}

fn type_name(schema: JsonSchema<'_>) -> String {
    let values = schema.additional_properties();
    match schema.type_() {
        "array" => format!("[]{}", type_name(schema.items())),
        "object" if values.is_schema() => format!("map[string]{}", type_name(values)),
        "" if schema.is_int_or_string() => "IntOrString".to_owned(),
        "" | "object" => "Object".to_owned(),
        scalar => scalar.to_owned(),
    }
}

fn describe(schema: JsonSchema<'_>, out: &mut String) {
    let description = Some(schema.description()).filter(|description| !description.is_empty());
    description
        .unwrap_or("<no description>")
        .split("\n\n")
        .for_each(|paragraph| wrap(paragraph, out));

    let values: Vec<String> = schema.enum_values().iter().map(plain).collect();
    if !values.is_empty() {
        wrap(&format!("One of: {}", values.join(", ")), out);
    }
    if let Some(default) = schema.json().get("default") {
        wrap(&format!("Default: {default}"), out);
    }
}

fn fields(parent: JsonSchema<'_>, level: usize, recursive: bool, out: &mut String) {
    for (at, (name, schema)) in parent.properties().iter().enumerate() {
        let gap = if at == 0 || recursive { "" } else { "\n" };
        out.push_str(&format!(
            "{gap}{}{name}\t{}\n",
            "  ".repeat(level),
            type_of(parent, name)
        ));
        if recursive {
            fields(element(schema), level + 1, true, out);
        } else {
            describe(schema, out);
        }
    }
}
