//! Describes the node and its pods to the kubelet's API.
use crate::{
    metrics::{
        self,
        node_series::{self, Pods},
    },
    node::Node,
    pod::resource_config::memory_name,
    reconcile::{self, Actual, Desired, State},
};
use k8s_openapi::api::core::v1 as core;
use sampan_api::{ApiError, rpc};
use sampan_kubelet_api::{self as kubelet, ContainerName, KubeletApi, LogStream, Setting};
use sampan_shim::{CgroupMeter, CgroupUsage, DEFAULT_CPU_PERIOD};
use serde_json::json;
use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

pub fn api(node: &Arc<Node>) -> Arc<KubeletApi> {
    KubeletApi::new(kubelet::Node {
        name: node.config.name.clone(),
        data: node.config.data.clone(),
        log_dir: node.config.log_dir.clone(),
        settings: settings(node).into_iter().chain(resource_settings(node)).collect(),
        started: Instant::now(),
        is_rootless: node.config.rootless,
        milli_cpu: node.identity.milli_cpu,
        memory: node.identity.memory,
        plane: node.plane.clone(),
        credentials: node.credentials.clone(),
        storage: node.storage.clone(),
        tracer: node.config.tracer.clone(),
        agent: Box::new(Agent(node.clone())),
    })
}

fn settings(node: &Node) -> Vec<Setting> {
    let config = &node.config;
    let pressure = &node.config.pressure;
    let transition = format!("{}s", pressure.transition_period.as_secs());
    let sysctls = Vec::from_iter(config.pods.allowed_unsafe_sysctls.iter().map(|pattern| &pattern.0));

    let (whole, critical, stages) = config.shutdown_grace.settings();
    let stage_flags = stages
        .iter()
        .map(|(priority, period)| format!("{priority}={}s", period.as_secs_f64()));
    let stages = stages
        .iter()
        .map(|(priority, period)| json!({"priority": priority, "shutdownGracePeriodSeconds": period.as_secs()}));
    let [whole, critical] = [whole, critical].map(|period| json!(format!("{}s", period.as_secs_f64())));

    #[rustfmt::skip]
    let all = [
        (None, Some("name"), json!(config.name)),
        (None, Some("kubelet-dir"), json!(config.kubelet_dir.to_string_lossy())),
        (None, Some("log-dir"), json!(config.log_dir.to_string_lossy())),
        (Some("maxPods"), Some("max-pods"), json!(config.max_pods)),
        (Some("podPidsLimit"), Some("pod-max-pids"), json!(config.pods.max_pids.map_or(-1, i64::from))),
        (Some("allowedUnsafeSysctls"), Some("allowed-unsafe-sysctls"), json!(sysctls)),
        (Some("evictionHard"), Some("eviction-hard"), json!(pressure.thresholds.amounts(&config.data))),
        (Some("evictionPressureTransitionPeriod"), Some("eviction-pressure-transition-period"), json!(transition)),
        (Some("userNamespaces"), None, json!({"idsPerPod": config.pods.ids_per_pod.0})),
        (None, Some("ids-per-pod"), json!(config.pods.ids_per_pod.0)),
        (Some("imagePullCredentialsVerificationPolicy"), None, json!(config.registries.verification.name())),
        (None, Some("image-pull-credentials-verification-policy"), json!(config.registries.verification.name())),
        (Some("shutdownGracePeriod"), Some("shutdown-grace-period"), whole),
        (Some("shutdownGracePeriodCriticalPods"), Some("shutdown-grace-period-critical-pods"), critical),
        (Some("shutdownGracePeriodByPodPriority"), None, stages.collect()),
        (None, Some("shutdown-grace-period-by-pod-priority"), stage_flags.collect()),
        (Some("port"), None, json!(node.identity.port)),
        (Some("podCIDR"), None, json!(node.identity.pod_cidr)),
        (Some("podLogsDir"), None, json!(config.log_dir.join("pods").to_string_lossy())),
        (Some("clusterDNS"), None, json!(node.dns.server.as_slice())),
        (Some("clusterDomain"), None, json!(node.dns.domain)),
        (Some("cgroupDriver"), None, json!("cgroupfs")),
        (Some("cgroupRoot"), None, json!(format!("/{}", config.cgroup))),
        (Some("cgroupsPerQOS"), None, json!(false)),
        (Some("cpuCFSQuota"), None, json!(true)),
        (Some("failSwapOn"), None, json!(false)),
        (Some("seccompDefault"), None, json!(true)),
        (Some("rotateCertificates"), None, json!(true)),
        (Some("enableSystemLogHandler"), None, json!(true)),
        (Some("enableSystemLogQuery"), None, json!(true)),
        (Some("authentication"), None, json!({"anonymous": {"enabled": false}, "webhook": {"enabled": true}})),
        (Some("authorization"), None, json!({"mode": "Webhook"})),
    ];
    all.map(|(field, flag, value)| Setting { field, flag, value }).into()
}

fn resource_settings(node: &Node) -> Vec<Setting> {
    let config = &node.config.resources;
    let policies = &node.config.resources.policies;
    let period = std::time::Duration::from_micros(config.cpu_period.unwrap_or(DEFAULT_CPU_PERIOD));
    let memory = policies.reserved_memory.iter().map(|(id, amounts)| {
        let limits = amounts
            .iter()
            .map(|(kind, bytes)| (memory_name(kind), sampan_api::quantity::format_bytes(*bytes)));
        json!({"numaNode": id, "limits": serde_json::Value::from_iter(limits)})
    });

    let memory_flags = policies.reserved_memory.iter().map(|(id, amounts)| {
        let limits = amounts
            .iter()
            .map(|(kind, bytes)| format!("{}={}", memory_name(kind), sampan_api::quantity::format_bytes(*bytes)));
        format!("{id}:{}", Vec::from_iter(limits).join(","))
    });

    #[rustfmt::skip]
    let all = [
        (Some("systemReserved"), Some("system-reserved"), json!(config.system_reserved)),
        (Some("kubeReserved"), Some("kube-reserved"), json!(config.kube_reserved)),
        (Some("reservedSystemCPUs"), Some("reserved-cpus"), json!(sampan_devices::topology::ids::format(&policies.reserved_cpus))),
        (Some("reservedMemory"), None, memory.collect()),
        (None, Some("reserved-memory"), json!(Vec::from_iter(memory_flags).join(";"))),
        (Some("cpuManagerPolicy"), Some("cpu-manager-policy"), json!(policies.cpu)),
        (Some("cpuManagerPolicyOptions"), Some("cpu-manager-policy-options"), json!(policies.cpu_options)),
        (Some("memoryManagerPolicy"), Some("memory-manager-policy"), json!(policies.memory)),
        (Some("topologyManagerPolicy"), Some("topology-manager-policy"), json!(policies.topology)),
        (Some("topologyManagerScope"), Some("topology-manager-scope"), json!(policies.scope)),
        (Some("topologyManagerPolicyOptions"), Some("topology-manager-policy-options"), json!(policies.topology_options)),
        (Some("cpuCFSQuotaPeriod"), Some("cpu-cfs-quota-period"), json!(format!("{period:?}"))),
        (Some("memorySwap"), None, json!({"swapBehavior": config.swap})),
        (None, Some("swap-behavior"), json!(config.swap)),
    ];
    all.map(|(field, flag, value)| Setting { field, flag, value }).into()
}

struct Agent(Arc<Node>);

impl Agent {
    /// Calls `read` with the sorted pods, on a thread that may block.
    async fn with_pods<T: Send + 'static>(&self, read: fn(&Node, &Pods) -> T) -> Option<T> {
        let node = self.0.clone();
        let mut pods = self.0.pods().await?;
        let reading = sampan_tasks::spawn_blocking(move || {
            pods.sort_by_cached_key(|(pod, _)| (pod.namespace.clone(), pod.name.clone()));
            read(&node, &pods)
        });
        reading.await.ok()
    }
}

#[tonic::async_trait]
impl kubelet::Agent for Agent {
    fn now(&self) -> u64 {
        self.0.clock.offsets().wall.of(self.0.clock.now())
    }

    async fn pods(&self) -> Option<Vec<core::Pod>> {
        self.with_pods(objects).await
    }

    async fn running(&self) -> Option<Vec<kubelet::Pod>> {
        self.with_pods(running).await
    }

    fn usage(&self, meter: &CgroupMeter, uid: &str, cgroup: &str) -> CgroupUsage {
        self.0.usage(meter, uid, cgroup)
    }

    fn disk_dirs(&self, uid: &str) -> Vec<PathBuf> {
        self.0.disk_dirs(uid)
    }

    fn has_container(&self, name: &ContainerName) -> Option<bool> {
        let view = self.0.views.get(&name.namespace, &name.pod)?;
        Some(view.containers.iter().any(|one| one.name == name.container))
    }

    fn logs(&self, request: rpc::LogsRequest) -> Result<LogStream, ApiError> {
        super::logs::logs(self.0.clone(), request)
    }

    async fn checkpoint(&self, of: &ContainerName, timeout: Duration) -> Result<PathBuf, ApiError> {
        let created = super::checkpoint::create(&self.0, of, timeout).await;
        created.map_err(|error| ApiError::internal(error.to_string()))
    }

    async fn metrics(&self) -> Option<String> {
        let others = metrics::text(&self.0).await;
        Some(self.with_pods(node_series::text).await? + &others)
    }

    async fn probe_metrics(&self) -> Option<String> {
        self.with_pods(node_series::probes).await
    }
}

fn objects(node: &Node, pods: &Pods) -> Vec<core::Pod> {
    let host_ips = node.node_address.texts();
    let now = node.clock.now();
    let objects = pods.iter().map(|(desired, actual)| core::Pod {
        status: Some(reconcile::status(desired, &mut actual.clone(), &host_ips, now)),
        metadata: desired.pod.metadata.clone(),
        spec: desired.pod.spec.clone(),
    });
    objects.collect()
}

fn running(node: &Node, pods: &Pods) -> Vec<kubelet::Pod> {
    let described = node_series::running(pods).map(|(desired, actual)| {
        let addresses = node.addresses.lock().of(&desired.uid);
        kubelet::Pod {
            object: desired.pod.clone(),
            uid: desired.uid.clone(),
            namespace: desired.namespace.clone(),
            name: desired.name.clone(),
            cgroup: node.cgroup(&desired.uid),
            veth: addresses.map(|addresses| node.veth(&desired.uid, addresses).name()),
            started: actual.wall.of(actual.start_time.unwrap_or_default()),
            containers: containers(node, desired, actual),
        }
    });
    described.collect()
}

fn containers(node: &Node, desired: &Desired, actual: &Actual) -> Vec<kubelet::Container> {
    let uid = &desired.uid;
    let mut running = Vec::new();
    for (index, (spec, container)) in desired.containers.iter().zip(&actual.containers).enumerate() {
        let (State::Running { since }, Some(whole)) = (&container.state, desired.container(index)) else {
            continue;
        };
        let cgroup = format!("{}/{}", node.cgroup(uid), spec.name);
        let limits = node.limits(desired, whole).unwrap_or_default();
        running.push(kubelet::Container {
            name: spec.name.clone(),
            image: spec.image.clone(),
            id: container.container_id.trim_start_matches("sampan://").to_owned(),
            current_cgroup: node.current_cgroup(uid, cgroup.clone()),
            cgroup,
            started: actual.wall.of(*since),
            limits: kubelet::Limits {
                milli_cpu: limits.milli_cpu,
                memory: limits.memory,
                swap: limits.swap,
                cpu_period: limits.cpu_period.unwrap_or(DEFAULT_CPU_PERIOD),
            },
            dirs: [node.rootfs_dir(uid), node.logs_dir(uid)].map(|parent| parent.join(&spec.name)),
        });
    }
    running
}
