//! Dormant pods, whose process ends while they are idle: their handler, and the fields that they cannot have. Servers and
//! nodes both check these, since a server of an older release admits such a pod.
use crate::{
    Meta,
    runtime_class::{DORMANT_HANDLER, HANDLER_ANNOTATION},
    views::{Container, ContainerPort, PodSpec},
};
use pod_model::well_known;
use serde_json::Value;

/// The handler, and the RuntimeClass with it that every cluster has.
pub const HANDLER: &str = DORMANT_HANDLER;

const BANDWIDTH_ANNOTATIONS: [&str; 2] = [well_known::INGRESS_BANDWIDTH, well_known::EGRESS_BANDWIDTH];

const ONE_CONTAINER: &str = "is one container";
const SHARED_NETWORK: &str = "shares a network namespace with other pods";
const NO_PROCESS: &str = "has no process while it sleeps";

/// A field that a dormant pod cannot have.
#[derive(Debug, thiserror::Error)]
#[error("a dormant pod {why}: leave this field out, or the runtimeClassName")]
pub struct Refusal {
    /// Its path in the pod.
    pub field: String,
    why: &'static str,
}

/// Returns whether the servers have given a pod the handler.
pub fn has_handler(pod: &Meta) -> bool {
    pod.annotations
        .get(HANDLER_ANNOTATION)
        .is_some_and(|name| name == HANDLER)
}

/// Returns the fields of a pod that a dormant one cannot have.
pub fn refusals(spec: &Value, has_annotation: impl Fn(&str) -> bool) -> Vec<Refusal> {
    let mut found = Vec::new();
    let mut refuse = |field: String, why| found.push(Refusal { field, why });
    let pod = PodSpec::new(spec);
    let container = Container::new(&pod.containers().json()[0]);

    // These are read as JSON, so that a value of the wrong type is refused, too.
    for (field, value, why) in [
        ("containers[1]", &pod.containers().json()[1], ONE_CONTAINER),
        ("initContainers", &pod.init_containers().json()[0], ONE_CONTAINER),
        (
            "ephemeralContainers",
            &pod.ephemeral_containers().json()[0],
            ONE_CONTAINER,
        ),
        ("hostNetwork", &spec[PodSpec::HOST_NETWORK], SHARED_NETWORK),
        (
            "securityContext.sysctls",
            &pod.security_context().sysctls().json()[0],
            SHARED_NETWORK,
        ),
        (
            "hostUsers",
            &Value::Bool(pod.host_users() == Some(false)),
            SHARED_NETWORK,
        ),
        ("hostPID", &spec[PodSpec::HOST_PID], NO_PROCESS),
        ("hostIPC", &spec[PodSpec::HOST_IPC], NO_PROCESS),
        (
            "shareProcessNamespace",
            &spec[PodSpec::SHARE_PROCESS_NAMESPACE],
            NO_PROCESS,
        ),
        ("containers[0].stdin", &container.json()[Container::STDIN], NO_PROCESS),
        ("containers[0].tty", &container.json()[Container::TTY], NO_PROCESS),
    ] {
        if !matches!(value, Value::Null | Value::Bool(false)) {
            refuse(format!("spec.{field}"), why);
        }
    }

    for (index, port) in container.ports().iter().enumerate() {
        if port.protocol() != ContainerPort::PROTOCOL_TCP {
            refuse(format!("spec.containers[0].ports[{index}]"), "serves only TCP");
        }
    }

    for (field, probe) in [
        (Container::STARTUP_PROBE, container.startup_probe()),
        (Container::LIVENESS_PROBE, container.liveness_probe()),
        (Container::READINESS_PROBE, container.readiness_probe()),
    ] {
        if probe.exec().json().is_object() {
            refuse(format!("spec.containers[0].{field}.exec"), "runs no programs");
        }
    }

    for name in BANDWIDTH_ANNOTATIONS.into_iter().filter(|name| has_annotation(name)) {
        refuse(format!("metadata.annotations[{name}]"), SHARED_NETWORK);
    }
    found
}
