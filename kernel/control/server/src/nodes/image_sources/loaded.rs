//! Records what the name of a loaded image refers to, so that the name means the same on a node which missed the load.
//! Each record is a ConfigMap in `kube-system`.
use sampan_api::{ApiError, Key, Object, Operation, Plan, Reason, Write, rpc::LoadedImage};
use sampan_auth::authorization::runs_agent;
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use serde_json::json;

const LABEL: &str = "sampan.dev/loaded-image";

/// Nodes that a record names as having the image.
const MAX_HOLDERS: usize = 8;

/// The name of a node, and the images that it has loaded from an archive.
pub type NodeImages = (String, Vec<LoadedImage>);

fn key_of(image: &str) -> Key {
    let digest = sampan_state::digest_of(image.as_bytes());
    let digits = &digest[digest.len() - 32..];
    Key::new("configmaps", "kube-system", &format!("loaded-image-{digits}"))
}

/// Returns the record of a name, and nodes that have loaded the image.
pub fn find(image: &str, state: &Snapshot) -> Option<(LoadedImage, Vec<String>)> {
    let data = state.get(&key_of(image))?.field_value("data");
    let text = |key: &str| Some(data[key].as_str()?.to_owned());
    let loaded = LoadedImage {
        name: text("image").filter(|name| name == image)?,
        digest: text("digest")?,
        manifest: text("manifest")?,
    };
    Some((loaded, text("nodes")?.split(',').map(str::to_owned).collect()))
}

/// Returns the nodes that vouch for an image, those of servers first. All must agree, and one alone counts only if it runs
/// beside a server, which could write the record itself.
fn holders<'a>(
    image: &LoadedImage,
    answers: &'a [NodeImages],
    is_server: &dyn Fn(&str) -> bool,
) -> Option<Vec<&'a str>> {
    let vouching = answers
        .iter()
        .map(|(node, images)| images.contains(image).then_some(node.as_str()));
    let mut nodes: Vec<&str> = vouching.collect::<Option<_>>()?;
    nodes.sort_by_key(|node| !is_server(node));
    nodes.truncate(MAX_HOLDERS);
    are_trusted(&nodes, is_server).then_some(nodes)
}

/// Returns whether the word of these nodes may decide what a name means for others.
pub(super) fn are_trusted(nodes: &[&str], is_server: &dyn Fn(&str) -> bool) -> bool {
    nodes.len() > 1 || nodes.iter().any(|node| is_server(node))
}

/// Records the images of a load on all ready nodes, and removes the outdated records of those that cannot have one.
/// Returns the names of the latter.
pub async fn record(replica: &ReplicaHandle, answers: &[NodeImages]) -> Result<Vec<String>, ApiError> {
    let state = replica.snapshot();
    let mut unrecorded = Vec::new();
    let is_server = |node: &str| runs_agent(node, &state) == Some(true);
    let trusted = answers.iter().find(|(node, _)| is_server(node)).or(answers.first());
    for image in trusted.iter().flat_map(|(_, images)| images) {
        let Some(nodes) = holders(image, answers, &is_server) else {
            forget(replica, &image.name).await?;
            unrecorded.push(image.name.clone());
            continue;
        };
        let key = key_of(&image.name);
        let object = Object::from_value(&json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": &*key.name, "namespace": &*key.namespace, "labels": {LABEL: "true"}},
            "data": {"image": image.name, "digest": image.digest, "manifest": image.manifest, "nodes": nodes.join(",")},
        }))?;
        let write = |operation| replica.commit_one(Plan::from(Write::new(key.clone(), operation)));
        let patch = Operation::Merge(json!({"data": object.field_value("data")}));
        match write(Operation::Create(object)).await {
            Err(error) if error.reason == Reason::AlreadyExists => write(patch).await?,
            created => created?,
        };
    }
    Ok(unrecorded)
}

/// Removes the records that a load on a single node contradicts, which would make that node undo it. Returns their names.
pub async fn forget_others(replica: &ReplicaHandle, answers: &[NodeImages]) -> Result<Vec<String>, ApiError> {
    let state = replica.snapshot();
    let mut forgotten = Vec::new();
    for image in answers.iter().flat_map(|(_, images)| images) {
        if find(&image.name, &state).is_some_and(|(recorded, _)| recorded.digest != image.digest) {
            forget(replica, &image.name).await?;
            forgotten.push(image.name.clone());
        }
    }
    Ok(forgotten)
}

pub async fn forget(replica: &ReplicaHandle, image: &str) -> Result<(), ApiError> {
    let delete = Write::new(key_of(image), Operation::Delete(Default::default()));
    match replica.commit_one(Plan::from(delete)).await {
        Err(error) if error.reason != Reason::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_single_node_decides_what_a_name_means() {
        let image = |manifest: &str| LoadedImage {
            manifest: manifest.to_owned(),
            ..LoadedImage::default()
        };
        let vouching = |answers: &[(&str, &str)]| {
            let answers = Vec::from_iter(
                answers
                    .iter()
                    .map(|(node, manifest)| (node.to_string(), vec![image(manifest)])),
            );
            holders(&image("a"), &answers, &|node| node == "server").map(|nodes| nodes.join(","))
        };
        assert_eq!(vouching(&[("n1", "a")]), None);
        assert_eq!(vouching(&[("n1", "a"), ("n2", "b")]), None);
        assert_eq!(vouching(&[("server", "a")]).unwrap(), "server");
        assert_eq!(vouching(&[("n1", "a"), ("n2", "a")]).unwrap(), "n1,n2");
        assert_eq!(vouching(&[("n1", "a"), ("server", "a")]).unwrap(), "server,n1");
    }
}
