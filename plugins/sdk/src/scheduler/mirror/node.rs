//! A node in the mirror.
use super::NodeResources;
use crate::scheduler::types::{self as wire, Image, Label, Taint};

/// A node and its pods.
#[derive(Clone, Debug)]
pub struct Node {
    pub id: u32,
    pub name: u32,
    /// Sorted by key.
    pub labels: Vec<Label>,
    pub taints: Vec<Taint>,
    /// Sorted by name.
    pub images: Vec<Image>,
    pub unschedulable: bool,
    pub ready: bool,
    pub room: NodeResources,
    /// Pods that are bound to the node.
    pub pods: Vec<u32>,
    /// Pods that are nominated to the node.
    pub nominated: Vec<u32>,
}

impl Node {
    /// Creates a node without pods.
    pub fn new(node: wire::Node) -> Self {
        let mut labels = node.labels;
        let mut images = node.images;
        labels.sort_unstable();
        labels.dedup_by_key(|label| label.key);
        images.sort_unstable();
        images.dedup_by_key(|image| image.name);
        Node {
            id: node.id,
            name: node.name,
            labels,
            taints: node.taints,
            images,
            unschedulable: node.unschedulable,
            ready: node.ready,
            room: NodeResources::empty(node.allocatable, node.pods, &node.extended),
            pods: Vec::new(),
            nominated: Vec::new(),
        }
    }

    /// Returns the size of an image if the node has it.
    pub fn image(&self, name: u32) -> Option<u32> {
        let place = self.images.binary_search_by_key(&name, |image| image.name).ok()?;
        Some(self.images[place].kib)
    }
}
