//! An index of the claims and the VolumeAttachments of each node, so that a decision about one node reads only its own.
use crate::lookup::Lookup;
use imbl::OrdMap;
use sampan_api::{Key, Object, storage::PodClaim, views::VolumeAttachmentSpec};

/// The index; cloning it is cheap.
#[derive(Clone, Default)]
pub(crate) struct NodeVolumes {
    /// For a node and a claim, the number of pod volumes there that name the claim.
    pub claims: OrdMap<(String, Key), usize>,
    pub attachments: Lookup,
}

impl NodeVolumes {
    pub fn add_pod(&mut self, node: &str, pod: &Object) {
        for claim in PodClaim::of(pod) {
            *self.claims.entry((node.to_owned(), claim.key)).or_default() += 1;
        }
    }

    pub fn remove_pod(&mut self, node: &str, pod: &Object) {
        for claim in PodClaim::of(pod) {
            let entry = (node.to_owned(), claim.key);
            if let Some(uses @ 2..) = self.claims.remove(&entry) {
                self.claims.insert(entry, uses - 1);
            }
        }
    }

    pub fn remove_all_pods(&mut self) {
        self.claims.clear();
    }

    pub fn change_attachment(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        let node = |attachment: &Object| {
            let spec = attachment.field_value("spec");
            spec[VolumeAttachmentSpec::NODE_NAME].as_str().map(str::to_owned)
        };
        let [old, new] = [before, after].map(|attachment| Vec::from_iter(attachment.and_then(node)));
        self.attachments.change(key, old, new);
    }
}
