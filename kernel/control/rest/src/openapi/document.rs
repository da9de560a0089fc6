//! Puts the paths and definitions of kinds together, one kind at a time: there may be thousands of custom kinds.
use super::{Version, built_in::Definitions, custom, gnostic, paths};
use sampan_api::rpc;
use serde_json::{Value, json};

#[derive(Clone, Copy)]
enum Part {
    Path,
    Definition,
}

/// Returns the paths and the definitions, each as the concatenation of what `write` makes of its entries.
fn build(version: Version, kinds: &[rpc::Kind], write: impl Fn(Part, &str, &Value, &mut Vec<u8>)) -> [Vec<u8>; 2] {
    let mut all_paths = Vec::new();
    let mut all_definitions = Vec::new();
    let mut definitions = Definitions::new(version);
    // The name of a custom kind must not replace a built-in one.
    for kind in kinds
        .iter()
        .filter(|kind| !kind.custom)
        .chain(kinds.iter().filter(|kind| kind.custom))
    {
        let name = if kind.custom {
            custom::define(&mut definitions, kind)
        } else {
            definitions.kind(kind)
        };
        for (path, item) in paths::of_kind(&mut definitions, kind, &name) {
            write(Part::Path, &path, &item, &mut all_paths);
        }
        for (name, schema) in definitions.take() {
            write(Part::Definition, &name, &schema, &mut all_definitions);
        }
    }
    [all_paths, all_definitions]
}

fn write_json(_: Part, name: &str, value: &Value, out: &mut Vec<u8>) {
    let comma = if out.is_empty() { "" } else { "," };
    out.extend(format!("{comma}{}:{value}", json!(name)).as_bytes());
}

fn info() -> Value {
    json!({"title": "Sampan", "version": env!("CARGO_PKG_VERSION")})
}

pub fn v3(kinds: &[rpc::Kind]) -> Vec<u8> {
    let [paths, schemas] = build(Version::V3, kinds, write_json);
    let start = format!(r#"{{"openapi":"3.0.0","info":{},"paths":{{"#, info());
    [
        start.as_bytes(),
        &paths,
        br#"},"components":{"schemas":{"#,
        &schemas,
        b"}}}",
    ]
    .concat()
}

pub fn v2_json(kinds: &[rpc::Kind]) -> Vec<u8> {
    let [paths, definitions] = build(Version::V2, kinds, write_json);
    let start = format!(r#"{{"swagger":"2.0","info":{},"paths":{{"#, info());
    [start.as_bytes(), &paths, br#"},"definitions":{"#, &definitions, b"}}"].concat()
}

pub fn v2_protobuf(kinds: &[rpc::Kind]) -> Vec<u8> {
    let [paths, definitions] = build(Version::V2, kinds, |part, name, value, out| match part {
        Part::Path => gnostic::add_path(out, name, value),
        Part::Definition => gnostic::add_schema(out, name, value),
    });
    gnostic::document(&info(), &paths, &definitions)
}
