//! Objects from templates, and the hashes that name templates.
use sampan_sdk::{
    Value,
    controller::Object,
    serde_json::json,
    views::{ObjectMeta, Pod, PodTemplateSpec},
};

/// Kubernetes' limit of a name in bytes.
const MAX_NAME_BYTES: usize = 253;

/// Kubernetes' alphabet for names, which cannot spell words.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

/// Returns the manifest of an object from a template, in the namespace of `owner`. It lacks a name and owner references.
pub fn manifest(api_version: &str, kind: &str, template: &Value, owner: &Object) -> Value {
    let mut metadata = json!({"namespace": owner.key.namespace});
    for field in [
        ObjectMeta::LABELS.name,
        ObjectMeta::ANNOTATIONS.name,
        ObjectMeta::FINALIZERS.name,
    ] {
        let value = &sampan_sdk::metadata_of(template).json()[field];
        if !value.is_null() {
            metadata[field] = value.clone();
        }
    }
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": template["spec"]})
}

/// Returns the manifest of a pod that `owner` controls, with a generated name.
pub fn pod(template: PodTemplateSpec<'_>, owner: &Object) -> Value {
    let mut pod = manifest("v1", "Pod", template.json(), owner);
    // The prefix must be a valid name. The kernel cuts the names of pods even more.
    let prefix = owner.name().get(..MAX_NAME_BYTES - 1).unwrap_or(owner.name());
    pod[Pod::METADATA][ObjectMeta::GENERATE_NAME] = json!(format!("{}-", prefix.trim_end_matches(['-', '.'])));
    pod[Pod::METADATA][ObjectMeta::OWNER_REFERENCES] = json!([owner.controller_owner_ref()]);
    pod
}

/// Returns a hash of ten letters: FNV-1a over the template's JSON, whose fields are sorted by name.
pub fn hash(template: &Value, collisions: i64) -> String {
    let mut text = template.to_string();
    if collisions > 0 {
        text.push_str(&collisions.to_string());
    }
    let mut hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let mut letter = || {
        let letter = ALPHABET[(hash % 27) as usize];
        hash /= 27;
        char::from(letter)
    };
    (0..10).map(|_| letter()).collect()
}

/// Returns the name of the object for the template with this hash. Its owner's name is cut if the whole would be too long.
pub fn hashed_name(owner: &str, hash: &str) -> String {
    let most = MAX_NAME_BYTES.saturating_sub(hash.len() + 1);
    let kept = owner.get(..most).unwrap_or(owner);
    // No part of a name may begin with '-'.
    format!("{}-{hash}", kept.trim_end_matches('.'))
}
