//! Carries over the labels and taints that users have given to nodes, and finds volumes whose node the new cluster lacks.
use crate::{
    any_object::SPEC,
    import::{
        item::{Fate, Mode},
        plan::{ImportPlan, Section},
    },
};
use sampan_api::{
    node_selector,
    views::{Node, NodeSpec, PersistentVolumeSpec, Taint},
};
use serde_json::{Map, json};

/// Returns whether a node or its programs set a label or a taint by themselves.
fn is_automatic(key: &str) -> bool {
    const DOMAINS: [&str; 10] = [
        "kubernetes.io",
        "beta.kubernetes.io",
        "node.kubernetes.io",
        "node.cloudprovider.kubernetes.io",
        "node.cilium.io",
        "k3s.io",
        "egress.k3s.io",
        "svccontroller.k3s.cattle.io",
        "plan.upgrade.cattle.io",
        "feature.node.kubernetes.io",
    ];
    let is_chosen = key == "node.kubernetes.io/exclude-from-external-load-balancers";
    !is_chosen
        && key
            .split_once('/')
            .is_some_and(|(domain, _)| DOMAINS.contains(&domain) || domain.ends_with("sampan.dev"))
}

pub fn apply(plan: &mut ImportPlan) {
    for at in plan.moving("Node") {
        // Taints of the wrong type would be missing from the patch.
        if let Err(wrong) = NodeSpec::checked(plan.items[at].spec()) {
            plan.hold_unreadable(at, &wrong.within(SPEC));
        }

        let node = Node::new(&plan.items[at].object);
        let labels = node.metadata().labels().json().as_object().into_iter().flatten();
        let labels = labels.filter(|(key, _)| !is_automatic(key));
        let labels = Map::from_iter(labels.map(|(key, value)| (key.clone(), value.clone())));
        let taints = node.spec().taints().iter().filter(|taint| !is_automatic(taint.key()));
        let taints = Vec::from_iter(taints.map(|taint| taint.json().clone()));

        if node.spec().unschedulable() {
            plan.note(
                Section::Attention,
                at,
                "The node is cordoned, and the new one is not.",
                "If it is to stay so, run `sampan cordon` before the workloads start.",
            );
        }

        plan.items[at].fate = Fate::Derived;
        if labels.is_empty() && taints.is_empty() {
            continue;
        }

        let mut patch =
            json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": plan.items[at].name(), "labels": labels}});
        if !taints.is_empty() {
            patch[Node::SPEC][NodeSpec::TAINTS] = taints.into();
        }
        let at = plan.add(patch, Mode::Patch);
        plan.translated(
            at,
            "The new node of the same name gets the labels and taints.",
            "Give each node its old name, with --name.",
        );
    }
}

/// Compares the plan with the nodes that have joined the new cluster.
pub fn check_nodes(plan: &mut ImportPlan) {
    let nodes = std::mem::take(&mut plan.options.new_nodes);
    let nodes = Vec::from_iter(nodes.iter().map(Node::new));

    for at in plan.moving("Node") {
        let Some(node) = nodes
            .iter()
            .find(|node| node.metadata().name() == plan.items[at].name())
        else {
            plan.fails(
                at,
                "The cluster has no node of this name, so its labels and taints are not set.",
                "Join the node under this name, and repeat the command.",
            );
            continue;
        };

        // A merge patch replaces the whole list.
        let wanted = NodeSpec::new(plan.items[at].spec()).taints();
        let is_wanted = |own: &Taint<'_>| {
            wanted
                .iter()
                .any(|taint| taint.key() == own.key() && taint.effect() == own.effect())
        };
        let others = node.spec().taints().iter().filter(|own| !is_wanted(own));
        let all = Vec::from_iter(others.chain(wanted).map(|taint| taint.json().clone()));
        if !wanted.is_empty() {
            plan.items[at].set(&[SPEC, NodeSpec::TAINTS.name], all);
        }
    }

    for at in plan.moving("PersistentVolume") {
        let affinity = PersistentVolumeSpec::new(plan.items[at].spec()).node_affinity();
        let terms = affinity.required().node_selector_terms().as_slice();
        let fits = |node: &Node<'_>| {
            let metadata = node.metadata();
            node_selector::matches_any(terms, metadata.name(), |key| metadata.labels().get(key))
        };
        if !terms.is_empty() && !nodes.iter().any(fits) {
            plan.note(
                Section::Attention,
                at,
                "No node of the cluster fits the volume's node affinity yet, so its pods will wait.",
                "Join the machine that has the files, under its old name.",
            );
        }
    }
}
