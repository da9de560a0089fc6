//! The fields of pods and nodes that the state machine uses. Only these are parsed, and only here.
mod amounts;

use crate::{
    levels::{OVERDUE_LEVEL, POD_RESOURCES_LEVEL, SIDECARS_LEVEL},
    resource_list::ResourceList,
};
use amounts::{Amounts, Text};
use sampan_api::{
    Object,
    pod_model::{
        self, conditions,
        containers::{Role, with_roles},
        resources::Peak,
        tolerations,
    },
    quantity::{ParseQuantityError, Resources},
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The fields of a pod's spec that are used.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodView {
    /// The node it is bound to; empty if it is not bound.
    pub node: String,
    /// The sum of its requests, with 1 for `pods`.
    pub requests: ResourceList,
    /// The requests as builds below [`SIDECARS_LEVEL`] compute them.
    legacy_requests: ResourceList,
    /// The requests without `spec.resources`, if that has any.
    container_requests: Option<ResourceList>,
    /// An extended resource whose requested amount is not a quantity; it counts as 0.
    pub unreadable: Option<String>,
    /// Whether it has scheduling gates.
    pub gated: bool,
    pub tolerations: Vec<Toleration>,
    /// Its termination grace period in seconds.
    pub grace: Option<u32>,
}

/// The fields of a node that are used.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeView {
    pub cordoned: bool,
    pub taints: Vec<Taint>,
    /// Its allocatable resources.
    pub has: ResourceList,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Taint {
    pub key: String,
    pub value: Option<String>,
    pub effect: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Toleration {
    key: Option<String>,
    operator: Option<String>,
    value: Option<String>,
    effect: Option<String>,
}

impl Toleration {
    pub fn tolerates(&self, taint: &Taint) -> bool {
        let fields = [&self.key, &self.operator, &self.value, &self.effect].map(Option::as_deref);
        let value = taint.value.as_deref().unwrap_or_default();
        tolerations::Toleration::parse(fields).is_some_and(|own| own.tolerates(&taint.key, value, &taint.effect))
    }
}

/// The reason why a pod's spec cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SpecError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Quantity(#[from] ParseQuantityError),
}

impl PodView {
    /// Reads a pod's spec.
    pub fn of(pod: &Object) -> Result<Self, SpecError> {
        let Some(spec) = pod.fields.get("spec") else {
            return Ok(PodView {
                requests: one_pod(),
                legacy_requests: one_pod(),
                ..PodView::default()
            });
        };
        let spec: Option<PodSpec<'_>> = serde_json::from_str(spec.get())?;
        let spec = spec.unwrap_or_default();
        let mut unreadable = None;
        let (mut requests, legacy_requests) = spec.requests(&mut unreadable)?;
        let own = spec.with_own_requests(&requests);
        Ok(PodView {
            container_requests: own.map(|own| std::mem::replace(&mut requests, own)),
            gated: spec.scheduling_gates.is_some_and(|gates| !gates.is_empty()),
            unreadable,
            node: spec.node_name.map(|name| name.0.into_owned()).unwrap_or_default(),
            requests,
            legacy_requests,
            tolerations: spec.tolerations.unwrap_or_default(),
            grace: spec.termination_grace_period_seconds,
        })
    }

    /// Returns the view with the requests as all servers have them at this feature level.
    #[must_use]
    pub fn at_level(mut self, level: u64) -> Self {
        if level < u64::from(SIDECARS_LEVEL) {
            self.requests = std::mem::take(&mut self.legacy_requests);
        } else if !has_pod_resources(level) {
            self.requests = self.container_requests.take().unwrap_or(self.requests);
        }
        self
    }
}

impl NodeView {
    /// Reads a node. Fields that cannot be parsed count as absent, and absent resources as 0.
    pub fn of(node: &Object) -> Self {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Spec {
            unschedulable: Option<bool>,
            taints: Option<Vec<Taint>>,
        }
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Status<'a> {
            #[serde(borrow)]
            allocatable: Option<Amounts<'a>>,
            #[serde(borrow)]
            capacity: Option<Amounts<'a>>,
        }
        let spec = field::<Spec>(node, "spec");
        let status = field::<Status<'_>>(node, "status");
        let amounts = status.allocatable.or(status.capacity).unwrap_or_default();
        NodeView {
            cordoned: spec.unschedulable == Some(true),
            taints: spec.taints.unwrap_or_default(),
            has: amounts.resources(&mut None).unwrap_or_default(),
        }
    }
}

pub fn has_pod_resources(level: u64) -> bool {
    level >= u64::from(POD_RESOURCES_LEVEL)
}

/// Returns the node that a pod is bound to.
pub fn node_of(pod: &Object) -> Option<String> {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Bound {
        node_name: String,
    }
    let spec = pod
        .may_mention("spec", "nodeName")
        .then(|| field::<Bound>(pod, "spec"))?;
    Some(spec.node_name).filter(|node| !node.is_empty())
}

/// Returns whether a pod has succeeded or failed.
pub fn is_finished(pod: &Object) -> bool {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Status {
        phase: Option<String>,
    }
    field::<Status>(pod, "status")
        .phase
        .is_some_and(|phase| pod_model::is_finished(&phase))
}

/// Returns whether a pod counts towards quotas at a feature level. One on a lost node never ends, and would keep its
/// replacement out.
pub fn holds_quota(pod: &Object, level: u64) -> bool {
    let is_overdue = || conditions::find(&pod.field_value("status"), conditions::OVERDUE).is_some();
    !is_finished(pod)
        && (pod.metadata.deletion_timestamp.is_none() || level < u64::from(OVERDUE_LEVEL) || !is_overdue())
}

fn field<'a, T: Deserialize<'a> + Default>(object: &'a Object, name: &str) -> T {
    let raw = object.fields.get(name);
    raw.and_then(|raw| serde_json::from_str::<Option<T>>(raw.get()).ok().flatten())
        .unwrap_or_default()
}

fn one_pod() -> ResourceList {
    ResourceList::from(Resources {
        pods: 1,
        ..Resources::default()
    })
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PodSpec<'a> {
    #[serde(borrow)]
    node_name: Option<Text<'a>>,
    tolerations: Option<Vec<Toleration>>,
    termination_grace_period_seconds: Option<u32>,
    #[serde(borrow)]
    containers: Option<Vec<Container<'a>>>,
    #[serde(borrow)]
    init_containers: Option<Vec<Container<'a>>>,
    #[serde(borrow)]
    overhead: Option<Amounts<'a>>,
    /// Unparsed, since older builds read a spec whatever this field holds.
    #[serde(borrow)]
    resources: Option<&'a RawValue>,
    scheduling_gates: Option<Vec<IgnoredAny>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Container<'a> {
    #[serde(borrow)]
    restart_policy: Option<Text<'a>>,
    #[serde(borrow)]
    resources: Option<Demands<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Demands<'a> {
    #[serde(borrow)]
    limits: Option<Amounts<'a>>,
    #[serde(borrow)]
    requests: Option<Amounts<'a>>,
}

impl PodSpec<'_> {
    /// Returns `sum` with the requests of `spec.resources`, if there are any. Validation keeps them at or above the containers'.
    fn with_own_requests(&self, sum: &ResourceList) -> Option<ResourceList> {
        let own = serde_json::from_str::<Demands<'_>>(self.resources?.get())
            .ok()?
            .requests?;
        let overhead = self
            .overhead
            .as_ref()
            .and_then(|overhead| overhead.resources(&mut None).ok());
        Some(
            own.resources(&mut None)
                .ok()?
                .plus(&overhead.unwrap_or_default())
                .max(sum),
        )
    }

    /// Returns the requests, and those that builds below [`SIDECARS_LEVEL`] compute: these count no sidecar beside an init
    /// container, and add each sidecar to the highest amount before it.
    fn requests(&self, unreadable: &mut Option<String>) -> Result<(ResourceList, ResourceList), ParseQuantityError> {
        let main = self.containers.iter().flatten();
        let init = self.init_containers.iter().flatten();
        let mut peak = Peak::default();
        let mut before = ResourceList::default();
        for (role, container) in with_roles(main, init, |init| init.restart_policy.as_ref().map(|text| &*text.0)) {
            let requests = container.requests(unreadable)?;
            peak.add(role, &requests);
            before = match role {
                Role::Main | Role::Sidecar => before.plus(&requests),
                Role::Init => before.max(&requests),
            };
        }
        let mut sum = peak.total();
        if let Some(overhead) = &self.overhead {
            let overhead = overhead.resources(unreadable)?;
            sum = sum.plus(&overhead);
            before = before.plus(&overhead);
        }
        sum.usual.pods = 1;
        before.usual.pods = 1;
        Ok((sum, before))
    }
}

impl Container<'_> {
    fn requests(&self, unreadable: &mut Option<String>) -> Result<ResourceList, ParseQuantityError> {
        let Some(demands) = &self.resources else {
            return Ok(ResourceList::default());
        };
        let none = Amounts::default();
        let limits = demands.limits.as_ref().unwrap_or(&none);
        let requests = demands.requests.as_ref().unwrap_or(&none);
        // A limit without a request counts as the request.
        fn or<'b>(request: &'b Option<Text<'b>>, limit: &'b Option<Text<'b>>) -> Option<Text<'b>> {
            request
                .as_ref()
                .or(limit.as_ref())
                .map(|text| Text(Cow::Borrowed(&text.0)))
        }
        let others = limits.others.iter().chain(&requests.others);
        let both = Amounts {
            cpu: or(&requests.cpu, &limits.cpu),
            memory: or(&requests.memory, &limits.memory),
            ephemeral_storage: or(&requests.ephemeral_storage, &limits.ephemeral_storage),
            pods: None,
            others: others.map(|(name, amount)| (Cow::Borrowed(&**name), *amount)).collect(),
        };
        both.resources(unreadable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use test_support::manifests::PodManifest;

    fn pod_object(spec: serde_json::Value) -> Object {
        Object::from_value(&PodManifest::named("p").spec(spec).json()).unwrap()
    }

    #[test]
    fn asks_for_what_the_full_types_say() {
        let container =
            |kind: &str, cpu: &str| json!({"name": "c", "resources": {kind: {"cpu": cpu, "memory": "1Mi"}}});
        let mut sidecar = container("requests", "10m");
        sidecar["restartPolicy"] = "Always".into();
        for spec in [
            json!({"containers": []}),
            json!({"containers": [container("requests", "100m"), container("limits", "2")]}),
            json!({"containers": [container("requests", "1")], "initContainers": [container("limits", "3"), sidecar]}),
            json!({"containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}, "limits": {"memory": "1Gi", "cpu": "9"}}}]}),
            json!({"containers": [{"name": "c"}], "resources": {"requests": {"cpu": "2"}}, "overhead": {"cpu": "5m"}}),
            json!({"containers": [{"name": "c", "resources": null}], "overhead": {"cpu": "5m", "ephemeral-storage": "1Gi"}}),
        ] {
            let typed = pod_object(spec.clone()).field("spec").unwrap();
            let expected = sampan_api::quantity::pod_requests(&typed).unwrap();
            assert_eq!(
                PodView::of(&pod_object(spec.clone())).unwrap().requests.usual,
                expected,
                "{spec}"
            );
        }
    }

    #[test]
    fn numbers_nulls_and_escapes_are_read() {
        let spec = json!({"nodeName": "a\"b", "containers": [{"resources": {"requests": {"cpu": 2, "memory": 1024}}}]});
        let view = PodView::of(&pod_object(spec)).unwrap();
        assert_eq!(
            (
                view.node.as_str(),
                view.requests.usual.milli_cpu,
                view.requests.usual.memory
            ),
            ("a\"b", 2000, 1024)
        );
        let spec = json!({"nodeName": null, "containers": null, "tolerations": null});
        assert_eq!(PodView::of(&pod_object(spec)).unwrap().node, "");
        assert!(PodView::of(&pod_object(json!("text"))).is_err());
        assert!(
            PodView::of(&pod_object(json!({"schedulingGates": [{"name": "a"}]})))
                .unwrap()
                .gated
        );
        assert!(!PodView::of(&pod_object(json!({"schedulingGates": []}))).unwrap().gated);
        assert!(
            PodView::of(&pod_object(
                json!({"containers": [{"resources": {"requests": {"cpu": "x"}}}]})
            ))
            .is_err()
        );
    }
    #[test]
    fn extended_resources_are_summed_by_name() {
        let container = |demands: serde_json::Value| json!({"name": "c", "resources": demands});
        let view = PodView::of(&pod_object(json!({
            "containers": [
                container(json!({"limits": {"example.com/gpu": 2}})),
                container(json!({"requests": {"example.com/gpu": "1", "hugepages-2Mi": "4Mi"}, "limits": {"example.com/gpu": "9"}})),
            ],
            "initContainers": [container(json!({"requests": {"example.com/gpu": "1", "example.com/nic": "1"}}))],
        })))
        .unwrap();
        let expected = [
            ("example.com/gpu", 3),
            ("example.com/nic", 1),
            ("hugepages-2Mi", 4 << 20),
        ];
        assert_eq!(
            view.requests.others,
            expected.map(|(name, amount)| (name.to_owned(), amount)).into()
        );
        assert_eq!(view.unreadable, None);
        // An invalid quantity is reported, and does not affect other resources.
        for amount in [json!("x"), json!([]), json!("-1"), json!(null)] {
            let demands = json!({"requests": {"example.com/gpu": amount, "example.com/nic": "1", "cpu": "1"}});
            let view = PodView::of(&pod_object(json!({"containers": [container(demands)]}))).unwrap();
            assert_eq!(view.unreadable.as_deref(), Some("example.com/gpu"), "{amount}");
            assert_eq!((view.requests.usual.milli_cpu, view.requests.others.len()), (1000, 1));
        }
    }
}
