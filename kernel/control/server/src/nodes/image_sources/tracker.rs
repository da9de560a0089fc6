//! Remembers which nodes have asked for an image, in their order. A node fetches from earlier ones, so only the first needs
//! the registry, and no two wait for each other. If a server forgets this, the registry sends one more copy.
use std::collections::VecDeque;

/// Limits of the images, and of the nodes of each. Later nodes fetch from these.
const MAX_IMAGES: usize = 512;
const MAX_NODES: usize = 512;

/// Nodes that one answer names, since some may no longer be ready.
const MAX_CANDIDATES: usize = 8;

struct Entry {
    /// The digest of the image's name and manifest, whose length is fixed.
    key: String,
    nodes: Vec<String>,
    /// The number of askers that `nodes` had no room for.
    further: usize,
}

/// The image that was asked for last comes first.
#[derive(Default)]
pub struct Tracker(VecDeque<Entry>);

impl Tracker {
    /// Adds a node, and returns those that it should ask, the best first. The first ones form a binary tree.
    pub fn add(&mut self, image: &str, manifest: &str, node: &str) -> Vec<String> {
        let key = sampan_state::digest_of(format!("{manifest} {image}").as_bytes());
        let known = self.0.iter().position(|entry| entry.key == key);
        let new = || Entry {
            key,
            nodes: Vec::new(),
            further: 0,
        };
        let mut entry = known.and_then(|at| self.0.remove(at)).unwrap_or_else(new);
        let known = entry.nodes.iter().position(|known| known == node);
        let place = known.unwrap_or(entry.nodes.len() + entry.further);
        match known {
            Some(_) => {}
            None if entry.nodes.len() < MAX_NODES => entry.nodes.push(node.to_owned()),
            None => entry.further += 1,
        }
        let parent = place.checked_sub(1).map(|before| before / 2 % MAX_NODES);
        // The latest nodes are the most likely to still have the image.
        let latest = (0..place.min(MAX_NODES)).rev().filter(|other| Some(*other) != parent);
        let chosen = parent.into_iter().chain(latest).take(MAX_CANDIDATES);
        let chosen = chosen.map(|at| entry.nodes[at].clone()).collect();
        self.0.truncate(MAX_IMAGES - 1);
        self.0.push_front(entry);
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gets_only_earlier_nodes_with_the_same_manifest() {
        let mut tracker = Tracker::default();
        let mut add = |manifest: &str, node: &str| tracker.add("web:1", manifest, node).join("");
        let answers = ["a", "b", "c", "d", "b", "a"].map(|node| add("old", node));
        assert_eq!(answers, ["", "a", "ab", "bca", "a", ""]);
        assert_eq!(add("new", "e"), "");
    }

    #[test]
    fn the_memory_is_bounded_and_the_load_stays_spread() {
        let mut tracker = Tracker::default();
        let parents = (0..4 * MAX_NODES).filter_map(|node| tracker.add("a", "m", &node.to_string()).into_iter().next());
        assert_eq!(parents.filter(|parent| parent == "7").count(), 4);
        assert_eq!(tracker.0[0].nodes.len(), MAX_NODES);
        (0..2 * MAX_IMAGES).for_each(|image| drop(tracker.add(&image.to_string(), "m", "a")));
        assert_eq!(tracker.0.len(), MAX_IMAGES);
    }
}
