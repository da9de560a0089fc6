//! Desired state of a pod, read once from its object.
use super::{Millis, size::Size};
use crate::pod::{
    limits::pod_resources,
    storage::storage_limit,
    volumes::{is_from_api, is_on_disk},
};
use k8s_openapi::{
    api::core::v1::{self as core, Pod},
    apimachinery::pkg::util::intstr::IntOrString,
};
use sampan_api::pod_model::{containers::is_sidecar, is_finished};
use std::sync::Arc;

/// Desired state of a pod.
#[derive(Clone, Debug)]
pub struct Desired {
    pub pod: Arc<Pod>,
    pub uid: String,
    pub namespace: String,
    pub name: String,
    /// Grace period between the stop signal and the kill, in milliseconds.
    pub grace: Millis,
    pub deletion: Deletion,
    /// Longest time that it may be active after its start time, in milliseconds.
    pub active_deadline: Option<Millis>,
    /// Init containers and sidecars in their order, then the main containers, then the ephemeral ones.
    pub containers: Vec<ContainerSpec>,
    ephemeral: Vec<core::Container>,
    /// Empty unless the pod has resources of its own.
    pub size: Size,
    /// True if it has volumes with files of ConfigMaps, Secrets, tokens or the downward API.
    pub has_api_volumes: bool,
    /// True if it has limits of local storage that the kernel does not enforce.
    pub limits_storage: bool,
    /// True if its process ends while it is idle.
    pub is_dormant: bool,
}

/// Deletion of the pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    No,
    /// With this grace period in milliseconds, from when the deletion was first seen.
    Graceful(Millis),
    /// The object is already gone.
    Gone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    Always,
    OnFailure,
    Never,
}

impl Restart {
    fn named(policy: Option<&str>) -> Option<Self> {
        match policy? {
            "Always" => Some(Restart::Always),
            "OnFailure" => Some(Restart::OnFailure),
            "Never" => Some(Restart::Never),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Runs to its end before the next one starts.
    Init,
    /// An init container that always restarts: it is started in order, and then runs beside the others.
    Sidecar,
    Main,
    /// Added to a running pod. It runs once, and has no effect on the pod's phase and conditions.
    Ephemeral,
}

impl Role {
    /// Returns whether such a container is among the pod's `initContainers`.
    pub fn is_init(self) -> bool {
        matches!(self, Role::Init | Role::Sidecar)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ContainerSpec {
    pub name: String,
    pub role: Role,
    /// Its own policy, or the pod's.
    pub restart: Restart,
    pub restart_rules: Vec<core::ContainerRestartRule>,
    pub image: String,
    /// Whether each start contacts the registry.
    pub pull_always: bool,
    pub startup: Option<Probe>,
    pub liveness: Option<Probe>,
    pub readiness: Option<Probe>,
    /// True if it has a `postStart` hook.
    pub post_start: bool,
    /// True if it has a `preStop` hook.
    pub pre_stop: bool,
    pub size: Size,
    /// The resources whose change restarts it.
    pub restarts_for: Vec<String>,
}

/// A lifecycle hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    PostStart,
    PreStop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProbeKind {
    Startup,
    Liveness,
    Readiness,
}

impl ProbeKind {
    /// Returns the name that events use.
    pub fn title(self) -> &'static str {
        match self {
            ProbeKind::Startup => "Startup",
            ProbeKind::Liveness => "Liveness",
            ProbeKind::Readiness => "Readiness",
        }
    }
}

/// A probe with Kubernetes' defaults. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct Probe {
    pub initial_delay: Millis,
    pub period: Millis,
    pub timeout: Millis,
    pub successes: u32,
    pub failures: u32,
    /// Grace period of a container that this probe stops. None: the pod's.
    pub grace: Option<Millis>,
    pub spec: core::Probe,
}

impl Desired {
    /// Returns whether it uses the node's network.
    pub fn is_on_host(&self) -> bool {
        let spec = self.pod.spec.as_ref();
        spec.is_some_and(|spec| spec.host_network == Some(true))
    }

    /// Returns whether a node has ended this deleted pod before, and only finalizers keep its object. The control plane
    /// then shows no grace period.
    pub fn is_kept_by_finalizers(&self) -> bool {
        let status = self.pod.status.as_ref();
        let phase = status.and_then(|status| status.phase.as_deref());
        self.deletion == Deletion::Graceful(0) && phase.is_some_and(is_finished)
    }

    /// As [`Desired::new`], for a pod that is kept. Parsed lists have room for four items, of kilobytes each for containers
    /// and volumes; those of a clone have none to spare.
    pub fn compact(mut pod: Pod) -> Self {
        pod.metadata.managed_fields = None;
        let mut desired = Desired::new(Arc::new(pod.clone()));
        desired.containers.shrink_to_fit();
        desired
    }

    /// Reads the desired state from a pod.
    pub fn new(pod: Arc<Pod>) -> Self {
        let spec = pod.spec.clone().unwrap_or_default();
        let restart = Restart::named(spec.restart_policy.as_deref()).unwrap_or(Restart::Always);
        let size = Size::of(Some(&pod_resources(&spec)));

        let init = spec.init_containers.iter().flatten().map(|container| {
            let sidecar = is_sidecar(container.restart_policy.as_deref());
            ContainerSpec::new(
                container,
                if sidecar { Role::Sidecar } else { Role::Init },
                restart,
                &size,
            )
        });
        let ephemeral = crate::pod::ephemeral::containers(&spec);
        let containers = init
            .chain(
                spec.containers
                    .iter()
                    .map(|c| ContainerSpec::new(c, Role::Main, restart, &size)),
            )
            .chain(
                ephemeral
                    .iter()
                    .map(|c| ContainerSpec::new(c, Role::Ephemeral, restart, &size)),
            )
            .collect();

        let grace = seconds(spec.termination_grace_period_seconds.unwrap_or(30));
        let deletion = match (
            &pod.metadata.deletion_timestamp,
            pod.metadata.deletion_grace_period_seconds,
        ) {
            (None, _) => Deletion::No,
            (Some(_), asked) => Deletion::Graceful(asked.map_or(grace, seconds)),
        };

        Desired {
            uid: pod.metadata.uid.clone().unwrap_or_default(),
            namespace: pod.metadata.namespace.clone().unwrap_or_default(),
            name: pod.metadata.name.clone().unwrap_or_default(),
            grace,
            deletion,
            active_deadline: spec.active_deadline_seconds.map(seconds),
            containers,
            ephemeral,
            size,
            has_api_volumes: spec.volumes.iter().flatten().any(is_from_api)
                || crate::pod::api_access::automounts(&spec),
            limits_storage: limits_storage(&spec),
            is_dormant: crate::pod::runtime_class::is_dormant(&pod),
            pod,
        }
    }

    /// Creates the span of the pod's lines in the log. It has the highest level, since it names the pod of warnings too.
    pub fn span(&self) -> tracing::Span {
        tracing::error_span!(parent: None, "pod", object = %format_args!("pods/{}/{}", self.namespace, self.name))
    }

    /// Returns the pod's name as in Kubernetes' messages: `web_default(uid)`.
    pub fn full_name(&self) -> String {
        format!("{}_{}({})", self.name, self.namespace, self.uid)
    }

    /// Names the parent of the pod's processes in messages.
    pub fn supervisor(&self) -> &'static str {
        if self.is_dormant { "keeper" } else { "shim" }
    }

    /// Returns the container in the pod's spec.
    pub fn container(&self, index: usize) -> Option<&core::Container> {
        let spec = self.pod.spec.as_ref()?;
        let init = spec.init_containers.iter().flatten();
        init.chain(&spec.containers).chain(&self.ephemeral).nth(index)
    }

    /// Returns the index of a container in [`Desired::containers`].
    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.containers.iter().position(|container| container.name == name)
    }
}

/// Returns whether the pod limits an `emptyDir` on disk, or the local storage of a container.
fn limits_storage(spec: &core::PodSpec) -> bool {
    let volumes = spec.volumes.iter().flatten();
    let mut empty_dirs = volumes.filter_map(|volume| volume.empty_dir.as_ref());
    let mut containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    empty_dirs.any(|source| is_on_disk(source) && source.size_limit.is_some())
        || containers.any(|container| storage_limit(container).is_some())
}

impl ContainerSpec {
    fn new(container: &core::Container, role: Role, of_pod: Restart, pod_size: &Size) -> Self {
        let image = container.image.clone().unwrap_or_default();
        // Init containers have neither probes nor hooks, unless they are sidecars.
        let probe = |probe: &Option<core::Probe>| probe.clone().filter(|_| role != Role::Init).map(Probe::new);
        let lifecycle = container.lifecycle.as_ref().filter(|_| role != Role::Init);
        let policies = container.resize_policy.iter().flatten();
        let restarting = policies.filter(|policy| policy.restart_policy == "RestartContainer");
        ContainerSpec {
            size: Size::of(container.resources.as_ref()).within(pod_size),
            restart_rules: container.restart_policy_rules.clone().unwrap_or_default(),
            restarts_for: restarting.map(|policy| policy.resource_name.clone()).collect(),
            name: container.name.clone(),
            role,
            restart: Restart::named(container.restart_policy.as_deref()).unwrap_or(of_pod),
            pull_always: pull_policy(container) == "Always",
            image,
            startup: probe(&container.startup_probe),
            liveness: probe(&container.liveness_probe),
            readiness: probe(&container.readiness_probe),
            post_start: lifecycle.is_some_and(|lifecycle| lifecycle.post_start.is_some()),
            pre_stop: lifecycle.is_some_and(|lifecycle| lifecycle.pre_stop.is_some()),
        }
    }

    pub fn probe(&self, kind: ProbeKind) -> Option<&Probe> {
        match kind {
            ProbeKind::Startup => self.startup.as_ref(),
            ProbeKind::Liveness => self.liveness.as_ref(),
            ProbeKind::Readiness => self.readiness.as_ref(),
        }
    }
}

/// Returns the pull policy. Pods that an older server has stored lack the default.
pub fn pull_policy(container: &core::Container) -> &str {
    let set = container
        .image_pull_policy
        .as_deref()
        .filter(|policy| !policy.is_empty());
    set.unwrap_or_else(|| sampan_api::image::default_pull_policy(container.image.as_deref().unwrap_or_default()))
}

impl Probe {
    fn new(spec: core::Probe) -> Self {
        let positive = |value: Option<i32>, default: i32| value.filter(|v| *v > 0).unwrap_or(default);
        Probe {
            initial_delay: seconds(spec.initial_delay_seconds.unwrap_or(0).into()),
            period: seconds(positive(spec.period_seconds, 10).into()),
            timeout: seconds(positive(spec.timeout_seconds, 1).into()),
            successes: positive(spec.success_threshold, 1).unsigned_abs(),
            failures: positive(spec.failure_threshold, 3).unsigned_abs(),
            grace: spec.termination_grace_period_seconds.map(seconds),
            spec,
        }
    }
}

/// Returns the number of a probe's port. Names are looked up in the container's ports.
pub fn port_number(port: &IntOrString, container: &core::Container) -> Option<u16> {
    let number = match port {
        IntOrString::Int(number) => *number,
        IntOrString::String(name) => {
            let named = container
                .ports
                .iter()
                .flatten()
                .find(|p| p.name.as_deref() == Some(name));
            named.map(|p| p.container_port).or_else(|| name.parse().ok())?
        }
    };
    u16::try_from(number).ok().filter(|n| *n != 0)
}

fn seconds(seconds: i64) -> Millis {
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)
}
