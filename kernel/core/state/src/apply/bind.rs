//! Binding of pods to nodes. Every binding is checked here, whatever plugin decided it.
//!
//! Keeps the invariants P5 of `docs/internals/plugins.md`, and S6 of `docs/internals/state.md`.
use super::Draft;
use crate::{
    index::counts,
    levels::{CLEARED_NOMINATIONS_LEVEL, CORDON_LEVEL, POLICY_IN_STATUS_LEVEL, RESIZE_LEVEL},
    priority,
    resource_list::ResourceList,
    snapshot::Snapshot,
    view::{NodeView, PodView, Taint, has_pod_resources, is_finished},
};
use sampan_api::{
    ApiError, Key, Object, Reason,
    plan::{Binding, POLICY_ANNOTATION},
    pod_model::{conditions, well_known},
    views::{PodCondition, PodSpec, PodStatus},
};
use serde_json::{Value, json, value::RawValue};
use std::sync::Arc;

/// The feature level from which on a binding finds `nodeName` in any spelling, as older servers have stored it.
const SPELLING_LEVEL: u32 = 11;

impl Draft<'_> {
    pub(super) fn bind(&mut self, key: Key, mut pod: Object, binding: &Binding) -> Result<(), ApiError> {
        let refused = |why: String| {
            ApiError::new(
                Reason::Conflict,
                format!("cannot bind {key} to {}: {why}", binding.node),
            )
        };
        if &*key.resource != "pods" {
            return Err(refused("it is not a pod".to_owned()));
        }

        let view = PodView::of(&pod).map_err(|why| refused(format!("its spec cannot be read: {why}")))?;
        let view = view.at_level(self.level());
        if !view.node.is_empty() {
            return Err(refused(format!("it is already bound to {}", view.node)));
        }
        if pod.metadata.deletion_timestamp.is_some() || is_finished(&pod) {
            return Err(refused("it is terminating".to_owned()));
        }

        let node = self
            .node(&binding.node)
            .ok_or_else(|| refused("there is no such node".to_owned()))?;
        if node.cordoned && !(self.level() >= u64::from(CORDON_LEVEL) && tolerates_cordon(&view)) {
            return Err(refused("the node is cordoned".to_owned()));
        }

        let used = self.used(&binding.node);
        if let Some(why) = refusal_reason(&node, &view, &used) {
            return Err(refused(why));
        }
        if self.level() >= u64::from(priority::LEVEL)
            && let Some(why) = gate_or_extended_refusal(&node, &view, used)
        {
            return Err(refused(why));
        }

        let spec = with_node(&pod, &binding.node, self.level());
        let spec = spec.ok_or_else(|| refused("its spec is not an object".to_owned()))?;
        pod.fields.set("spec", spec);
        self.copy_topology(&binding.node, &mut pod);

        self.record_binding(&key, &mut pod, &binding.policy)?;
        self.put(key, pod)
    }

    /// Gives a pod that was just bound its condition `PodScheduled`, and the digest of the plugin that decided.
    fn record_binding(&self, key: &Key, pod: &mut Object, policy: &str) -> Result<(), ApiError> {
        let mut condition =
            json!({"type": "PodScheduled", "status": "True", "lastTransitionTime": self.now.to_string()});
        if self.level() < u64::from(POLICY_IN_STATUS_LEVEL) {
            pod.metadata
                .annotations
                .insert(POLICY_ANNOTATION.to_owned(), policy.to_owned());
        } else if !policy.is_empty() {
            condition[PodCondition::MESSAGE] = format!("{}{policy}", conditions::SCHEDULED_BY).into();
        }

        let mut status = scheduled(super::field(key, pod, "status")?, condition);
        if self.level() >= u64::from(CLEARED_NOMINATIONS_LEVEL) {
            status
                .as_object_mut()
                .map(|status| status.remove(PodStatus::NOMINATED_NODE_NAME.name));
        }
        pod.set_field("status", &status);
        Ok(())
    }

    /// Refuses a change of a bound pod that adds more to its requests than its node has free, at the levels at which
    /// no node defers a resize.
    pub(super) fn check_growth(&self, key: &Key, stored: &Object, next: &Object) -> Result<(), ApiError> {
        if self.level() < u64::from(RESIZE_LEVEL) || has_pod_resources(self.level()) {
            return Ok(());
        }
        let (Some((name, before)), Some((_, after))) = (counts(stored, self.level()), counts(next, self.level()))
        else {
            return Ok(());
        };
        let Some(node) = self.node(&name).filter(|_| before != after) else {
            return Ok(());
        };

        let more = after.usual.minus(before.usual);
        let free = node.has.usual.minus(self.used(&name).usual);
        if more.fits(free) {
            return Ok(());
        }

        let message = format!(
            "{key} is forbidden: node {name} is full: the pod requests {} mCPU and {} bytes of memory more; free are {} mCPU \
             and {} bytes of memory",
            more.milli_cpu, more.memory, free.milli_cpu, free.memory
        );
        Err(ApiError::new(Reason::Forbidden, message))
    }

    /// Returns a node, including this plan's earlier writes.
    fn node(&self, name: &str) -> Option<Arc<NodeView>> {
        let changed = match self.changes.len() {
            // Only the pod itself was written.
            0 | 1 => None,
            _ => self.changes.get(&Key::new("nodes", "", name)),
        };
        match changed {
            Some(change) => change.now().map(|node| Arc::new(NodeView::of(node))),
            None => self.state.index.node(name),
        }
    }

    /// Returns the requests of the pods on a node, including this plan's earlier writes.
    fn used(&self, node: &str) -> ResourceList {
        let mut more = ResourceList::default();
        let mut less = ResourceList::default();
        let requests = |pod: Option<&Object>| {
            let counts = pod.and_then(|pod| counts(pod, self.level()));
            let counts = counts.filter(|(on, _)| on == node);
            counts.map(|(_, amount)| amount).unwrap_or_default()
        };
        for (_, pod) in self.changes.iter().filter(|(key, _)| &*key.resource == "pods") {
            less = less.plus(&requests(pod.before.as_deref()));
            more = more.plus(&requests(pod.now()));
        }
        self.state.index.usage(node).plus(&more).minus(&less)
    }
}

/// Returns a resource of which a node has less free than a pod requests, if the pod waits for a binding.
pub fn lacking_resource(state: &Snapshot, pod: &Object, node: &str) -> Option<String> {
    let view = PodView::of(pod).ok()?.at_level(state.index.level);
    if !view.node.is_empty() || view.gated || pod.metadata.deletion_timestamp.is_some() || is_finished(pod) {
        return None;
    }
    let free = state.index.node(node)?.has.clone().minus(&state.index.usage(node));
    let short = view.requests.usual.minus(free.usual);
    let usual = [
        ("pods", u64::from(short.pods)),
        ("cpu", short.milli_cpu),
        ("memory", short.memory),
        ("ephemeral-storage", short.ephemeral_storage),
    ];
    let usual = usual.into_iter().find_map(|(name, short)| (short > 0).then_some(name));
    let name = usual.or(view.requests.short_of(&free).map(|(name, ..)| name));
    name.map(str::to_owned)
}

fn tolerates_cordon(pod: &PodView) -> bool {
    let cordon = Taint {
        key: well_known::UNSCHEDULABLE.to_owned(),
        value: None,
        effect: "NoSchedule".to_owned(),
    };
    pod.tolerations.iter().any(|toleration| toleration.tolerates(&cordon))
}

/// Returns why a node cannot take a pod.
fn refusal_reason(node: &NodeView, pod: &PodView, used: &ResourceList) -> Option<String> {
    for taint in node.taints.iter().filter(|taint| taint.effect != "PreferNoSchedule") {
        if !pod.tolerations.iter().any(|toleration| toleration.tolerates(taint)) {
            return Some(format!(
                "the node has the taint {}:{}, which the pod does not tolerate",
                taint.key, taint.effect
            ));
        }
    }

    let requests = pod.requests.usual;
    let free = node.has.usual.minus(used.usual);
    (!requests.fits(free)).then(|| {
        format!(
            "the node is full: the pod requests {} mCPU, {} bytes of memory and {} bytes of ephemeral storage; free are {} \
             mCPU, {} bytes of memory, {} bytes of ephemeral storage, and {} pods",
            requests.milli_cpu,
            requests.memory,
            requests.ephemeral_storage,
            free.milli_cpu,
            free.memory,
            free.ephemeral_storage,
            free.pods
        )
    })
}

/// Like [`refusal_reason`], for what builds below the feature level do not check: gates, and extended resources.
fn gate_or_extended_refusal(node: &NodeView, pod: &PodView, used: ResourceList) -> Option<String> {
    if pod.gated {
        return Some("the pod has scheduling gates".to_owned());
    }
    if let Some(name) = &pod.unreadable {
        return Some(format!("its request for {name} is not a quantity"));
    }
    let free = node.has.clone().minus(&used);
    let (name, asked, free) = pod.requests.short_of(&free)?;
    Some(format!(
        "the node is full: the pod requests {asked} of {name}, and {free} are free"
    ))
}

/// Returns the pod's spec with `nodeName` set. If it has no such field yet, which is the rule, its text is kept as it
/// is.
fn with_node(pod: &Object, node: &str, level: u64) -> Option<Box<RawValue>> {
    let text = pod.fields.get("spec").map_or("{}", |raw| raw.get());
    let may_have_field = if level >= u64::from(SPELLING_LEVEL) {
        pod.may_mention("spec", PodSpec::NODE_NAME.name)
    } else {
        text.contains("\"nodeName\"")
    };

    let rest = text.strip_prefix('{').filter(|_| !may_have_field);
    let text = match rest {
        Some(rest) => {
            let comma = if rest.trim_start().starts_with('}') { "" } else { "," };
            let node = Value::from(node).to_string();
            ["{\"nodeName\":", node.as_str(), comma, rest].concat()
        }
        None => {
            let mut spec: Value = serde_json::from_str(text).ok()?;
            match &mut spec {
                Value::Null => spec = json!({ "nodeName": node }),
                Value::Object(fields) => drop(fields.insert(PodSpec::NODE_NAME.into(), node.into())),
                _ => return None,
            }
            spec.to_string()
        }
    };
    RawValue::from_string(text).ok()
}

/// Returns the status of a pod that was just bound.
fn scheduled(status: Value, condition: Value) -> Value {
    let mut status = if status.is_object() { status } else { json!({}) };
    status[PodStatus::CONDITIONS] = conditions::with_last(&status, condition).into();
    if status[PodStatus::PHASE].is_null() {
        status[PodStatus::PHASE] = "Pending".into();
    }
    status
}
