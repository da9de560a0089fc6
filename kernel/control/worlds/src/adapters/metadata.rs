//! Recognises policies, and completes Kubewarden's metadata for the adapter. A policy without metadata gets defaults.
use crate::adapters::{AdaptError, bundle::DATA_SECTION, module::Module};
use serde_json::{Map, Value, json};
use wasmparser::{Operator, Parser, Payload};

/// The custom section that `kwctl annotate` writes.
const SECTION: &str = "io.kubewarden.metadata";

/// An export that each ABI requires.
const WAPC: &str = "__guest_call";
const REGO: &str = "opa_value_add_path";

/// The keys of Rego's `input` that hold the AdmissionRequest.
const REVIEW_KEYS: [&str; 2] = ["request", "review"];

/// The host capabilities that need a grant or a refusal, by namespace and operation.
const CAPABILITIES: [(&str, &str); 7] = [
    ("crypto", "v1/is_certificate_trusted"),
    ("kubernetes", "can_i"),
    ("net", "v1/dns_lookup_host"),
    ("oci", "v1/manifest_digest"),
    ("oci", "v1/oci_manifest"),
    ("oci", "v1/verify"),
    ("oci", "v2/verify"),
];

pub(crate) fn is_policy(bytes: &[u8]) -> bool {
    let marks_policy = |payload| match payload {
        Payload::CustomSection(section) => section.name() == SECTION,
        Payload::ExportSection(exports) => {
            let mut exports = exports.into_iter().map_while(Result::ok);
            exports.any(|export| [WAPC, REGO].contains(&export.name))
        }
        _ => false,
    };
    Parser::is_core_wasm(bytes) && Parser::new(0).parse_all(bytes).map_while(Result::ok).any(marks_policy)
}

/// Returns the JSON that `plugins/adapter/src/config.rs` reads.
pub(crate) fn of(policy: &Module<'_>) -> Result<String, AdaptError> {
    let section = |name, what| {
        let object = serde_json::from_slice::<Map<String, Value>>(policy.custom_section(name).unwrap_or(b"{}"));
        object.map_err(|error| AdaptError::Json(what, error))
    };

    let mut metadata = section(SECTION, "metadata")?;
    metadata.retain(|_, value| !value.is_null());
    choice(&metadata, "policyType", &["kubernetes"])?;

    let export = match choice(
        &metadata,
        "executionMode",
        &["kubewarden-wapc", "wasi", "opa", "gatekeeper"],
    )? {
        Some("wasi") => "_start",
        Some("opa" | "gatekeeper") => REGO,
        None if policy.function(REGO).is_some() => {
            let all_writes = json!([{"apiGroups": ["*"], "resources": ["*"], "operations": ["CREATE", "UPDATE"]}]);
            metadata.entry("rules").or_insert(all_writes);
            metadata.insert("executionMode".to_owned(), "rego".into());
            REGO
        }
        _ => {
            choice(&metadata, "protocolVersion", &["v1"])?;
            WAPC
        }
    };
    policy
        .function(export)
        .ok_or_else(|| AdaptError::Export(export.to_owned()))?;

    if export == REGO {
        // OPA stores each key and string of the rules once, with a NUL after it.
        let uses = |key: &&str| mentions(policy, &format!("\0{key}\0"));
        let keys = keys_of_input(policy);
        let reads = |key: &&str| keys.contains(&key.as_bytes());
        // The strings also give away a policy that reads `input` through a variable.
        let expects_object = (!REVIEW_KEYS.iter().any(reads) && ["metadata", "spec"].iter().any(reads))
            || (!REVIEW_KEYS.iter().any(uses) && ["kind", "metadata", "spec"].iter().any(uses));
        metadata.insert("expectsObject".to_owned(), expects_object.into());
        metadata.insert(
            "clusterKeys".to_owned(),
            ["inventory", "kubernetes"].into_iter().filter(uses).collect(),
        );
        metadata.insert("data".to_owned(), section(DATA_SECTION, "data.json")?.into());
    } else {
        metadata
            .entry("hostCapabilities")
            .or_insert_with(|| mentioned_capabilities(policy));
    }
    Ok(Value::Object(metadata).to_string())
}

/// Returns a field that is absent or has one of these values.
fn choice(
    metadata: &Map<String, Value>,
    field: &'static str,
    values: &[&'static str],
) -> Result<Option<&'static str>, AdaptError> {
    let Some(found) = metadata.get(field) else {
        return Ok(None);
    };
    let known = values.iter().copied().find(|value| found == value);
    known.map(Some).ok_or_else(|| AdaptError::Metadata {
        field,
        found: found.to_string(),
        expected: values.join(" or "),
    })
}

fn mentions(policy: &Module<'_>, text: &str) -> bool {
    let finder = memchr::memmem::Finder::new(text);
    policy.data.iter().any(|segment| finder.find(segment.data).is_some())
}

/// Returns the constant keys that a policy in Rego looks up in `input` itself.
///
/// `input` is the first argument of each rule's function. OPA compiles `input.key` to a call with that argument and the address
/// of an interned string. Such a string is three words: its type, its length and the address of its bytes.
fn keys_of_input<'a>(policy: &Module<'a>) -> Vec<&'a [u8]> {
    const INTERNED_STRING: u32 = 8;
    let string_at = |address: i32| {
        let (words, _) = policy.bytes_at(address.cast_unsigned(), 12)?.as_chunks::<4>();
        let [kind, length, start] = <[_; 3]>::try_from(words).ok()?.map(u32::from_le_bytes);
        policy.bytes_at(start, length).filter(|_| kind == INTERNED_STRING)
    };
    let mut keys = Vec::new();
    for code in policy.bodies.iter().filter_map(|body| body.get_operators_reader().ok()) {
        let mut follows_input = false;
        for operator in code.into_iter().map_while(Result::ok) {
            if follows_input && let Operator::I32Const { value } = operator {
                keys.extend(string_at(value));
            }
            follows_input = matches!(operator, Operator::LocalGet { local_index: 0 });
        }
    }
    keys
}

/// Older policies do not list their capabilities, but the name of an operation is in a module only if its code uses it.
fn mentioned_capabilities(policy: &Module<'_>) -> Value {
    let mentioned = CAPABILITIES.iter().filter(|(_, operation)| mentions(policy, operation));
    mentioned
        .map(|(namespace, operation)| format!("{namespace}/{operation}"))
        .collect()
}
