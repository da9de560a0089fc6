//! The Pod Security Standards, in each version of Kubernetes.
//!
//! Source: <https://kubernetes.io/docs/concepts/security/pod-security-standards/>
use sampan_sdk::{Value, items};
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
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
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

const HANDLERS: [&str; 5] = [
    "/livenessProbe",
    "/readinessProbe",
    "/startupProbe",
    "/lifecycle/postStart",
    "/lifecycle/preStop",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Baseline,
    Restricted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standard {
    pub level: Level,
    /// The minor version of Kubernetes.
    pub version: u32,
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = if self.level == Level::Baseline {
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
    pub fn violations(self, pod: &Value) -> Vec<Violation> {
        let mut checks = Checks {
            spec: &pod["spec"],
            version: self.version,
            found: Vec::new(),
        };
        checks.host();
        checks.privileges();
        checks.profiles(&pod["metadata"]["annotations"]);
        if self.level == Level::Restricted {
            checks.restricted();
        }
        checks.found
    }
}

pub fn containers(spec: &Value) -> impl Iterator<Item = &Value> {
    ["initContainers", "containers", "ephemeralContainers"]
        .into_iter()
        .flat_map(move |field| items(&spec[field]))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns `container "a"` or `containers "a", "b"` for those of the items that are wrong; the empty text for none.
fn named<'a>(noun: &str, all: impl Iterator<Item = &'a Value>, is_wrong: impl Fn(&Value) -> bool) -> String {
    let names: Vec<String> = all
        .filter(|item| is_wrong(item))
        .map(|item| item["name"].to_string())
        .collect();
    match names.len() {
        0 => String::new(),
        1 => format!("{noun} {}", names[0]),
        _ => format!("{noun}s {}", names.join(", ")),
    }
}

fn is_confined(profile: &Value) -> bool {
    matches!(text(&profile["type"]), "RuntimeDefault" | "Localhost")
}

struct Checks<'a> {
    spec: &'a Value,
    version: u32,
    found: Vec<Violation>,
}

impl Checks<'_> {
    fn add(&mut self, reason: &'static str, culprits: &str, demand: &str) {
        if !culprits.is_empty() {
            let detail = format!("{culprits} {demand}").trim_end().to_owned();
            self.found.push(Violation { reason, detail });
        }
    }

    fn containers(&self, is_wrong: impl Fn(&Value) -> bool) -> String {
        named("container", containers(self.spec), is_wrong)
    }

    /// Names the containers whose security context is wrong.
    fn contexts(&self, is_wrong: impl Fn(&Value) -> bool) -> String {
        self.containers(|container| is_wrong(&container["securityContext"]))
    }

    /// Names the pod, too, if its security context is wrong.
    fn all_contexts(&self, is_wrong: impl Fn(&Value) -> bool) -> String {
        match (is_wrong(&self.spec["securityContext"]), self.contexts(&is_wrong)) {
            (false, containers) => containers,
            (true, containers) if containers.is_empty() => "pod".to_owned(),
            (true, containers) => format!("pod and {containers}"),
        }
    }

    /// Names the containers that neither set a field nor inherit it from the pod.
    fn lacking(&self, field: &str) -> String {
        let containers =
            self.contexts(|context| context[field].is_null() && self.spec["securityContext"][field].is_null());
        if containers.is_empty() {
            containers
        } else {
            format!("pod or {containers}")
        }
    }

    fn host(&mut self) {
        let shared = ["hostNetwork", "hostPID", "hostIPC"]
            .into_iter()
            .filter(|field| self.spec[field] == true);
        let shared: Vec<String> = shared.map(|field| format!("{field}=true")).collect();
        self.add("host namespaces", &shared.join(", "), "");
        let volumes = named("volume", items(&self.spec["volumes"]).iter(), |volume| {
            !volume["hostPath"].is_null()
        });
        self.add("hostPath volumes", &volumes, "");
        let has_port = |container: &Value| {
            items(&container["ports"])
                .iter()
                .any(|port| port["hostPort"].as_i64().unwrap_or(0) != 0)
        };
        self.add("hostPort", &self.containers(has_port), "must not use a hostPort");
        let names_host = |container: &Value| {
            let mut handlers = HANDLERS.iter().filter_map(|pointer| container.pointer(pointer));
            handlers.any(|handler| {
                ["httpGet", "tcpSocket"]
                    .iter()
                    .any(|action| !text(&handler[action]["host"]).is_empty())
            })
        };
        if self.version >= 34 {
            self.add(
                "probe or lifecycle host",
                &self.containers(names_host),
                "must not set the host of a probe or lifecycle handler",
            );
        }
    }

    /// Returns whether a user namespace relaxes the rules.
    fn has_own_users(&self) -> bool {
        self.version >= 35 && self.spec["hostUsers"] == false
    }

    fn proc_mount(&mut self) {
        let unmasked = self.contexts(|context| !matches!(text(&context["procMount"]), "" | "Default"));
        self.add("procMount", &unmasked, "must not set securityContext.procMount");
    }

    fn privileges(&mut self) {
        let version = self.version;
        self.add(
            "privileged",
            &self.contexts(|context| context["privileged"] == true),
            "must not set securityContext.privileged=true",
        );
        let adding = self.contexts(|context| {
            items(&context["capabilities"]["add"])
                .iter()
                .any(|name| !BASELINE_CAPABILITIES.contains(&text(name)))
        });
        self.add(
            "non-default capabilities",
            &adding,
            "must not include others in securityContext.capabilities.add",
        );
        if !self.has_own_users() {
            self.proc_mount();
        }
        let on_host = self.all_contexts(|context| context["windowsOptions"]["hostProcess"] == true);
        self.add(
            "hostProcess",
            &on_host,
            "must not set securityContext.windowsOptions.hostProcess=true",
        );
        let is_safe = |name: &str| SYSCTLS.iter().any(|(safe, since)| *safe == name && *since <= version);
        let sysctls = items(&self.spec["securityContext"]["sysctls"])
            .iter()
            .map(|sysctl| text(&sysctl["name"]));
        self.add(
            "forbidden sysctls",
            &sysctls.filter(|name| !is_safe(name)).collect::<Vec<_>>().join(", "),
            "",
        );
    }

    fn profiles(&mut self, annotations: &Value) {
        let is_unconfined = |profile: &Value| !profile.is_null() && !is_confined(profile);
        let unconfined = self.all_contexts(|context| is_unconfined(&context["seccompProfile"]));
        self.add(
            "seccompProfile",
            &unconfined,
            "must not set securityContext.seccompProfile.type to \"Unconfined\"",
        );
        let unconfined = self.all_contexts(|context| is_unconfined(&context["appArmorProfile"]));
        self.add(
            "forbidden AppArmor profile",
            &unconfined,
            "must not set AppArmor profile type to \"Unconfined\"",
        );
        let annotated = annotations.as_object().into_iter().flatten().filter(|(key, value)| {
            let is_allowed = matches!(text(value), "" | "runtime/default") || text(value).starts_with("localhost/");
            key.starts_with("container.apparmor.security.beta.kubernetes.io/") && !is_allowed
        });
        let annotated: Vec<String> = annotated.map(|(key, value)| format!("{key}={value}")).collect();
        self.add("forbidden AppArmor profile", &annotated.join(", "), "");
        let labelled = self.all_contexts(|context| {
            let options = &context["seLinuxOptions"];
            let has_type = SELINUX_TYPES
                .iter()
                .any(|(name, since)| *name == text(&options["type"]) && *since <= self.version);
            !has_type || !text(&options["user"]).is_empty() || !text(&options["role"]).is_empty()
        });
        self.add(
            "seLinuxOptions",
            &labelled,
            "set forbidden securityContext.seLinuxOptions",
        );
    }

    fn restricted(&mut self) {
        if self.version >= 8 {
            let escalating = self.contexts(|context| context["allowPrivilegeEscalation"] != false);
            self.add(
                "allowPrivilegeEscalation != false",
                &escalating,
                "must set securityContext.allowPrivilegeEscalation=false",
            );
        }
        if self.version >= 22 {
            let keeping =
                self.contexts(|context| !items(&context["capabilities"]["drop"]).iter().any(|name| name == "ALL"));
            self.add(
                "unrestricted capabilities",
                &keeping,
                "must set securityContext.capabilities.drop=[\"ALL\"]",
            );
            let adding = self.contexts(|context| {
                items(&context["capabilities"]["add"])
                    .iter()
                    .any(|name| name != "NET_BIND_SERVICE")
            });
            self.add(
                "unrestricted capabilities",
                &adding,
                "must include only \"NET_BIND_SERVICE\" in securityContext.capabilities.add",
            );
        }
        // A template may have a volume without a type, which is an emptyDir.
        let is_restricted = |volume: &Value| {
            let mut fields = volume.as_object().into_iter().flatten();
            fields.any(|(field, _)| field != "name" && !RESTRICTED_VOLUMES.contains(&field.as_str()))
        };
        self.add(
            "restricted volume types",
            &named("volume", items(&self.spec["volumes"]).iter(), is_restricted),
            "must not use a restricted volume type",
        );
        if self.has_own_users() {
            // Only the level baseline relaxes this rule.
            self.proc_mount();
        } else {
            let as_root = self.all_contexts(|context| context["runAsNonRoot"] == false);
            self.add(
                "runAsNonRoot != true",
                &as_root,
                "must not set securityContext.runAsNonRoot=false",
            );
            self.add(
                "runAsNonRoot != true",
                &self.lacking("runAsNonRoot"),
                "must set securityContext.runAsNonRoot=true",
            );
            let as_root = self.all_contexts(|context| self.version >= 23 && context["runAsUser"] == 0);
            self.add("runAsUser=0", &as_root, "must not set runAsUser=0");
        }
        if self.version >= 19 {
            let demand = "must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\"";
            self.add("seccompProfile", &self.lacking("seccompProfile"), demand);
        }
    }
}
