//! The Pod Security Standards, in each version of Kubernetes.
//!
//! Source: <https://kubernetes.io/docs/concepts/security/pod-security-standards/>
use sampan_sdk::{
    Value,
    views::{Container, Field, Map, PodSpec, PodTemplateSpec, SecurityContext, Sysctl, Volume},
};
use std::fmt;

pub const LATEST: u32 = u32::MAX;

const BASELINE_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

const RESTRICTED_VOLUMES: [&str; 9] = [
    Volume::CONFIG_MAP.name,
    Volume::CSI.name,
    Volume::DOWNWARD_API.name,
    Volume::EMPTY_DIR.name,
    Volume::EPHEMERAL.name,
    Volume::IMAGE.name,
    Volume::PERSISTENT_VOLUME_CLAIM.name,
    Volume::PROJECTED.name,
    Volume::SECRET.name,
];

/// The safe sysctls, each with the first minor version that allows it.
const SYSCTLS: [(&str, u32); 12] = [
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.ip_local_reserved_ports", 27),
    ("net.ipv4.tcp_keepalive_time", 29),
    ("net.ipv4.tcp_fin_timeout", 29),
    ("net.ipv4.tcp_keepalive_intvl", 29),
    ("net.ipv4.tcp_keepalive_probes", 29),
    ("net.ipv4.tcp_rmem", 32),
    ("net.ipv4.tcp_wmem", 32),
];

const SELINUX_TYPES: [(&str, u32); 5] = [
    ("", 0),
    ("container_t", 0),
    ("container_init_t", 0),
    ("container_kvm_t", 0),
    ("container_engine_t", 31),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityLevel {
    Baseline,
    Restricted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standard {
    pub level: SecurityLevel,
    /// The minor version of Kubernetes.
    pub version: u32,
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = if self.level == SecurityLevel::Baseline {
            "baseline"
        } else {
            "restricted"
        };
        match self.version {
            LATEST => write!(f, "{level}:latest"),
            minor => write!(f, "{level}:v1.{minor}"),
        }
    }
}

pub struct Violation {
    pub reason: &'static str,
    detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.reason, self.detail)
    }
}

impl Standard {
    /// Returns the rules that a pod or a template breaks.
    pub fn violations(self, pod: PodTemplateSpec<'_>) -> Vec<Violation> {
        let mut checks = Checks {
            spec: pod.spec(),
            version: self.version,
            found: Vec::new(),
        };
        checks.host();
        checks.privileges();
        checks.profiles(pod.metadata().annotations());
        if self.level == SecurityLevel::Restricted {
            checks.restricted();
        }
        checks.found
    }
}

pub fn containers(spec: PodSpec<'_>) -> impl Iterator<Item = Container<'_>> {
    let ephemeral = spec.ephemeral_containers().as_slice().iter().map(Container::new);
    spec.init_containers().iter().chain(spec.containers()).chain(ephemeral)
}

/// Returns `container "a"` or `containers "a", "b"` for these names; the empty text for none.
fn named<'a>(noun: &str, names: impl Iterator<Item = &'a Value>) -> String {
    let names: Vec<String> = names.map(Value::to_string).collect();
    match names.len() {
        0 => String::new(),
        1 => format!("{noun} {}", names[0]),
        _ => format!("{noun}s {}", names.join(", ")),
    }
}

fn is_confined(profile_type: &str) -> bool {
    matches!(profile_type, "RuntimeDefault" | "Localhost")
}

/// Returns whether a probe or a lifecycle handler of a container names a host.
fn names_host(container: Container<'_>) -> bool {
    let probes = [
        container.liveness_probe(),
        container.readiness_probe(),
        container.startup_probe(),
    ];
    let probes = probes.map(|probe| (probe.http_get(), probe.tcp_socket()));
    let handlers = [container.lifecycle().post_start(), container.lifecycle().pre_stop()];
    let handlers = handlers.map(|handler| (handler.http_get(), handler.tcp_socket()));

    let mut actions = probes.into_iter().chain(handlers);
    actions.any(|(http, tcp)| !http.host().is_empty() || !tcp.host().is_empty())
}

fn has_restricted_type(volume: Volume<'_>) -> bool {
    // A template may have a volume without a type, which is an emptyDir.
    let mut fields = volume.json().as_object().into_iter().flatten();
    fields.any(|(field, _)| field != Volume::NAME.name && !RESTRICTED_VOLUMES.contains(&field.as_str()))
}

struct Checks<'a> {
    spec: PodSpec<'a>,
    version: u32,
    found: Vec<Violation>,
}

impl<'a> Checks<'a> {
    fn add(&mut self, reason: &'static str, culprits: &str, demand: &str) {
        if !culprits.is_empty() {
            let detail = format!("{culprits} {demand}").trim_end().to_owned();
            self.found.push(Violation { reason, detail });
        }
    }

    fn containers(&self, is_wrong: impl Fn(Container<'a>) -> bool) -> String {
        let wrong = containers(self.spec).filter(|container| is_wrong(*container));
        named("container", wrong.map(|container| &container.json()[Container::NAME]))
    }

    fn volumes(&self, is_wrong: impl Fn(Volume<'a>) -> bool) -> String {
        let wrong = self.spec.volumes().iter().filter(|volume| is_wrong(*volume));
        named("volume", wrong.map(|volume| &volume.json()[Volume::NAME]))
    }

    /// Names the containers whose security context is wrong.
    fn contexts(&self, is_wrong: impl Fn(SecurityContext<'a>) -> bool) -> String {
        self.containers(|container| is_wrong(container.security_context()))
    }

    /// Returns the pod's security context, for the fields that it shares with those of containers.
    fn pod_context(&self) -> SecurityContext<'a> {
        SecurityContext::new(self.spec.security_context().json())
    }

    /// Names the pod, too, if its security context is wrong.
    fn all_contexts(&self, is_wrong: impl Fn(SecurityContext<'a>) -> bool) -> String {
        match (is_wrong(self.pod_context()), self.contexts(&is_wrong)) {
            (false, containers) => containers,
            (true, containers) if containers.is_empty() => "pod".to_owned(),
            (true, containers) => format!("pod and {containers}"),
        }
    }

    /// Names the containers that neither set a field nor inherit it from the pod.
    fn lacking<T: Copy>(&self, field: Field<SecurityContext<'a>, T>) -> String {
        let containers = self.contexts(|context| !context.has(field) && !self.pod_context().has(field));
        if containers.is_empty() {
            containers
        } else {
            format!("pod or {containers}")
        }
    }

    fn host(&mut self) {
        let shared = [PodSpec::HOST_NETWORK, PodSpec::HOST_PID, PodSpec::HOST_IPC].into_iter();
        let shared = shared.filter(|field| self.spec.json()[*field] == true);
        let shared: Vec<String> = shared.map(|field| format!("{field}=true")).collect();
        self.add("host namespaces", &shared.join(", "), "");

        let volumes = self.volumes(|volume| volume.has(Volume::HOST_PATH));
        self.add("hostPath volumes", &volumes, "");

        let listening = self.containers(|container| container.ports().iter().any(|port| port.host_port() != 0));
        self.add("hostPort", &listening, "must not use a hostPort");

        if self.version >= 34 {
            let demand = "must not set the host of a probe or lifecycle handler";
            self.add("probe or lifecycle host", &self.containers(names_host), demand);
        }
    }

    /// Returns whether a user namespace relaxes the rules.
    fn has_own_users(&self) -> bool {
        self.version >= 35 && self.spec.host_users() == Some(false)
    }

    fn proc_mount(&mut self) {
        let unmasked = self.contexts(|context| !matches!(context.proc_mount(), None | Some("" | "Default")));
        self.add("procMount", &unmasked, "must not set securityContext.procMount");
    }

    fn privileges(&mut self) {
        let privileged = self.contexts(|context| context.privileged() == Some(true));
        self.add(
            "privileged",
            &privileged,
            "must not set securityContext.privileged=true",
        );

        let is_default = |name| BASELINE_CAPABILITIES.contains(&name);
        let adding = self.contexts(|context| !context.capabilities().add().iter().all(is_default));
        let demand = "must not include others in securityContext.capabilities.add";
        self.add("non-default capabilities", &adding, demand);

        if !self.has_own_users() {
            self.proc_mount();
        }

        let on_host = self.all_contexts(|context| context.windows_options().host_process() == Some(true));
        let demand = "must not set securityContext.windowsOptions.hostProcess=true";
        self.add("hostProcess", &on_host, demand);

        let is_safe = |name: &str| {
            SYSCTLS
                .iter()
                .any(|(safe, since)| *safe == name && *since <= self.version)
        };
        let sysctls = self.spec.security_context().sysctls().iter().map(Sysctl::name);
        let forbidden: Vec<&str> = sysctls.filter(|name| !is_safe(name)).collect();
        self.add("forbidden sysctls", &forbidden.join(", "), "");
    }

    fn profiles(&mut self, annotations: Map<'_, &str>) {
        let unconfined = self.all_contexts(|context| {
            let profile = context.seccomp_profile();
            profile.is_set() && !is_confined(profile.type_())
        });
        let demand = "must not set securityContext.seccompProfile.type to \"Unconfined\"";
        self.add("seccompProfile", &unconfined, demand);

        let unconfined = self.all_contexts(|context| {
            let profile = context.app_armor_profile();
            profile.is_set() && !is_confined(profile.type_())
        });
        let demand = "must not set AppArmor profile type to \"Unconfined\"";
        self.add("forbidden AppArmor profile", &unconfined, demand);

        let annotated = annotations.iter().filter(|(key, value)| {
            let is_allowed = matches!(*value, "" | "runtime/default") || value.starts_with("localhost/");
            key.starts_with("container.apparmor.security.beta.kubernetes.io/") && !is_allowed
        });
        let annotated: Vec<String> = annotated
            .map(|(key, value)| format!("{key}={}", Value::from(value)))
            .collect();
        self.add("forbidden AppArmor profile", &annotated.join(", "), "");

        let labelled = self.all_contexts(|context| {
            let options = context.se_linux_options();
            let has_type = SELINUX_TYPES
                .iter()
                .any(|(name, since)| *name == options.type_() && *since <= self.version);
            !has_type || !options.user().is_empty() || !options.role().is_empty()
        });
        let demand = "set forbidden securityContext.seLinuxOptions";
        self.add("seLinuxOptions", &labelled, demand);
    }

    fn restricted(&mut self) {
        if self.version >= 8 {
            let escalating = self.contexts(|context| context.allow_privilege_escalation() != Some(false));
            let demand = "must set securityContext.allowPrivilegeEscalation=false";
            self.add("allowPrivilegeEscalation != false", &escalating, demand);
        }
        if self.version >= 22 {
            self.restricted_capabilities();
        }

        let volumes = self.volumes(has_restricted_type);
        self.add(
            "restricted volume types",
            &volumes,
            "must not use a restricted volume type",
        );

        if self.has_own_users() {
            // Only the level baseline relaxes this rule.
            self.proc_mount();
        } else {
            self.non_root();
        }

        if self.version >= 19 {
            let demand = "must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\"";
            self.add(
                "seccompProfile",
                &self.lacking(SecurityContext::SECCOMP_PROFILE),
                demand,
            );
        }
    }

    fn restricted_capabilities(&mut self) {
        let keeping = self.contexts(|context| !context.capabilities().drop().contains("ALL"));
        let demand = "must set securityContext.capabilities.drop=[\"ALL\"]";
        self.add("unrestricted capabilities", &keeping, demand);

        let adding = self.contexts(|context| {
            context
                .capabilities()
                .add()
                .iter()
                .any(|name| name != "NET_BIND_SERVICE")
        });
        let demand = "must include only \"NET_BIND_SERVICE\" in securityContext.capabilities.add";
        self.add("unrestricted capabilities", &adding, demand);
    }

    fn non_root(&mut self) {
        let as_root = self.all_contexts(|context| context.run_as_non_root() == Some(false));
        let demand = "must not set securityContext.runAsNonRoot=false";
        self.add("runAsNonRoot != true", &as_root, demand);

        let lacking = self.lacking(SecurityContext::RUN_AS_NON_ROOT);
        let demand = "must set securityContext.runAsNonRoot=true";
        self.add("runAsNonRoot != true", &lacking, demand);

        let as_root = self.all_contexts(|context| self.version >= 23 && context.run_as_user() == Some(0));
        self.add("runAsUser=0", &as_root, "must not set runAsUser=0");
    }
}
