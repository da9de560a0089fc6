//! Nodes. If the pod ranges of two overlap, a packet has two destinations.
use crate::{Causes, Document, FieldValue, Request, Strategy};
use sampan_api::{
    ApiError, dual_stack,
    time::Timestamp,
    views::{Node, NodeAddress, NodeCondition, NodeSpec, NodeStatus, NodeSystemInfo, Taint},
};
use sampan_printers::{
    columns::{AGE, NAME, or_else, or_none, standard, wide},
    json::condition,
};
use sampan_state::ranges;
use serde_json::Value;

pub(crate) const NODE: Strategy = Strategy {
    kinds: &["Node"],
    is_registered_by_agent: true,
    validate: |node, causes| validate_ranges(node.get(Node::SPEC), causes),
    validate_client: check_identity,
    admit,
    columns: &[
        NAME,
        standard("STATUS", |o, _| node_status(Node::new(o))),
        standard("ROLES", |o, _| roles(o)),
        AGE,
        standard("VERSION", |o, _| or_none(system(o).kubelet_version())),
        wide("INTERNAL-IP", |o, _| address(Node::new(o), "InternalIP")),
        wide("EXTERNAL-IP", |o, _| address(Node::new(o), "ExternalIP")),
        wide("OS-IMAGE", |o, _| or_unknown(system(o).os_image())),
        wide("KERNEL-VERSION", |o, _| or_unknown(system(o).kernel_version())),
        wide("CONTAINER-RUNTIME", |o, _| {
            or_unknown(system(o).container_runtime_version())
        }),
    ],
    ..Strategy::DEFAULT
};

/// Checks the ranges of a node's pods.
fn validate_ranges(spec: NodeSpec<'_>, causes: &mut Causes) {
    let range = spec.pod_cidr();
    let mut all: Vec<&str> = spec.pod_cidrs().json().strings().collect();
    match all.first() {
        Some(first) if *first != range => {
            return causes.add("spec.podCIDRs[0]", format!("must be podCIDR, which is \"{range}\""));
        }
        None if !range.is_empty() => all.push(range),
        _ => {}
    }

    if !all.is_empty()
        && let Err(error) = dual_stack::of_node(&all.join(","))
    {
        causes.add(if all.len() > 1 { "spec.podCIDRs" } else { "spec.podCIDR" }, error);
    }
}

/// Completes the taints and the extended resources of a node, and checks its pod ranges, if they have changed.
///
/// # Errors
/// `Invalid`, with the node whose range overlaps, or with the rule of the cluster that the range breaks.
fn admit(request: &Request<'_>, node: &mut Document) -> Result<(), ApiError> {
    let Request { stored, state, now, .. } = *request;
    date_taints(node, stored, now);
    if let Some(stored) = stored {
        offer_extended_resources(node, stored);
    }

    let ranges_of = |node: &Document| dual_stack::text_of_node(node.get(Node::SPEC).json());
    let text = ranges_of(node);
    if text.is_empty() || stored.is_some_and(|stored| ranges_of(stored) == text) {
        return Ok(());
    }

    let range = dual_stack::of_node(&text).map_err(|error| node.invalid("spec.podCIDR", error))?;
    ranges::of(state)
        .admits(range)
        .map_err(|error| node.invalid("spec.podCIDR", error))?;

    let mut others = state.pod_ranges().filter(|(name, _)| *name != node.metadata.name);
    match others.find_map(|(name, other)| Some((range.clash(other)?, name))) {
        None => Ok(()),
        Some(((own, its), name)) => {
            Err(node.invalid("spec.podCIDR", format!(
                "the pod CIDR \"{own}\" overlaps with {its}, which node \"{name}\" has: choose another --pod-cidr, or remove that \
                 node first (`sampan delete node {name}`)"
            )))
        }
    }
}

/// Copies changes of extended resources from `capacity`, where administrators advertise them, to `allocatable`, which the
/// scheduler reads. In Kubernetes the kubelet does this.
fn offer_extended_resources(node: &mut Document, stored: &Document) {
    let capacities = [stored, &*node].map(|node| node.get(Node::STATUS).capacity().json());
    let [was, is] = capacities.map(|capacity| capacity.as_object().cloned().unwrap_or_default());
    let names = was.keys().chain(is.keys());
    let mut changed = names
        .filter(|name| name.contains('/') && was.get(*name) != is.get(*name))
        .peekable();

    node.update("status", |status| {
        let allocatable = status
            .get_mut(NodeStatus::ALLOCATABLE.name)
            .and_then(Value::as_object_mut);
        let Some(allocatable) = allocatable.filter(|_| changed.peek().is_some()) else {
            return false;
        };
        for name in changed {
            match is.get(name) {
                Some(amount) => allocatable.insert(name.clone(), amount.clone()),
                None => allocatable.remove(name),
            };
        }
        true
    });
}

/// Sets `timeAdded` of taints with the effect `NoExecute`, from which the `tolerationSeconds` of pods count. A taint that the
/// node has already keeps its time.
fn date_taints(node: &mut Document, stored: Option<&Document>, now: Timestamp) {
    let taints = node.get(Node::SPEC).taints();
    if !taints.iter().any(lacks_time) {
        return;
    }

    let before = stored.map(|stored| stored.get(Node::SPEC).taints());
    let now = now.to_string();
    let mut taints = taints.as_slice().to_vec();
    for taint in taints.iter_mut().filter(|taint| lacks_time(Taint::new(taint))) {
        let fields = [Taint::KEY, Taint::VALUE, Taint::EFFECT];
        let is_same = |known: &Taint<'_>| fields.iter().all(|field| known.json()[*field] == taint[*field]);
        let known = before.into_iter().flatten().find(is_same);
        let since = known.and_then(Taint::time_added);
        taint[Taint::TIME_ADDED] = since.unwrap_or(&now).into();
    }

    node.set_in_spec(NodeSpec::TAINTS.name, taints.into());
}

fn lacks_time(taint: Taint<'_>) -> bool {
    taint.effect() == Taint::EFFECT_NO_EXECUTE && !taint.has(Taint::TIME_ADDED)
}

fn system(node: &Value) -> NodeSystemInfo<'_> {
    Node::new(node).status().node_info()
}

fn node_status(node: Node<'_>) -> String {
    let ready = match condition(node.json(), "Ready")[NodeCondition::STATUS].as_str() {
        Some("True") => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    };

    if node.spec().unschedulable() {
        format!("{ready},SchedulingDisabled")
    } else {
        ready.to_owned()
    }
}

/// Returns the roles from the node's labels: `control-plane,worker`.
pub fn roles(node: &Value) -> String {
    let labels = Node::new(node).metadata().labels().iter();
    let roles = labels.filter_map(|(key, value)| match key {
        "kubernetes.io/role" => Some(value),
        _ => key.strip_prefix("node-role.kubernetes.io/"),
    });
    or_none(&roles.filter(|role| !role.is_empty()).collect::<Vec<_>>().join(","))
}

fn address(node: Node<'_>, which: &str) -> String {
    let mut addresses = node.status().addresses().iter();
    let found = addresses.find(|address| address.type_() == which);
    or_none(found.map(NodeAddress::address).unwrap_or_default())
}

fn or_unknown(text: &str) -> String {
    or_else(text, "<unknown>")
}

fn check_identity(stored: Option<&Document>, next: &Document, causes: &mut Causes) {
    let Some(stored) = stored else { return };
    let [had, has] = [stored, next].map(|node| node.get(Node::SPEC));
    if had.external_id() != has.external_id() {
        causes.immutable("spec.externalID", "");
    }

    // These can be set once.
    for (field, old, new) in [
        ("spec.podCIDR", had.pod_cidr(), has.pod_cidr()),
        ("spec.providerID", had.provider_id(), has.provider_id()),
    ] {
        if !old.is_empty() && old != new {
            causes.immutable(field, "");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{testing, validate::manifest};
    use sampan_api::{Cause, Key};
    use sampan_state::Snapshot;
    use serde_json::json;

    fn causes(object: &Value) -> Vec<Cause> {
        manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new())
    }

    #[test]
    fn a_node_has_a_sound_range_of_pods() {
        let node =
            |spec: Value| causes(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "spec": spec}));
        assert!(node(json!({})).is_empty());
        assert!(node(json!({"podCIDR": "10.42.0.0/24", "podCIDRs": ["10.42.0.0/24"]})).is_empty());
        let first_cause = |spec: Value| node(spec).remove(0);
        assert!(node(json!({"podCIDR": "10.42.0.0/24", "podCIDRs": ["10.42.0.0/24", "fd42::/64"]})).is_empty());
        assert!(
            first_cause(json!({"podCIDR": "10.42.1.0/30"}))
                .message
                .contains("too small")
        );
        let two = first_cause(json!({"podCIDR": "10.42.0.0/24", "podCIDRs": ["10.42.0.0/24", "10.43.0.0/24"]}));
        assert!(
            two.field == "spec.podCIDRs" && two.message.contains("two ranges of IPv4"),
            "{two:?}"
        );
        assert_eq!(
            first_cause(json!({"podCIDR": "10.42.0.0/24", "podCIDRs": ["10.43.0.0/24"]})).field,
            "spec.podCIDRs[0]"
        );
    }

    fn node(taints: Value) -> Document {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "spec": {"taints": taints}});
        Document::from_value(node).unwrap()
    }

    #[test]
    fn a_taint_that_evicts_pods_has_the_time_when_it_was_added() {
        let then = "2026-03-01T12:00:00Z";
        let stored = node(json!([{"key": "a", "effect": "NoExecute", "timeAdded": then}]));
        let mut next = node(
            json!([{"key": "a", "effect": "NoExecute"}, {"key": "a", "value": "b", "effect": "NoExecute"},
            {"key": "a", "effect": "NoSchedule"}, {"key": "c", "effect": "NoExecute", "timeAdded": then}]),
        );
        let (key, state) = (Key::new("nodes", "", "n"), Snapshot::default());
        let request = testing::request(&key, Some(&stored), &state);
        let before = request.now.as_millis();
        admit(&request, &mut next).unwrap();
        let times: Vec<Value> = next["spec"]["taints"]
            .as_array()
            .unwrap()
            .iter()
            .map(|taint| taint["timeAdded"].clone())
            .collect();
        assert_eq!(
            (&times[0], &times[2], &times[3]),
            (&json!(then), &Value::Null, &json!(then))
        );
        let added: Timestamp = times[1].as_str().unwrap().parse().unwrap();
        assert!(before.abs_diff(added.as_millis()) < 60_000, "{added}");
    }
}
