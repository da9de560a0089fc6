//! The summary of a snapshot file.
use sampan_api::{
    Object,
    framing::Batch,
    views::{AuthorityRotation, ClusterStatus, MemberSpec, MemberStatus},
};
use sampan_state::{CheckpointError, CheckpointItem, Header, features};
use serde_json::Value;
use std::{borrow::Cow, collections::BTreeMap};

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
    /// The feature level in force; 0 if the state names none.
    pub level: u64,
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
    /// The names of its flags that protect something.
    pub protections: Vec<String>,
}

impl Member {
    fn of(object: &Object) -> Option<Self> {
        let spec = object.field_value("spec");
        let protections = object.field_value("status")[MemberStatus::PROTECTIONS].take();
        Some(Member {
            id: spec[MemberSpec::ID].as_u64()?,
            name: object.metadata.name.clone(),
            address: spec[MemberSpec::ADDRESS].as_str()?.to_owned(),
            protections: serde_json::from_value(protections).unwrap_or_default(),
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

/// The sort of consecutive records.
#[derive(PartialEq)]
pub(crate) enum Section {
    /// The objects of a resource.
    Objects(Cow<'static, str>),
    Blobs,
    Responses,
}

/// The facts about consecutive records of a checkpoint.
#[derive(Default)]
pub(crate) struct Summary {
    header: Option<Header>,
    /// The records after the header, in their order, with the number in each section.
    pub sections: Vec<(Section, usize)>,
    blob_bytes: u64,
    members: Vec<Member>,
    /// The status of the Cluster object.
    status: Option<Value>,
}

impl Summary {
    /// Decodes each record as a server does, so that a file with a summary can be loaded.
    pub fn of(batch: Batch) -> Result<Self, CheckpointError> {
        let mut summary = Summary::default();
        let cluster = features::key();
        for item in CheckpointItem::decode_all(batch) {
            match item? {
                CheckpointItem::Header(header) => summary.header = Some(*header),
                CheckpointItem::Object(key, object) => {
                    if key.resource == MEMBERS {
                        summary.members.extend(Member::of(&object));
                    } else if key == cluster {
                        summary.status = Some(object.field_value("status"));
                    }
                    summary.count(Section::Objects(key.resource), 1);
                }
                CheckpointItem::Blob(blob) => {
                    summary.blob_bytes += blob.len() as u64;
                    summary.count(Section::Blobs, 1);
                }
                CheckpointItem::Response(_) => summary.count(Section::Responses, 1),
            }
        }
        Ok(summary)
    }

    pub fn append(&mut self, next: Summary) {
        self.header = self.header.take().or(next.header);
        self.status = next.status.or(self.status.take());
        self.blob_bytes += next.blob_bytes;
        self.members.extend(next.members);
        for (section, records) in next.sections {
            self.count(section, records);
        }
    }

    fn count(&mut self, section: Section, records: usize) {
        match self.sections.last_mut() {
            Some((last, count)) if *last == section => *count += records,
            _ => self.sections.push((section, records)),
        }
    }

    /// Returns the contents of a whole file of this size.
    pub fn contents(&self, bytes: u64) -> Contents {
        let mut objects = BTreeMap::<String, u64>::new();
        let mut blobs = 0;
        for (section, count) in &self.sections {
            match section {
                Section::Objects(resource) => *objects.entry(resource.to_string()).or_default() += *count as u64,
                Section::Blobs => blobs += *count as u64,
                Section::Responses => {}
            }
        }
        let header = self.header.clone().unwrap_or_default();
        let status = self.status.clone().unwrap_or_default();
        let status = ClusterStatus::new(&status);
        let rotation = status.authority();

        Contents {
            cluster_name: name_in(&header.cluster).to_owned(),
            cluster: header.cluster,
            revision: header.revision,
            index: header.index,
            term: header.term,
            voters: header.members.map(|members| members.voters).unwrap_or_default(),
            members: self.members.clone(),
            level: status
                .level()
                .and_then(|level| level.try_into().ok())
                .unwrap_or_default(),
            is_rotating: rotation.has(AuthorityRotation::STEP) && rotation.step() != "Done",
            objects,
            blobs,
            blob_bytes: self.blob_bytes,
            bytes,
        }
    }
}
