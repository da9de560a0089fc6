//! The names and sums on which `sampan federation`, the controller `federation` and the worker agree.
//! `kernel/cli/commands/src/federation/definitions.yaml` has the schemas of the kinds.
pub mod views;

use object_views::{
    APIResource, APIResourceList, Container, CronJob, Deployment, DeploymentSpec, JobTemplateSpec, PodSpec,
    api_version_of, kind_of, metadata_of,
};
use pod_model::{
    containers, pod_level,
    resources::{Peak, Resources},
};
use serde_json::Value;

/// Servers accept no definitions below `sampan.dev`, which is for built-in kinds.
pub const API_VERSION: &str = "federation.sampan/v1";

/// The hub's namespace of Works, workers and the members' tokens.
pub const NAMESPACE: &str = "sampan-federation";

/// The label of a workload that the hub of a federation does not run itself.
pub const TEMPLATE: &str = "federation.sampan.dev/template";

/// The label with the member of a Work.
pub const CLUSTER: &str = "federation.sampan.dev/cluster";

/// The label with the id of the hub that has made an object in a member.
pub const HUB: &str = "federation.sampan.dev/hub";

/// Marks a Work with objects that its policy no longer gives to the member. The label has the policy's namespace, and the
/// annotation the reason.
pub const RETAINS: &str = "federation.sampan.dev/retains";

/// Keeps a Work until its objects are deleted, and a ManagedCluster until its Works are.
pub const FINALIZER: &str = "federation.sampan.dev/cleanup";

/// The resources that the controller watches, and that a hub may write in every member. The first three have counts of pods in
/// their status.
pub const RESOURCES: [&str; 9] = [
    "deployments.apps",
    "statefulsets.apps",
    "daemonsets.apps",
    "cronjobs.batch",
    "configmaps",
    "secrets",
    "services",
    "serviceaccounts",
    "ingresses.networking.k8s.io",
];

/// The lifetime that is asked for a member's token. The worker renews it after a third.
pub const TOKEN_SECONDS: u64 = 90 * 86_400;

/// Servers give an account in [`NAMESPACE`] whose name begins with this the Works of the member that the rest names.
pub const WORKER_PREFIX: &str = "worker-";

/// Returns the name of a member's worker, and of its account and its Secret, in the hub.
pub fn worker_name(cluster: &str) -> String {
    format!("{WORKER_PREFIX}{cluster}")
}

/// Returns the name of a hub's ServiceAccount, ClusterRole and binding in a member.
pub fn account_name(hub: &str) -> String {
    format!("sampan-federation-{hub}")
}

/// Returns the path at which a member issues a token for a hub.
pub fn token_path(hub: &str) -> String {
    let account = account_name(hub);
    format!("/api/v1/namespaces/kube-system/serviceaccounts/{account}/token")
}

/// Returns the path of a group's version in Kubernetes' API.
pub fn api_path(api_version: &str) -> String {
    let root = if api_version.contains('/') { "apis" } else { "api" };
    format!("/{root}/{api_version}")
}

/// Returns the entry of a kind in an APIResourceList.
pub fn resource_of<'a>(list: &'a Value, kind: &str) -> Option<APIResource<'a>> {
    let mut resources = APIResourceList::new(list).resources().iter();
    resources.find(|resource| resource.kind() == kind && !resource.name().contains('/'))
}

/// Returns the name of an object in the lists of a Work's `spec.objects`, as in `Deployment.apps/web`.
pub fn object_id(manifest: &Value) -> String {
    let kind = kind_of(manifest);
    let name = metadata_of(manifest).name();
    match api_version_of(manifest).split_once('/') {
        Some((group, _)) => format!("{kind}.{group}/{name}"),
        None => format!("{kind}/{name}"),
    }
}

/// Returns the replicas in the spec of a workload; `None` if it has none.
pub fn replicas(manifest: &Value) -> Option<u64> {
    manifest[Deployment::SPEC][DeploymentSpec::REPLICAS].as_u64()
}

/// Returns the template of a workload's pods; null for other objects.
pub fn pod_template(manifest: &Value) -> &Value {
    let job = CronJob::new(manifest).spec().job_template();
    let has_job = job.json().get(JobTemplateSpec::SPEC.name).is_some();
    if has_job {
        job.spec().template().json()
    } else {
        Deployment::new(manifest).spec().template().json()
    }
}

pub fn is_workload(manifest: &Value) -> bool {
    !pod_template(manifest).is_null()
}

/// Returns whether an object has pods or data, so that its member leaves only once another member has it.
pub fn needs_replacement(manifest: &Value) -> bool {
    let has_data = matches!(kind_of(manifest), "StatefulSet" | "PersistentVolumeClaim");
    has_data || (is_workload(manifest) && replicas(manifest) != Some(0))
}

/// Returns a string; an empty one for other values.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Reads a map of quantities. One with an invalid quantity counts as empty.
pub fn quantities(map: &Value) -> Resources {
    let pairs = map.as_object().into_iter().flatten();
    Resources::from_quantities(pairs.map(|(name, amount)| (name.as_str(), text(amount)))).unwrap_or_default()
}

/// Returns what a pod's spec requests. A limit stands for a missing request, as in a pod made from a template.
pub fn requests(spec: &Value) -> Resources {
    let mut peak = Peak::<Resources>::default();
    for (role, container) in containers::of_json(spec) {
        let own = Container::new(container).resources();
        let requests = quantities(own.requests().json());
        let limits = quantities(own.limits().json());
        let either = |request, limit| if request == 0 { limit } else { request };
        let amount = Resources {
            milli_cpu: either(requests.milli_cpu, limits.milli_cpu),
            memory: either(requests.memory, limits.memory),
            ..Resources::default()
        };
        peak.add(role, &amount);
    }

    let mut completed = spec.clone();
    pod_level::complete(&mut completed);
    let of_pod = PodSpec::new(&completed).resources().requests();
    Resources {
        pods: 1,
        ..peak.total().max(quantities(of_pod.json()))
    }
}
