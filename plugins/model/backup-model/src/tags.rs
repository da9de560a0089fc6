//! The tags of a backup. They describe its claim, so that a restore needs nothing of the old cluster.
use object_views::{ObjectMeta, PersistentVolumeClaim, PersistentVolumeClaimSpec};
use serde_json::{Value, json};

/// The tag with the uid of the claim. Retention applies only to the backups of one uid.
pub const CLAIM: &str = "claim=";

/// The tag with the name of the BackupSchedule.
pub const SCHEDULE: &str = "schedule=";

/// The tag with the owner, the group and the mode of the volume's top directory, as in `70:70:700`.
pub const ROOT: &str = "root=";

/// The tag that a claim's backups get once its volume has lost most of its data. Retention applies only within one series.
pub const SERIES: &str = "series=";

/// The tag that a backup shares with the snapshots of its failed attempts.
pub const ATTEMPT: &str = "attempt=";

/// The tag of a backup that was read from files in use.
pub const LIVE: &str = "live=true";

const SIZE: &str = "size=";
const CLASS: &str = "class=";
const MODE: &str = "mode=";
const LABEL: &str = "label:";
const ANNOTATION: &str = "annotation:";

/// Helm adopts a restored claim only if it has these.
const ANNOTATIONS: [&str; 2] = ["meta.helm.sh/release-name", "meta.helm.sh/release-namespace"];

/// Returns the tags of a claim. restic splits a tag at commas, which only an annotation can have.
pub fn of(claim: &Value) -> Vec<String> {
    let claim = PersistentVolumeClaim::new(claim);
    let metadata = claim.metadata();
    let spec = claim.spec();
    let tag = |prefix: &str, value: &Value| {
        let text = value.as_str().filter(|text| !text.contains(','))?;
        Some(format!("{prefix}{text}"))
    };

    let size = claim.status().capacity().get("storage");
    let size = size.unwrap_or(&spec.resources().requests().json()["storage"]);
    let mut tags = vec![
        tag(CLAIM, &metadata.json()[ObjectMeta::UID]),
        tag(SIZE, size),
        tag(CLASS, &spec.json()[PersistentVolumeClaimSpec::STORAGE_CLASS_NAME]),
    ];
    tags.extend(spec.access_modes().as_slice().iter().map(|mode| tag(MODE, mode)));

    let labels = metadata.labels().json().as_object().into_iter().flatten();
    tags.extend(labels.map(|(key, value)| tag(&format!("{LABEL}{key}="), value)));
    let annotations = metadata.annotations().json();
    tags.extend(ANNOTATIONS.map(|key| tag(&format!("{ANNOTATION}{key}="), &annotations[key])));
    tags.into_iter().flatten().collect()
}

/// Returns the value of the first tag with a prefix.
pub fn value<'a>(tags: &'a [String], prefix: &str) -> Option<&'a str> {
    tags.iter().find_map(|tag| tag.strip_prefix(prefix))
}

/// Returns the metadata and the spec of the claim that some tags describe.
pub fn claim(tags: &[String]) -> Value {
    let all = |prefix: &'static str| tags.iter().filter_map(move |tag| tag.strip_prefix(prefix));
    let map = |prefix| -> Value { all(prefix).filter_map(|pair| pair.split_once('=')).collect() };
    let mut modes = Vec::from_iter(all(MODE));
    if modes.is_empty() {
        modes.push("ReadWriteOnce");
    }
    json!({"metadata": {"labels": map(LABEL), "annotations": map(ANNOTATION)},
        "spec": {"accessModes": modes, "storageClassName": value(tags, CLASS), "resources": {"requests": {"storage": value(tags, SIZE)}}}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tags_give_the_claim_back() {
        let wanted = json!({"metadata": {"labels": {"example.com/app": "db", "empty": ""}, "annotations": {ANNOTATIONS[0]: "shop"}},
            "spec": {"accessModes": ["ReadWriteOncePod"], "storageClassName": "image", "resources": {"requests": {"storage": "2Gi"}}}});
        let mut expanded = wanted.clone();
        expanded["spec"]["resources"]["requests"]["storage"] = "1Gi".into();
        expanded["status"] = json!({"capacity": {"storage": "2Gi"}});
        expanded["metadata"]["annotations"]["other"] = "left out".into();
        assert_eq!(claim(&of(&expanded)), wanted);
    }
}
