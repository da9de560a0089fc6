//! The summary of a snapshot file.
use crate::SnapshotFile;
use sampan_api::{Object, Selection};
use sampan_state::features;
use std::collections::BTreeMap;

const MEMBERS: &str = "members.sampan.dev";

/// Summary of a snapshot file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Contents {
    /// Id of the cluster, and the name that the id contains.
    pub cluster: String,
    pub cluster_name: String,
    pub revision: u64,
    /// Index of the last log entry included.
    pub index: u64,
    pub term: u64,
    pub voters: Vec<u64>,
    pub members: Vec<Member>,
    /// A rotation of the authority was under way.
    pub is_rotating: bool,
    /// Number of objects by resource.
    pub objects: BTreeMap<String, u64>,
    pub blobs: u64,
    pub blob_bytes: u64,
    /// Size of the file.
    pub bytes: u64,
}

/// A server of the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub id: u64,
    pub name: String,
    /// `HOST:PORT`
    pub address: String,
}

impl Member {
    fn of(object: &Object) -> Option<Self> {
        let spec = object.field_value("spec");
        Some(Member {
            id: spec["id"].as_u64()?,
            name: object.metadata.name.clone(),
            address: spec["address"].as_str()?.to_owned(),
        })
    }
}

/// Returns the name that a cluster's id contains.
pub fn name_in(cluster: &str) -> &str {
    match cluster.rsplit_once('-') {
        Some((name, id)) if id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => name,
        _ => cluster,
    }
}

impl Contents {
    pub fn of(file: &SnapshotFile) -> Self {
        let (state, header) = (file.store.snapshot(), file.header.clone());
        let mut objects = BTreeMap::new();
        for (key, _) in state.list(&Selection::of("*")) {
            *objects.entry(key.resource.to_string()).or_default() += 1;
        }
        let blobs = state.blobs().filter_map(|digest| state.blob(digest));
        let status = state.get(&features::key()).unwrap_or_default().field_value("status");
        Contents {
            cluster_name: name_in(&header.cluster).to_owned(),
            cluster: header.cluster,
            revision: header.revision,
            index: header.index,
            term: header.term,
            voters: header.members.map(|members| members.voters).unwrap_or_default(),
            members: state
                .list(&Selection::of(MEMBERS))
                .filter_map(|(_, object)| Member::of(&object))
                .collect(),
            is_rotating: status["authority"]["step"].as_str().is_some_and(|step| step != "Done"),
            objects,
            blobs: state.blobs().count() as u64,
            blob_bytes: blobs.map(|blob| blob.len() as u64).sum(),
            bytes: file.bytes,
        }
    }
}
