//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Containers that run together on one node, with a common network and common volumes.
    Pod {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// What the pod should run, and how.
        SPEC spec: PodSpec<'a> = "spec";
        /// What the cluster last saw of the pod.
        STATUS status: PodStatus<'a> = "status";
    }
}

view! {
    /// What a pod should run, and how.
    PodSpec {
        /// The pod fails when it has been on its node for this many seconds.
        ACTIVE_DEADLINE_SECONDS active_deadline_seconds: Option<i64> = "activeDeadlineSeconds";
        /// Rules about the nodes and the other pods that the pod should be near to or far from.
        AFFINITY affinity: Affinity<'a> = "affinity";
        /// Whether the containers get a token for the API; without a value, the ServiceAccount decides, and else they do.
        AUTOMOUNT_SERVICE_ACCOUNT_TOKEN automount_service_account_token: Option<bool> = "automountServiceAccountToken";
        /// The containers that run at the same time; there is at least one.
        CONTAINERS containers: List<'a, Container<'a>> = "containers";
        /// Name servers, search domains and options that are added to those of dnsPolicy.
        DNS_CONFIG dns_config: PodDNSConfig<'a> = "dnsConfig";
        /// Where the pod's DNS settings come from: ClusterFirst, ClusterFirstWithHostNet, Default (the node's) or None.
        DNS_POLICY dns_policy: &'a str = "dnsPolicy" or "ClusterFirst";
        /// Whether containers get environment variables with the addresses of the Services in the namespace; they do if it is missing.
        ENABLE_SERVICE_LINKS enable_service_links: Option<bool> = "enableServiceLinks";
        /// Containers that are added to a running pod to examine it; they cannot be changed or removed.
        EPHEMERAL_CONTAINERS ephemeral_containers: List<'a, EphemeralContainer<'a>> = "ephemeralContainers";
        /// Programs that take part in the pod's eviction.
        EVICTION_RESPONDERS eviction_responders: &'a Value = "evictionResponders";
        /// Lines to add to the pod's /etc/hosts.
        HOST_ALIASES host_aliases: List<'a, HostAlias<'a>> = "hostAliases";
        /// Whether the pod shares memory, semaphores and message queues with the node.
        HOST_IPC host_ipc: bool = "hostIPC";
        /// Whether the pod uses the node's network and addresses instead of its own.
        HOST_NETWORK host_network: bool = "hostNetwork";
        /// Whether the containers see the processes of the node.
        HOST_PID host_pid: bool = "hostPID";
        /// Whether the users in the containers are those of the node; with false the pod has a user namespace, whose root has no rights on the node.
        HOST_USERS host_users: Option<bool> = "hostUsers";
        /// The pod's host name; without it, the pod's name.
        HOSTNAME hostname: &'a str = "hostname";
        /// The host name that programs in the pod see, without any change to its names in DNS.
        HOSTNAME_OVERRIDE hostname_override: Option<&'a str> = "hostnameOverride";
        /// Secrets with the credentials of the registries that the images come from.
        IMAGE_PULL_SECRETS image_pull_secrets: List<'a, LocalObjectReference<'a>> = "imagePullSecrets";
        /// Containers that run one after the other before the others start.
        INIT_CONTAINERS init_containers: List<'a, Container<'a>> = "initContainers";
        /// The node that the pod runs on; the scheduler sets it if it is empty.
        NODE_NAME node_name: &'a str = "nodeName";
        /// Labels that a node must have to get the pod.
        NODE_SELECTOR node_selector: Map<'a, &'a str> = "nodeSelector";
        /// The operating system that the containers are made for.
        OS os: PodOS<'a> = "os";
        /// Resources that the pod needs on its node in addition to the requests of its containers.
        OVERHEAD overhead: Map<'a, &'a Value> = "overhead";
        /// Whether pods of lower priority may be ended to make room: PreemptLowerPriority or Never; it comes from the PriorityClass.
        PREEMPTION_POLICY preemption_policy: Option<&'a str> = "preemptionPolicy";
        /// The pod's place in the scheduler's queue, where higher numbers come first; it comes from the PriorityClass.
        PRIORITY priority: Option<i64> = "priority";
        /// The PriorityClass that the pod's priority comes from.
        PRIORITY_CLASS_NAME priority_class_name: &'a str = "priorityClassName";
        /// Conditions that must be true, besides ready containers, for the pod to be ready.
        READINESS_GATES readiness_gates: List<'a, PodReadinessGate<'a>> = "readinessGates";
        /// Devices that the pod needs, as ResourceClaims.
        RESOURCE_CLAIMS resource_claims: &'a Value = "resourceClaims";
        /// Requests and limits of cpu, memory and huge pages for all containers together, in place of their sum.
        RESOURCES resources: ResourceRequirements<'a> = "resources";
        /// Which ended containers start again: Always all, OnFailure those that failed, Never none.
        RESTART_POLICY restart_policy: &'a str = "restartPolicy" or "Always";
        /// The RuntimeClass whose handler runs the pod, and whose overhead, node selector and tolerations it gets.
        RUNTIME_CLASS_NAME runtime_class_name: Option<&'a str> = "runtimeClassName";
        /// The scheduler that chooses the node.
        SCHEDULER_NAME scheduler_name: &'a str = "schedulerName" or "default-scheduler";
        /// The pod gets a node only after all of these have been removed.
        SCHEDULING_GATES scheduling_gates: List<'a, PodSchedulingGate<'a>> = "schedulingGates";
        /// The group of pods that are scheduled together with this one.
        SCHEDULING_GROUP scheduling_group: &'a Value = "schedulingGroup";
        /// Users, groups and restrictions that apply to all containers.
        SECURITY_CONTEXT security_context: PodSecurityContext<'a> = "securityContext";
        /// The former name of serviceAccountName.
        SERVICE_ACCOUNT service_account: &'a str = "serviceAccount";
        /// The ServiceAccount whose token and imagePullSecrets the pod gets; without a name, the one called default.
        SERVICE_ACCOUNT_NAME service_account_name: &'a str = "serviceAccountName";
        /// Whether the host name is the pod's full name in DNS; this needs a subdomain.
        SET_HOSTNAME_AS_FQDN set_hostname_as_fqdn: Option<bool> = "setHostnameAsFQDN";
        /// Whether the containers see each other's processes.
        SHARE_PROCESS_NAMESPACE share_process_namespace: Option<bool> = "shareProcessNamespace";
        /// The pod's full name in DNS is HOSTNAME.SUBDOMAIN.NAMESPACE.svc.DOMAIN; a headless Service with the subdomain's name publishes it.
        SUBDOMAIN subdomain: &'a str = "subdomain";
        /// The seconds that containers have to end, before they are killed. A negative number stands for 1.
        TERMINATION_GRACE_PERIOD_SECONDS termination_grace_period_seconds: i64 = "terminationGracePeriodSeconds" or 30;
        /// Taints of nodes that do not keep the pod away.
        TOLERATIONS tolerations: List<'a, Toleration<'a>> = "tolerations";
        /// Rules that spread pods evenly over zones, nodes or other groups of nodes.
        TOPOLOGY_SPREAD_CONSTRAINTS topology_spread_constraints: List<'a, TopologySpreadConstraint<'a>> = "topologySpreadConstraints";
        /// Volumes that the containers can mount.
        VOLUMES volumes: List<'a, Volume<'a>> = "volumes";
    }
    DNS_POLICY_CLUSTER_FIRST = "ClusterFirst";
    DNS_POLICY_CLUSTER_FIRST_WITH_HOST_NET = "ClusterFirstWithHostNet";
    DNS_POLICY_DEFAULT = "Default";
    DNS_POLICY_NONE = "None";
    PREEMPTION_POLICY_NEVER = "Never";
    PREEMPTION_POLICY_PREEMPT_LOWER_PRIORITY = "PreemptLowerPriority";
}

view! {
    /// What the cluster last saw of a pod.
    PodStatus {
        /// The requests of the whole pod that the node has granted.
        ALLOCATED_RESOURCES allocated_resources: Map<'a, &'a Value> = "allocatedResources";
        /// The stages that the pod has reached, such as PodScheduled and Ready.
        CONDITIONS conditions: List<'a, PodCondition<'a>> = "conditions";
        /// The states of the containers that run at the same time.
        CONTAINER_STATUSES container_statuses: List<'a, ContainerStatus<'a>> = "containerStatuses";
        /// The states of containers that were added to examine the pod.
        EPHEMERAL_CONTAINER_STATUSES ephemeral_container_statuses: List<'a, ContainerStatus<'a>> = "ephemeralContainerStatuses";
        /// The ResourceClaim that stands for the pod's extended resources.
        EXTENDED_RESOURCE_CLAIM_STATUS extended_resource_claim_status: &'a Value = "extendedResourceClaimStatus";
        /// The node's first address.
        HOST_IP host_ip: &'a str = "hostIP";
        /// All addresses of the node.
        HOST_IPS host_ips: List<'a, HostIP<'a>> = "hostIPs";
        /// The states of the init containers.
        INIT_CONTAINER_STATUSES init_container_statuses: List<'a, ContainerStatus<'a>> = "initContainerStatuses";
        /// Why the pod is in this state, as a sentence.
        MESSAGE message: &'a str = "message";
        /// Resources of the node that the pod got through ResourceClaims.
        NODE_ALLOCATABLE_RESOURCE_CLAIM_STATUSES node_allocatable_resource_claim_statuses: &'a Value = "nodeAllocatableResourceClaimStatuses";
        /// The node on which other pods are being ended to make room for this one.
        NOMINATED_NODE_NAME nominated_node_name: &'a str = "nominatedNodeName";
        /// The generation of the pod's spec that the status describes.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// Where the pod is in its life: Pending, Running, Succeeded or Failed.
        PHASE phase: &'a str = "phase";
        /// The pod's first address.
        POD_IP pod_ip: &'a str = "podIP";
        /// All addresses of the pod.
        POD_IPS pod_ips: List<'a, PodIP<'a>> = "podIPs";
        /// Guaranteed, Burstable or BestEffort; when the node has no memory left, pods end in the reverse order.
        QOS_CLASS qos_class: &'a str = "qosClass";
        /// Why the pod is in this state, as one word such as Evicted.
        REASON reason: &'a str = "reason";
        /// Progress of a change of the pod's resources.
        RESIZE resize: &'a Value = "resize";
        /// The ResourceClaims that were made for the pod.
        RESOURCE_CLAIM_STATUSES resource_claim_statuses: &'a Value = "resourceClaimStatuses";
        /// The requests and limits that apply to the pod as a whole.
        RESOURCES resources: ResourceRequirements<'a> = "resources";
        /// When the node accepted the pod.
        START_TIME start_time: Option<&'a str> = "startTime";
        /// Problems of the pod's volumes.
        VOLUME_HEALTH volume_health: &'a Value = "volumeHealth";
    }
}

builder! {
    PodStatusBuilder of PodStatus {
        allocated_resources: Value = "allocatedResources";
        conditions: [PodConditionBuilder] = "conditions";
        container_statuses: [ContainerStatusBuilder] = "containerStatuses";
        ephemeral_container_statuses: [ContainerStatusBuilder] = "ephemeralContainerStatuses";
        extended_resource_claim_status: Value = "extendedResourceClaimStatus";
        host_ip: String = "hostIP";
        host_ips: [HostIPBuilder] = "hostIPs";
        init_container_statuses: [ContainerStatusBuilder] = "initContainerStatuses";
        message: String = "message";
        node_allocatable_resource_claim_statuses: Value = "nodeAllocatableResourceClaimStatuses";
        nominated_node_name: String = "nominatedNodeName";
        observed_generation: i64 = "observedGeneration";
        phase: String = "phase";
        pod_ip: String = "podIP";
        pod_ips: [PodIPBuilder] = "podIPs";
        qos_class: String = "qosClass";
        reason: String = "reason";
        resize: Value = "resize";
        resource_claim_statuses: Value = "resourceClaimStatuses";
        resources: ResourceRequirementsBuilder = "resources";
        start_time: String = "startTime";
        volume_health: Value = "volumeHealth";
    }
}

view! {
    /// Rules about the nodes and the other pods that a pod should be near to or far from.
    Affinity {
        /// Rules about the labels and names of nodes.
        NODE_AFFINITY node_affinity: NodeAffinity<'a> = "nodeAffinity";
        /// Pods that the pod should run near to.
        POD_AFFINITY pod_affinity: PodAffinity<'a> = "podAffinity";
        /// Pods that the pod should run apart from.
        POD_ANTI_AFFINITY pod_anti_affinity: PodAntiAffinity<'a> = "podAntiAffinity";
    }
}

view! {
    /// A program that runs in a pod, from an image.
    Container {
        /// Arguments of the program, in place of the image's; $(NAME) stands for an environment variable.
        ARGS args: List<'a, &'a str> = "args";
        /// The program and its first arguments, in place of the image's entrypoint and arguments; $(NAME) stands for an environment variable.
        COMMAND command: List<'a, &'a str> = "command";
        /// Environment variables, which replace those of envFrom and of the image.
        ENV env: List<'a, EnvVar<'a>> = "env";
        /// ConfigMaps and Secrets of which every key becomes an environment variable; of equal keys the last counts.
        ENV_FROM env_from: List<'a, EnvFromSource<'a>> = "envFrom";
        /// The name of the image.
        IMAGE image: &'a str = "image";
        /// When the image is fetched: Always before each start, IfNotPresent if the node does not have it, Never not at all.
        IMAGE_PULL_POLICY image_pull_policy: &'a str = "imagePullPolicy";
        /// What to do after the container's start and before its end.
        LIFECYCLE lifecycle: Lifecycle<'a> = "lifecycle";
        /// A check that stops the container when it fails; restartPolicy says whether it starts again.
        LIVENESS_PROBE liveness_probe: Probe<'a> = "livenessProbe";
        /// The container's name, which no other container of the pod has.
        NAME name: &'a str = "name";
        /// The ports that the program listens on.
        PORTS ports: List<'a, ContainerPort<'a>> = "ports";
        /// A check that keeps connections of Services away from the pod while it fails.
        READINESS_PROBE readiness_probe: Probe<'a> = "readinessProbe";
        /// Whether the container restarts when its resources change; by default it does not.
        RESIZE_POLICY resize_policy: List<'a, ContainerResizePolicy<'a>> = "resizePolicy";
        /// What the container needs of the node, and the most that it may use.
        RESOURCES resources: ResourceRequirements<'a> = "resources";
        /// Always, OnFailure or Never, in place of the pod's. Always makes an init container a sidecar: it keeps running beside the containers that start after it.
        RESTART_POLICY restart_policy: Option<&'a str> = "restartPolicy";
        /// What follows certain exit codes; the first rule that matches counts, and without one restartPolicy does.
        RESTART_POLICY_RULES restart_policy_rules: List<'a, ContainerRestartRule<'a>> = "restartPolicyRules";
        /// Users and rights of the container, which come before those of the pod.
        SECURITY_CONTEXT security_context: SecurityContext<'a> = "securityContext";
        /// A check that must succeed once before the other probes begin.
        STARTUP_PROBE startup_probe: Probe<'a> = "startupProbe";
        /// Whether the container's input stays open for clients that attach; otherwise it is empty.
        STDIN stdin: bool = "stdin";
        /// Whether the input ends with that of the first client that attaches to it.
        STDIN_ONCE stdin_once: bool = "stdinOnce";
        /// The file whose end becomes the message in the container's status when the container has ended.
        TERMINATION_MESSAGE_PATH termination_message_path: &'a str = "terminationMessagePath" or "/dev/termination-log";
        /// FallbackToLogsOnError uses the end of the output if a container fails and the file is empty; File does not.
        TERMINATION_MESSAGE_POLICY termination_message_policy: &'a str = "terminationMessagePolicy" or "File";
        /// Whether the container runs on a terminal.
        TTY tty: bool = "tty";
        /// Volumes that the container uses as block devices.
        VOLUME_DEVICES volume_devices: List<'a, VolumeDevice<'a>> = "volumeDevices";
        /// Where the pod's volumes appear in the container.
        VOLUME_MOUNTS volume_mounts: List<'a, VolumeMount<'a>> = "volumeMounts";
        /// The directory in which the program starts, in place of the image's.
        WORKING_DIR working_dir: &'a str = "workingDir";
    }
    IMAGE_PULL_POLICY_ALWAYS = "Always";
    IMAGE_PULL_POLICY_IF_NOT_PRESENT = "IfNotPresent";
    IMAGE_PULL_POLICY_NEVER = "Never";
    RESTART_POLICY_ALWAYS = "Always";
    RESTART_POLICY_NEVER = "Never";
    RESTART_POLICY_ON_FAILURE = "OnFailure";
    TERMINATION_MESSAGE_POLICY_FALLBACK_TO_LOGS_ON_ERROR = "FallbackToLogsOnError";
    TERMINATION_MESSAGE_POLICY_FILE = "File";
}

view! {
    /// A container that is added to a running pod to examine it, and runs once.
    EphemeralContainer {
        /// Arguments of the program, in place of the image's; $(NAME) stands for an environment variable.
        ARGS args: List<'a, &'a str> = "args";
        /// The program and its first arguments, in place of the image's entrypoint and arguments; $(NAME) stands for an environment variable.
        COMMAND command: List<'a, &'a str> = "command";
        /// Environment variables, which replace those of envFrom and of the image.
        ENV env: List<'a, EnvVar<'a>> = "env";
        /// ConfigMaps and Secrets of which every key becomes an environment variable; of equal keys the last counts.
        ENV_FROM env_from: List<'a, EnvFromSource<'a>> = "envFrom";
        /// The name of the image.
        IMAGE image: &'a str = "image";
        /// When the image is fetched: Always before each start, IfNotPresent if the node does not have it, Never not at all.
        IMAGE_PULL_POLICY image_pull_policy: &'a str = "imagePullPolicy";
        /// What to do after the container's start and before its end.
        LIFECYCLE lifecycle: &'a Value = "lifecycle";
        /// A check that stops the container when it fails; restartPolicy says whether it starts again.
        LIVENESS_PROBE liveness_probe: &'a Value = "livenessProbe";
        /// The container's name, which no other container of the pod has.
        NAME name: &'a str = "name";
        /// The ports that the program listens on.
        PORTS ports: &'a Value = "ports";
        /// A check that keeps connections of Services away from the pod while it fails.
        READINESS_PROBE readiness_probe: &'a Value = "readinessProbe";
        /// Whether the container restarts when its resources change.
        RESIZE_POLICY resize_policy: &'a Value = "resizePolicy";
        /// What the container needs of the node, and the most that it may use.
        RESOURCES resources: &'a Value = "resources";
        /// Whether the container starts again.
        RESTART_POLICY restart_policy: &'a Value = "restartPolicy";
        /// Exit codes after which the container starts again.
        RESTART_POLICY_RULES restart_policy_rules: &'a Value = "restartPolicyRules";
        /// Users and rights of the container, which come before those of the pod.
        SECURITY_CONTEXT security_context: SecurityContext<'a> = "securityContext";
        /// A check that must succeed once before the other probes begin.
        STARTUP_PROBE startup_probe: &'a Value = "startupProbe";
        /// Whether the container's input stays open for clients that attach; otherwise it is empty.
        STDIN stdin: bool = "stdin";
        /// Whether the input ends with that of the first client that attaches to it.
        STDIN_ONCE stdin_once: bool = "stdinOnce";
        /// The container whose processes this one sees.
        TARGET_CONTAINER_NAME target_container_name: &'a str = "targetContainerName";
        /// The file whose end becomes the message in the container's status when the container has ended.
        TERMINATION_MESSAGE_PATH termination_message_path: &'a str = "terminationMessagePath" or "/dev/termination-log";
        /// FallbackToLogsOnError uses the end of the output if a container fails and the file is empty; File does not.
        TERMINATION_MESSAGE_POLICY termination_message_policy: &'a str = "terminationMessagePolicy" or "File";
        /// Whether the container runs on a terminal.
        TTY tty: bool = "tty";
        /// Volumes that the container uses as block devices.
        VOLUME_DEVICES volume_devices: List<'a, VolumeDevice<'a>> = "volumeDevices";
        /// Where the pod's volumes appear in the container.
        VOLUME_MOUNTS volume_mounts: List<'a, VolumeMount<'a>> = "volumeMounts";
        /// The directory in which the program starts, in place of the image's.
        WORKING_DIR working_dir: &'a str = "workingDir";
    }
    IMAGE_PULL_POLICY_ALWAYS = "Always";
    IMAGE_PULL_POLICY_IF_NOT_PRESENT = "IfNotPresent";
    IMAGE_PULL_POLICY_NEVER = "Never";
    TERMINATION_MESSAGE_POLICY_FALLBACK_TO_LOGS_ON_ERROR = "FallbackToLogsOnError";
    TERMINATION_MESSAGE_POLICY_FILE = "File";
}

view! {
    /// DNS settings of a pod, in addition to those of its dnsPolicy.
    PodDNSConfig {
        /// Addresses of further name servers.
        NAMESERVERS nameservers: List<'a, &'a str> = "nameservers";
        /// Options of the resolver, which replace those of the same name.
        OPTIONS options: List<'a, PodDNSConfigOption<'a>> = "options";
        /// Further domains in which short names are looked up.
        SEARCHES searches: List<'a, &'a str> = "searches";
    }
}

view! {
    /// A line of a pod's /etc/hosts.
    HostAlias {
        /// The names of the address.
        HOSTNAMES hostnames: List<'a, &'a str> = "hostnames";
        /// The address.
        IP ip: &'a str = "ip";
    }
}

view! {
    /// The operating system that a pod is made for.
    PodOS {
        /// linux, or windows: all nodes run Linux, and reject such a pod.
        NAME name: &'a str = "name";
    }
    NAME_LINUX = "linux";
    NAME_WINDOWS = "windows";
}

view! {
    /// A condition that must be true for a pod to be ready.
    PodReadinessGate {
        /// The type of the condition in the pod's status.
        CONDITION_TYPE condition_type: &'a str = "conditionType";
    }
}

view! {
    /// What a container needs of a node, and the most that it may use.
    ResourceRequirements {
        /// Devices of the pod's resourceClaims that the container uses.
        CLAIMS claims: &'a Value = "claims";
        /// The most that the container may use, by name of the resource, such as cpu and memory.
        LIMITS limits: Map<'a, &'a Value> = "limits";
        /// What the scheduler reserves on the node for the container, by name of the resource; where one is missing, the limit counts.
        REQUESTS requests: Map<'a, &'a Value> = "requests";
    }
}

builder! {
    ResourceRequirementsBuilder of ResourceRequirements {
        claims: Value = "claims";
        limits: Value = "limits";
        requests: Value = "requests";
    }
}

view! {
    /// What follows the end of a container with certain exit codes.
    ContainerRestartRule {
        /// Restart starts the container again; RestartAllContainers kills the others, and begins again with the init containers.
        ACTION action: &'a str = "action";
        /// The exit codes.
        EXIT_CODES exit_codes: ContainerRestartRuleOnExitCodes<'a> = "exitCodes";
    }
    ACTION_RESTART = "Restart";
    ACTION_RESTART_ALL_CONTAINERS = "RestartAllContainers";
}

view! {
    /// The exit codes that a rule is for.
    ContainerRestartRuleOnExitCodes {
        /// In for the codes in values, NotIn for all others.
        OPERATOR operator: &'a str = "operator";
        /// At most 255 exit codes.
        VALUES values: List<'a, i64> = "values";
    }
    OPERATOR_IN = "In";
    OPERATOR_NOT_IN = "NotIn";
}

view! {
    /// What happens to a container when its request or limit of a resource changes.
    ContainerResizePolicy {
        /// The resource, cpu or memory.
        RESOURCE_NAME resource_name: &'a str = "resourceName";
        /// NotRequired changes the running container; RestartContainer starts it again.
        RESTART_POLICY restart_policy: &'a str = "restartPolicy";
    }
    RESOURCE_NAME_CPU = "cpu";
    RESOURCE_NAME_MEMORY = "memory";
    RESTART_POLICY_NOT_REQUIRED = "NotRequired";
    RESTART_POLICY_RESTART_CONTAINER = "RestartContainer";
}

view! {
    /// A reason why a pod does not get a node yet.
    PodSchedulingGate {
        /// The name of the gate, which no other gate of the pod has.
        NAME name: &'a str = "name";
    }
}

view! {
    /// Users, groups and restrictions that apply to all containers of a pod.
    PodSecurityContext {
        /// The AppArmor profile of the containers.
        APP_ARMOR_PROFILE app_armor_profile: AppArmorProfile<'a> = "appArmorProfile";
        /// A group that all containers belong to, and that the files of the pod's own volumes have.
        FS_GROUP fs_group: Option<i64> = "fsGroup";
        /// When the files of a claim's volume get the fsGroup: Always, or OnRootMismatch if its top directory lacks it.
        FS_GROUP_CHANGE_POLICY fs_group_change_policy: Option<&'a str> = "fsGroupChangePolicy";
        /// The number of the first group of the containers' processes, in place of the image's.
        RUN_AS_GROUP run_as_group: Option<i64> = "runAsGroup";
        /// Whether a container that would run as root is kept from starting.
        RUN_AS_NON_ROOT run_as_non_root: Option<bool> = "runAsNonRoot";
        /// The number of the user that the containers run as, in place of the image's.
        RUN_AS_USER run_as_user: Option<i64> = "runAsUser";
        /// How the files in volumes get their SELinux label.
        SE_LINUX_CHANGE_POLICY se_linux_change_policy: Option<&'a str> = "seLinuxChangePolicy";
        /// The SELinux label of the containers.
        SE_LINUX_OPTIONS se_linux_options: SELinuxOptions<'a> = "seLinuxOptions";
        /// Which system calls the containers may use.
        SECCOMP_PROFILE seccomp_profile: SeccompProfile<'a> = "seccompProfile";
        /// Numbers of further groups of the containers' processes.
        SUPPLEMENTAL_GROUPS supplemental_groups: List<'a, i64> = "supplementalGroups";
        /// Whether the groups that the image gives its user count, too: Merge if they do, Strict if not.
        SUPPLEMENTAL_GROUPS_POLICY supplemental_groups_policy: Option<&'a str> = "supplementalGroupsPolicy";
        /// Settings of the Linux kernel for the pod's own network and shared memory. The node must allow those that are not safe.
        SYSCTLS sysctls: List<'a, Sysctl<'a>> = "sysctls";
        /// Settings for containers on Windows.
        WINDOWS_OPTIONS windows_options: WindowsSecurityContextOptions<'a> = "windowsOptions";
    }
    FS_GROUP_CHANGE_POLICY_ALWAYS = "Always";
    FS_GROUP_CHANGE_POLICY_ON_ROOT_MISMATCH = "OnRootMismatch";
    SE_LINUX_CHANGE_POLICY_MOUNT_OPTION = "MountOption";
    SE_LINUX_CHANGE_POLICY_RECURSIVE = "Recursive";
    SUPPLEMENTAL_GROUPS_POLICY_MERGE = "Merge";
    SUPPLEMENTAL_GROUPS_POLICY_STRICT = "Strict";
}

view! {
    /// Taints of nodes that do not keep a pod away.
    Toleration {
        /// The effect of the taints: NoSchedule, PreferNoSchedule or NoExecute; without it, any.
        EFFECT effect: &'a str = "effect";
        /// The key of the taints; without it, any, and operator must be Exists.
        KEY key: &'a str = "key";
        /// Equal compares the taint's value with value, and Exists accepts every value; without it, Equal.
        OPERATOR operator: &'a str = "operator";
        /// The seconds that the pod stays on a node after it got a taint with the effect NoExecute; without it, for ever.
        TOLERATION_SECONDS toleration_seconds: Option<i64> = "tolerationSeconds";
        /// The value of the taints.
        VALUE value: &'a str = "value";
    }
    EFFECT_NO_EXECUTE = "NoExecute";
    EFFECT_NO_SCHEDULE = "NoSchedule";
    EFFECT_PREFER_NO_SCHEDULE = "PreferNoSchedule";
}

view! {
    /// A rule that spreads pods evenly over groups of nodes.
    TopologySpreadConstraint {
        /// The pods that are counted.
        LABEL_SELECTOR label_selector: LabelSelector<'a> = "labelSelector";
        /// Keys of labels: only pods are counted that have the same values as the new pod.
        MATCH_LABEL_KEYS match_label_keys: List<'a, &'a str> = "matchLabelKeys";
        /// The most pods that one group of nodes may have more than the group with the fewest.
        MAX_SKEW max_skew: i64 = "maxSkew";
        /// If there are fewer groups of nodes than this, the lowest count is taken as 0.
        MIN_DOMAINS min_domains: Option<i64> = "minDomains";
        /// Honor counts only nodes that the pod's selector and affinity allow, Ignore counts all; without it, Honor.
        NODE_AFFINITY_POLICY node_affinity_policy: Option<&'a str> = "nodeAffinityPolicy";
        /// Honor leaves out nodes with taints that the pod does not tolerate, Ignore counts all; without it, Ignore.
        NODE_TAINTS_POLICY node_taints_policy: Option<&'a str> = "nodeTaintsPolicy";
        /// The key of a label: nodes with the same value are one group.
        TOPOLOGY_KEY topology_key: &'a str = "topologyKey";
        /// What happens if no node fits the rule: with DoNotSchedule the pod waits, with ScheduleAnyway it gets the best of the others.
        WHEN_UNSATISFIABLE when_unsatisfiable: &'a str = "whenUnsatisfiable";
    }
    NODE_AFFINITY_POLICY_HONOR = "Honor";
    NODE_AFFINITY_POLICY_IGNORE = "Ignore";
    NODE_TAINTS_POLICY_HONOR = "Honor";
    NODE_TAINTS_POLICY_IGNORE = "Ignore";
    WHEN_UNSATISFIABLE_DO_NOT_SCHEDULE = "DoNotSchedule";
    WHEN_UNSATISFIABLE_SCHEDULE_ANYWAY = "ScheduleAnyway";
}

view! {
    /// A stage that a pod has reached or not.
    PodCondition {
        /// When the condition was last checked.
        LAST_PROBE_TIME last_probe_time: Option<&'a str> = "lastProbeTime";
        /// When the status of the condition last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why the condition has this status, as a sentence.
        MESSAGE message: &'a str = "message";
        /// The generation of the pod's spec that the condition describes.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// Why the condition has this status, as one word.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the condition, such as Ready.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    PodConditionBuilder of PodCondition {
        last_probe_time: String = "lastProbeTime";
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        observed_generation: i64 = "observedGeneration";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}

view! {
    /// What the node last saw of a container.
    ContainerStatus {
        /// The requests that the node has granted to the container.
        ALLOCATED_RESOURCES allocated_resources: Map<'a, &'a Value> = "allocatedResources";
        /// The container's devices by resource, each with its resourceID and its health: Healthy, Unhealthy or Unknown.
        ALLOCATED_RESOURCES_STATUS allocated_resources_status: &'a Value = "allocatedResourcesStatus";
        /// The identifier of the current or last run.
        CONTAINER_ID container_id: &'a str = "containerID";
        /// The name of the image that the container runs from.
        IMAGE image: &'a str = "image";
        /// The image's name with its digest.
        IMAGE_ID image_id: &'a str = "imageID";
        /// How the run before this one ended.
        LAST_STATE last_state: ContainerState<'a> = "lastState";
        /// The container's name.
        NAME name: &'a str = "name";
        /// Whether the container takes connections; for an init container, whether it has succeeded.
        READY ready: bool = "ready";
        /// The requests and limits that apply to the current or last run.
        RESOURCES resources: ResourceRequirements<'a> = "resources";
        /// How many times the container has started again.
        RESTART_COUNT restart_count: i64 = "restartCount";
        /// Whether the container runs, and its postStart hook and startup probe have succeeded.
        STARTED started: Option<bool> = "started";
        /// What the container does now.
        STATE state: ContainerState<'a> = "state";
        /// The signal that ends the container.
        STOP_SIGNAL stop_signal: &'a Value = "stopSignal";
        /// User and groups of the container's first process.
        USER user: ContainerUser<'a> = "user";
        /// How the volumes are mounted.
        VOLUME_MOUNTS volume_mounts: List<'a, VolumeMountStatus<'a>> = "volumeMounts";
    }
}

builder! {
    ContainerStatusBuilder of ContainerStatus {
        allocated_resources: Value = "allocatedResources";
        allocated_resources_status: Value = "allocatedResourcesStatus";
        container_id: String = "containerID";
        image: String = "image";
        image_id: String = "imageID";
        last_state: ContainerStateBuilder = "lastState";
        name: String = "name";
        ready: bool = "ready";
        resources: ResourceRequirementsBuilder = "resources";
        restart_count: i64 = "restartCount";
        started: bool = "started";
        state: ContainerStateBuilder = "state";
        stop_signal: Value = "stopSignal";
        user: ContainerUserBuilder = "user";
        volume_mounts: [VolumeMountStatusBuilder] = "volumeMounts";
    }
}

view! {
    /// The identity with which a container was started.
    ContainerUser {
        /// Its user and groups on Linux.
        LINUX linux: LinuxContainerUser<'a> = "linux";
    }
}

builder! {
    ContainerUserBuilder of ContainerUser {
        linux: LinuxContainerUserBuilder = "linux";
    }
}

view! {
    /// The user and groups of a process, as its container sees them.
    LinuxContainerUser {
        /// The primary group.
        GID gid: i64 = "gid";
        /// The supplementary groups.
        SUPPLEMENTAL_GROUPS supplemental_groups: List<'a, i64> = "supplementalGroups";
        /// The user.
        UID uid: i64 = "uid";
    }
}

builder! {
    LinuxContainerUserBuilder of LinuxContainerUser {
        gid: i64 = "gid";
        supplemental_groups: [i64] = "supplementalGroups";
        uid: i64 = "uid";
    }
}

view! {
    /// An address of the node.
    HostIP {
        /// The address.
        IP ip: &'a str = "ip";
    }
}

builder! {
    HostIPBuilder of HostIP {
        ip: String = "ip";
    }
}

view! {
    /// An address of the pod.
    PodIP {
        /// The address.
        IP ip: &'a str = "ip";
    }
}

builder! {
    PodIPBuilder of PodIP {
        ip: String = "ip";
    }
}

view! {
    /// Rules about the nodes that a pod may run on.
    NodeAffinity {
        /// Nodes that the pod should rather get than others.
        PREFERRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION preferred_during_scheduling_ignored_during_execution: List<'a, PreferredSchedulingTerm<'a>> = "preferredDuringSchedulingIgnoredDuringExecution";
        /// The only nodes that the pod may get.
        REQUIRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION required_during_scheduling_ignored_during_execution: NodeSelector<'a> = "requiredDuringSchedulingIgnoredDuringExecution";
    }
}

view! {
    /// Pods that a pod should run near to.
    PodAffinity {
        /// Pods that the pod should rather be near to.
        PREFERRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION preferred_during_scheduling_ignored_during_execution: List<'a, WeightedPodAffinityTerm<'a>> = "preferredDuringSchedulingIgnoredDuringExecution";
        /// Pods that the pod must be near to.
        REQUIRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION required_during_scheduling_ignored_during_execution: List<'a, PodAffinityTerm<'a>> = "requiredDuringSchedulingIgnoredDuringExecution";
    }
}

view! {
    /// Pods that a pod should run apart from.
    PodAntiAffinity {
        /// Pods that the pod should rather be apart from.
        PREFERRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION preferred_during_scheduling_ignored_during_execution: List<'a, WeightedPodAffinityTerm<'a>> = "preferredDuringSchedulingIgnoredDuringExecution";
        /// Pods that the pod must be apart from.
        REQUIRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION required_during_scheduling_ignored_during_execution: List<'a, PodAffinityTerm<'a>> = "requiredDuringSchedulingIgnoredDuringExecution";
    }
}

view! {
    /// An environment variable.
    EnvVar {
        /// The variable's name.
        NAME name: &'a str = "name";
        /// The variable's value, in which $(NAME) stands for an earlier variable.
        VALUE value: &'a str = "value";
        /// Where the value comes from, instead of value.
        VALUE_FROM value_from: EnvVarSource<'a> = "valueFrom";
    }
}

view! {
    /// A ConfigMap or Secret of which every key becomes an environment variable.
    EnvFromSource {
        /// The ConfigMap.
        CONFIG_MAP_REF config_map_ref: ConfigMapEnvSource<'a> = "configMapRef";
        /// Text in front of the name of each variable.
        PREFIX prefix: &'a str = "prefix";
        /// The Secret.
        SECRET_REF secret_ref: SecretEnvSource<'a> = "secretRef";
    }
}

view! {
    /// What to do after a container's start and before its end.
    Lifecycle {
        /// Runs when the container has started; if it fails, the container is stopped.
        POST_START post_start: LifecycleHandler<'a> = "postStart";
        /// Runs before the container gets its stop signal, within the grace period.
        PRE_STOP pre_stop: LifecycleHandler<'a> = "preStop";
        /// The signal that asks the container to end; without it, that of the image, or SIGTERM.
        STOP_SIGNAL stop_signal: Option<&'a str> = "stopSignal";
    }
}

view! {
    /// A check of a container that is repeated.
    Probe {
        /// The container is healthy if a command in it exits with 0.
        EXEC exec: ExecAction<'a> = "exec";
        /// The number of failures in a row after which the probe has failed.
        FAILURE_THRESHOLD failure_threshold: i64 = "failureThreshold" or 3;
        /// The container is healthy if its gRPC health service says SERVING.
        GRPC grpc: GRPCAction<'a> = "grpc";
        /// The container is healthy if it answers an HTTP request with a status from 200 to 399.
        HTTP_GET http_get: HTTPGetAction<'a> = "httpGet";
        /// The seconds between the container's start and the first check.
        INITIAL_DELAY_SECONDS initial_delay_seconds: i64 = "initialDelaySeconds";
        /// The seconds between two checks.
        PERIOD_SECONDS period_seconds: i64 = "periodSeconds" or 10;
        /// The number of successes in a row after which the probe has succeeded.
        SUCCESS_THRESHOLD success_threshold: i64 = "successThreshold" or 1;
        /// The container is healthy if a port of it takes a connection.
        TCP_SOCKET tcp_socket: TCPSocketAction<'a> = "tcpSocket";
        /// The seconds that the container has to end when this probe stops it, in place of the pod's.
        TERMINATION_GRACE_PERIOD_SECONDS termination_grace_period_seconds: Option<i64> = "terminationGracePeriodSeconds";
        /// The seconds after which a check without an answer has failed.
        TIMEOUT_SECONDS timeout_seconds: i64 = "timeoutSeconds" or 1;
    }
}

view! {
    /// A port that a container listens on.
    ContainerPort {
        /// The number of the port.
        CONTAINER_PORT container_port: i64 = "containerPort";
        /// The only address of the node at which hostPort is open; without it, all are.
        HOST_IP host_ip: &'a str = "hostIP";
        /// A port of the node that leads to this port of a container or sidecar.
        HOST_PORT host_port: i64 = "hostPort";
        /// A name by which Services and probes can refer to the port.
        NAME name: &'a str = "name";
        /// TCP, UDP or SCTP.
        PROTOCOL protocol: &'a str = "protocol" or "TCP";
    }
    PROTOCOL_SCTP = "SCTP";
    PROTOCOL_TCP = "TCP";
    PROTOCOL_UDP = "UDP";
}

view! {
    /// Users and rights of a container.
    SecurityContext {
        /// Whether programs such as sudo can get more rights than the program that started them.
        ALLOW_PRIVILEGE_ESCALATION allow_privilege_escalation: Option<bool> = "allowPrivilegeEscalation";
        /// The AppArmor profile of the container.
        APP_ARMOR_PROFILE app_armor_profile: AppArmorProfile<'a> = "appArmorProfile";
        /// Single rights of root that the container gets or loses.
        CAPABILITIES capabilities: Capabilities<'a> = "capabilities";
        /// Whether the container has all rights of root on the node, and its devices.
        PRIVILEGED privileged: Option<bool> = "privileged";
        /// Which parts of /proc the container sees: Default hides those of the node, and Unmasked, which needs hostUsers: false, hides none.
        PROC_MOUNT proc_mount: Option<&'a str> = "procMount";
        /// Whether the container can only read the files of its image.
        READ_ONLY_ROOT_FILESYSTEM read_only_root_filesystem: Option<bool> = "readOnlyRootFilesystem";
        /// The number of the first group of the container's processes, in place of the pod's and the image's.
        RUN_AS_GROUP run_as_group: Option<i64> = "runAsGroup";
        /// Whether the container is kept from starting if it would run as root.
        RUN_AS_NON_ROOT run_as_non_root: Option<bool> = "runAsNonRoot";
        /// The number of the user that the container runs as, in place of the pod's and the image's.
        RUN_AS_USER run_as_user: Option<i64> = "runAsUser";
        /// The SELinux label of the container.
        SE_LINUX_OPTIONS se_linux_options: SELinuxOptions<'a> = "seLinuxOptions";
        /// Which system calls the container may use.
        SECCOMP_PROFILE seccomp_profile: SeccompProfile<'a> = "seccompProfile";
        /// Settings for a container on Windows.
        WINDOWS_OPTIONS windows_options: WindowsSecurityContextOptions<'a> = "windowsOptions";
    }
    PROC_MOUNT_DEFAULT = "Default";
    PROC_MOUNT_UNMASKED = "Unmasked";
}

view! {
    /// An option of a pod's resolver.
    PodDNSConfigOption {
        /// The option's name, such as ndots.
        NAME name: &'a str = "name";
        /// The option's value, if it has one.
        VALUE value: Option<&'a str> = "value";
    }
}

view! {
    /// The AppArmor profile of containers.
    AppArmorProfile {
        /// With the type Localhost, the name of a profile that is loaded on the node.
        LOCALHOST_PROFILE localhost_profile: Option<&'a str> = "localhostProfile";
        /// RuntimeDefault is the default profile on nodes with AppArmor, Localhost one of the node, and Unconfined none.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// Which system calls containers may use.
    SeccompProfile {
        /// With the type Localhost, the path of a file below seccomp in the node's --kubelet-dir.
        LOCALHOST_PROFILE localhost_profile: Option<&'a str> = "localhostProfile";
        /// RuntimeDefault allows what ordinary programs need, Localhost what a file of the node says, and Unconfined everything.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// The SELinux label of a container.
    SELinuxOptions {
        /// The level in the label.
        LEVEL level: &'a str = "level";
        /// The role in the label.
        ROLE role: &'a str = "role";
        /// The type in the label.
        TYPE type_: &'a str = "type";
        /// The user in the label.
        USER user: &'a str = "user";
    }
}

view! {
    /// Settings for a container on Windows.
    WindowsSecurityContextOptions {
        /// The credentials of a group managed service account.
        GMSA_CREDENTIAL_SPEC gmsa_credential_spec: Option<&'a str> = "gmsaCredentialSpec";
        /// The name of such credentials.
        GMSA_CREDENTIAL_SPEC_NAME gmsa_credential_spec_name: Option<&'a str> = "gmsaCredentialSpecName";
        /// Whether the container runs as a process of the node.
        HOST_PROCESS host_process: Option<bool> = "hostProcess";
        /// The user that runs the container.
        RUN_AS_USER_NAME run_as_user_name: Option<&'a str> = "runAsUserName";
    }
}

view! {
    /// A setting of the Linux kernel.
    Sysctl {
        /// The setting's name, which begins with net., kernel.shm, kernel.msg, kernel.sem or fs.mqueue.
        NAME name: &'a str = "name";
        /// The setting's value.
        VALUE value: &'a str = "value";
    }
}

view! {
    /// What a container does; one of the fields is set.
    ContainerState {
        /// The container runs.
        RUNNING running: ContainerStateRunning<'a> = "running";
        /// The container has ended.
        TERMINATED terminated: ContainerStateTerminated<'a> = "terminated";
        /// The container does not run yet.
        WAITING waiting: ContainerStateWaiting<'a> = "waiting";
    }
}

builder! {
    ContainerStateBuilder of ContainerState {
        running: ContainerStateRunningBuilder = "running";
        terminated: ContainerStateTerminatedBuilder = "terminated";
        waiting: ContainerStateWaitingBuilder = "waiting";
    }
}

view! {
    /// Nodes that a pod should rather get than others.
    PreferredSchedulingTerm {
        /// The nodes.
        PREFERENCE preference: NodeSelectorTerm<'a> = "preference";
        /// How much these nodes are preferred, from 1 to 100.
        WEIGHT weight: i64 = "weight";
    }
}

view! {
    /// The nodes that a pod may get.
    NodeSelector {
        /// Groups of requirements; a node must meet all of one group.
        NODE_SELECTOR_TERMS node_selector_terms: List<'a, NodeSelectorTerm<'a>> = "nodeSelectorTerms";
    }
}

view! {
    /// Pods that a pod should rather be near to, or apart from.
    WeightedPodAffinityTerm {
        /// The pods, and what counts as near.
        POD_AFFINITY_TERM pod_affinity_term: PodAffinityTerm<'a> = "podAffinityTerm";
        /// How much the rule counts, from 1 to 100.
        WEIGHT weight: i64 = "weight";
    }
}

view! {
    /// Other pods, and what counts as near to them.
    PodAffinityTerm {
        /// The labels of the other pods; without it, the rule concerns no pod.
        LABEL_SELECTOR label_selector: LabelSelector<'a> = "labelSelector";
        /// Keys of labels: the rule concerns only pods with the same values as the new pod.
        MATCH_LABEL_KEYS match_label_keys: List<'a, &'a str> = "matchLabelKeys";
        /// Keys of labels: the rule concerns only pods with other values than the new pod.
        MISMATCH_LABEL_KEYS mismatch_label_keys: List<'a, &'a str> = "mismatchLabelKeys";
        /// The labels of the namespaces of the other pods, in addition to namespaces.
        NAMESPACE_SELECTOR namespace_selector: LabelSelector<'a> = "namespaceSelector";
        /// The namespaces of the other pods; without it and namespaceSelector, the pod's own.
        NAMESPACES namespaces: List<'a, &'a str> = "namespaces";
        /// The key of a label: nodes with the same value are near to each other.
        TOPOLOGY_KEY topology_key: &'a str = "topologyKey";
    }
}

view! {
    /// Where the value of an environment variable comes from.
    EnvVarSource {
        /// A key of a ConfigMap.
        CONFIG_MAP_KEY_REF config_map_key_ref: ConfigMapKeySelector<'a> = "configMapKeyRef";
        /// A field of the pod.
        FIELD_REF field_ref: ObjectFieldSelector<'a> = "fieldRef";
        /// A key in a file of an emptyDir, which is read when the container starts.
        FILE_KEY_REF file_key_ref: FileKeySelector<'a> = "fileKeyRef";
        /// A request or limit of a container.
        RESOURCE_FIELD_REF resource_field_ref: ResourceFieldSelector<'a> = "resourceFieldRef";
        /// A key of a Secret.
        SECRET_KEY_REF secret_key_ref: SecretKeySelector<'a> = "secretKeyRef";
    }
}

view! {
    /// A ConfigMap of which every key becomes an environment variable.
    ConfigMapEnvSource {
        /// The ConfigMap's name.
        NAME name: &'a str = "name";
        /// Whether the container starts without the ConfigMap.
        OPTIONAL optional: Option<bool> = "optional";
    }
}

view! {
    /// A Secret of which every key becomes an environment variable.
    SecretEnvSource {
        /// The Secret's name.
        NAME name: &'a str = "name";
        /// Whether the container starts without the Secret.
        OPTIONAL optional: Option<bool> = "optional";
    }
}

view! {
    /// What a lifecycle hook does.
    LifecycleHandler {
        /// Runs a command in the container.
        EXEC exec: ExecAction<'a> = "exec";
        /// Sends an HTTP request, usually to the container.
        HTTP_GET http_get: HTTPGetAction<'a> = "httpGet";
        /// Waits.
        SLEEP sleep: SleepAction<'a> = "sleep";
        /// Opens a connection.
        TCP_SOCKET tcp_socket: TCPSocketAction<'a> = "tcpSocket";
    }
}

view! {
    /// A command in a container.
    ExecAction {
        /// The program and its arguments, which no shell reads.
        COMMAND command: List<'a, &'a str> = "command";
    }
}

view! {
    /// A request to a gRPC health service.
    GRPCAction {
        /// Whether the connection uses TLS.
        MODE mode: Option<&'a str> = "mode";
        /// The number of the port.
        PORT port: i64 = "port";
        /// The name of the service whose health is asked for; empty for the whole server.
        SERVICE service: &'a str = "service" or "";
    }
}

view! {
    /// An HTTP request.
    HTTPGetAction {
        /// The host to connect to, in place of the pod.
        HOST host: &'a str = "host";
        /// Further headers of the request.
        HTTP_HEADERS http_headers: List<'a, HTTPHeader<'a>> = "httpHeaders";
        /// The path of the request.
        PATH path: &'a str = "path" or "/";
        /// The number of the port, or its name in the container's ports.
        PORT port: IntOrString<'a> = "port";
        /// The version of HTTP.
        PROTOCOL protocol: Option<&'a str> = "protocol";
        /// HTTP or HTTPS; certificates are not checked.
        SCHEME scheme: &'a str = "scheme" or "HTTP";
    }
    SCHEME_HTTP = "HTTP";
    SCHEME_HTTPS = "HTTPS";
}

view! {
    /// A connection to a port.
    TCPSocketAction {
        /// The host to connect to, in place of the pod.
        HOST host: &'a str = "host";
        /// The number of the port, or its name in the container's ports.
        PORT port: IntOrString<'a> = "port";
    }
}

view! {
    /// Single rights of root, by their names in Linux, such as NET_ADMIN.
    Capabilities {
        /// Rights that the container gets in addition to the usual ones; ALL stands for all.
        ADD add: List<'a, &'a str> = "add";
        /// Rights that the container does not get; ALL stands for all.
        DROP drop: List<'a, &'a str> = "drop";
    }
}

view! {
    /// A container that runs.
    ContainerStateRunning {
        /// When the container started.
        STARTED_AT started_at: Option<&'a str> = "startedAt";
    }
}

builder! {
    ContainerStateRunningBuilder of ContainerStateRunning {
        started_at: String = "startedAt";
    }
}

view! {
    /// A container that has ended.
    ContainerStateTerminated {
        /// The identifier of the run.
        CONTAINER_ID container_id: &'a str = "containerID";
        /// The exit code; 128 and the signal's number if a signal ended the container.
        EXIT_CODE exit_code: i64 = "exitCode";
        /// When the container ended.
        FINISHED_AT finished_at: Option<&'a str> = "finishedAt";
        /// The container's last message, or why it could not start.
        MESSAGE message: &'a str = "message";
        /// Why the container ended, as one word such as OOMKilled.
        REASON reason: &'a str = "reason";
        /// The number of the signal that ended the container.
        SIGNAL signal: i64 = "signal";
        /// When the container started.
        STARTED_AT started_at: Option<&'a str> = "startedAt";
    }
}

builder! {
    ContainerStateTerminatedBuilder of ContainerStateTerminated {
        container_id: String = "containerID";
        exit_code: i64 = "exitCode";
        finished_at: String = "finishedAt";
        message: String = "message";
        reason: String = "reason";
        signal: i64 = "signal";
        started_at: String = "startedAt";
    }
}

view! {
    /// A container that does not run yet.
    ContainerStateWaiting {
        /// Why the container waits, as a sentence.
        MESSAGE message: &'a str = "message";
        /// Why the container waits, as one word such as ImagePullBackOff.
        REASON reason: &'a str = "reason";
    }
}

builder! {
    ContainerStateWaitingBuilder of ContainerStateWaiting {
        message: String = "message";
        reason: String = "reason";
    }
}

view! {
    /// Requirements that a node must meet, all of them.
    NodeSelectorTerm {
        /// Requirements for the node's labels.
        MATCH_EXPRESSIONS match_expressions: List<'a, NodeSelectorRequirement<'a>> = "matchExpressions";
        /// Requirements for the node's fields, of which there is metadata.name.
        MATCH_FIELDS match_fields: List<'a, NodeSelectorRequirement<'a>> = "matchFields";
    }
}

view! {
    /// A key of a ConfigMap.
    ConfigMapKeySelector {
        /// The key.
        KEY key: &'a str = "key";
        /// The ConfigMap's name.
        NAME name: &'a str = "name";
        /// Whether the variable is left out if the ConfigMap or the key is missing; otherwise the container does not start.
        OPTIONAL optional: Option<bool> = "optional";
    }
}

view! {
    /// A key in a file with lines such as KEY='value'.
    FileKeySelector {
        /// The key.
        KEY key: &'a str = "key";
        /// Whether the variable is left out if the file or the key is missing; otherwise the container does not start.
        OPTIONAL optional: bool = "optional" or false;
        /// The path of the file within the volume.
        PATH path: &'a str = "path";
        /// The emptyDir with the file; the container need not mount it.
        VOLUME_NAME volume_name: &'a str = "volumeName";
    }
}

view! {
    /// A field of the pod.
    ObjectFieldSelector {
        /// The version of the API that fieldPath is written for.
        API_VERSION api_version: &'a str = "apiVersion" or "v1";
        /// The path of the field, such as metadata.name, metadata.labels\['KEY'], spec.nodeName or status.podIP.
        FIELD_PATH field_path: &'a str = "fieldPath";
    }
}

view! {
    /// A request or limit of a container.
    ResourceFieldSelector {
        /// The container; without it, the one that the variable belongs to; a file in a volume needs it.
        CONTAINER_NAME container_name: &'a str = "containerName";
        /// The unit of the result, such as 1Mi; without it, 1.
        DIVISOR divisor: &'a Value = "divisor";
        /// The resource, such as limits.memory or requests.cpu.
        RESOURCE resource: &'a str = "resource";
    }
}

view! {
    /// A key of a Secret.
    SecretKeySelector {
        /// The key.
        KEY key: &'a str = "key";
        /// The Secret's name.
        NAME name: &'a str = "name";
        /// Whether the variable is left out if the Secret or the key is missing; otherwise the container does not start.
        OPTIONAL optional: Option<bool> = "optional";
    }
}

view! {
    /// A pause.
    SleepAction {
        /// The length of the pause in seconds.
        SECONDS seconds: i64 = "seconds";
    }
}

view! {
    /// A header of an HTTP request.
    HTTPHeader {
        /// The header's name.
        NAME name: &'a str = "name";
        /// The header's value.
        VALUE value: &'a str = "value";
    }
}

view! {
    /// A requirement for a label or field of a node.
    NodeSelectorRequirement {
        /// The key of the label, or the name of the field.
        KEY key: &'a str = "key";
        /// In, NotIn, Exists, DoesNotExist, Gt or Lt.
        OPERATOR operator: &'a str = "operator";
        /// The values to compare with; one whole number for Gt and Lt, none for Exists and DoesNotExist.
        VALUES values: List<'a, &'a str> = "values";
    }
    OPERATOR_DOES_NOT_EXIST = "DoesNotExist";
    OPERATOR_EXISTS = "Exists";
    OPERATOR_GT = "Gt";
    OPERATOR_IN = "In";
    OPERATOR_LT = "Lt";
    OPERATOR_NOT_IN = "NotIn";
}

view! {
    /// What a ResourceClaim takes of the node's CPU and memory.
    NodeAllocatableResourceClaimStatus {
        /// The containers that use the claim.
        CONTAINERS containers: List<'a, &'a str> = "containers";
        /// The amounts that the claimed devices stand for.
        MAPPING mapping: &'a Value = "mapping";
        /// The amounts that the claimed devices take in addition.
        OVERHEAD overhead: &'a Value = "overhead";
        /// The name of the claim.
        RESOURCE_CLAIM_NAME resource_claim_name: &'a str = "resourceClaimName";
    }
}
