//! Descriptions of pod templates, containers and their placement.
use super::{environment::environment, page::Page, volumes::volumes};
use sampan_api::views::{
    Container, ContainerPort, ContainerState, ContainerStatus, List, Pod, PodTemplateSpec, Probe, ResourceRequirements,
    SeccompProfile, Toleration, TopologySpreadConstraint,
};
use sampan_printers::{
    age,
    columns::{or_none, selector},
};

/// Adds the pod template of a deployment, replica set or job.
pub fn describe(template: PodTemplateSpec<'_>, page: &mut Page) {
    let metadata = template.metadata();
    page.head(0, "Pod Template");
    page.map(1, "Labels", metadata.labels());
    if !metadata.annotations().is_empty() {
        page.annotations(1, "Annotations", metadata.annotations());
    }

    let spec = template.spec();
    page.field_if(1, "Service Account", spec.service_account_name());
    if !spec.init_containers().is_empty() {
        containers(1, "Init Containers", spec.init_containers(), None, page);
    }
    containers(1, "Containers", spec.containers(), None, page);
    volumes(1, spec.volumes(), page);

    spread(1, spec.topology_spread_constraints(), page);
    page.field_if(1, "Priority Class Name", spec.priority_class_name());
    page.map(1, "Node-Selectors", spec.node_selector());
    tolerations(1, spec.tolerations(), page);
}

/// Adds containers. Unless they are those of a template, `in_pod` has their pod and their statuses.
pub fn containers<'a>(
    level: usize,
    head: &str,
    specs: List<'a, Container<'a>>,
    in_pod: Option<(Pod<'a>, List<'a, ContainerStatus<'a>>)>,
    page: &mut Page,
) {
    let (pod, statuses) = in_pod.unzip();
    page.head(level, head);
    for spec in specs {
        let status = statuses
            .into_iter()
            .flatten()
            .find(|status| status.name() == spec.name());
        page.head(level + 1, spec.name());
        container(level + 2, spec, status, page);
        environment(level + 2, spec, pod, page);
        mounts(level + 2, spec, page);
    }
}

fn container(level: usize, spec: Container<'_>, status: Option<ContainerStatus<'_>>, page: &mut Page) {
    page.field_if_some(level, "Container ID", status.map(ContainerStatus::container_id));
    page.field(level, "Image", spec.image());
    page.field_if_some(level, "Image ID", status.map(ContainerStatus::image_id));
    ports(level, spec.ports(), page);
    seccomp(level, spec.security_context().seccomp_profile(), page);

    for (name, words) in [("Command", spec.command()), ("Args", spec.args())] {
        if !words.is_empty() {
            page.head(level, name);
        }
        for line in words.iter().flat_map(str::lines) {
            page.line(level + 1, line);
        }
    }

    if let Some(status) = status {
        container_status(level, status, page);
    }
    resources(level, spec.resources(), page);

    for (name, one) in [
        ("Liveness", spec.liveness_probe()),
        ("Readiness", spec.readiness_probe()),
        ("Startup", spec.startup_probe()),
    ] {
        if one.is_set() {
            page.field(level, name, probe(one));
        }
    }
}

fn container_status(level: usize, status: ContainerStatus<'_>, page: &mut Page) {
    state(level, "State", status.state(), page);

    let last = status.last_state();
    if last.running().is_set() || last.terminated().is_set() || last.waiting().is_set() {
        state(level, "Last State", last, page);
    }

    page.field(level, "Ready", if status.ready() { "True" } else { "False" });
    page.field(level, "Restart Count", status.restart_count());
}

/// Adds the limits and requests of a container or a pod.
pub fn resources(level: usize, resources: ResourceRequirements<'_>, page: &mut Page) {
    for (name, amounts) in [("Limits", resources.limits()), ("Requests", resources.requests())] {
        if !amounts.is_empty() {
            page.quantities(level, name, amounts);
        }
    }
}

/// Adds the seccomp profile of a container or a pod.
pub fn seccomp(level: usize, profile: SeccompProfile<'_>, page: &mut Page) {
    page.field_if(level, "SeccompProfile", profile.type_());
    page.field_if(
        level,
        "LocalhostProfile",
        profile.localhost_profile().unwrap_or_default(),
    );
}

/// Adds the topology spread constraints of a pod.
pub fn spread<'a>(level: usize, constraints: List<'a, TopologySpreadConstraint<'a>>, page: &mut Page) {
    let show = |one: TopologySpreadConstraint<'_>| {
        format!(
            "{}:{} when max skew {} is exceeded for selector {}",
            one.topology_key(),
            one.when_unsatisfiable(),
            one.max_skew(),
            selector(one.label_selector().json())
        )
    };
    if !constraints.is_empty() {
        page.list(level, "Topology Spread Constraints", constraints.iter().map(show));
    }
}

fn ports<'a>(level: usize, ports: List<'a, ContainerPort<'a>>, page: &mut Page) {
    let show = |number: fn(ContainerPort<'a>) -> i64| {
        let one = |port: ContainerPort<'a>| match port.name() {
            "" => format!("{}/{}", number(port), port.protocol()),
            name => format!("{}/{} ({name})", number(port), port.protocol()),
        };
        or_none(&Vec::from_iter(ports.iter().map(one)).join(", "))
    };

    let word = if ports.len() > 1 { "Ports" } else { "Port" };
    page.field(level, word, show(ContainerPort::container_port));
    page.field(level, &format!("Host {word}"), show(ContainerPort::host_port));
}

fn state(level: usize, name: &str, state: ContainerState<'_>, page: &mut Page) {
    let time = |time: Option<&str>| age::long(time.unwrap_or_default());
    let end = state.terminated();

    if state.running().is_set() {
        page.field(level, name, "Running");
        page.field(level + 1, "Started", time(state.running().started_at()));
    } else if end.is_set() {
        page.field(level, name, "Terminated");
        page.field_if(level + 1, "Reason", end.reason());
        message(level + 1, end.message(), page);
        page.field(level + 1, "Exit Code", end.exit_code());
        if end.signal() != 0 {
            page.field(level + 1, "Signal", end.signal());
        }
        page.field(level + 1, "Started", time(end.started_at()));
        page.field(level + 1, "Finished", time(end.finished_at()));
    } else {
        page.field(level, name, "Waiting");
        page.field_if(level + 1, "Reason", state.waiting().reason());
        page.field_if(level + 1, "Message", state.waiting().message());
    }
}

/// Adds a message that a program has left, with its lines in one column.
fn message(level: usize, message: &str, page: &mut Page) {
    let lines = message.trim_end().lines().map(|line| line.replace('\t', " "));
    if !message.trim_end().is_empty() {
        page.list(level, "Message", lines);
    }
}

fn probe(probe: Probe<'_>) -> String {
    format!(
        "{} delay={}s timeout={}s period={}s #success={} #failure={}",
        probe_action(probe),
        probe.initial_delay_seconds(),
        probe.timeout_seconds(),
        probe.period_seconds(),
        probe.success_threshold(),
        probe.failure_threshold()
    )
}

fn probe_action(probe: Probe<'_>) -> String {
    let get = probe.http_get();
    let socket = probe.tcp_socket();
    let grpc = probe.grpc();

    if probe.exec().is_set() {
        format!("exec [{}]", probe.exec().command().join(" "))
    } else if get.is_set() {
        let scheme = get.scheme().to_lowercase();
        format!("http-get {scheme}://{}:{}{}", get.host(), get.port(), get.path())
    } else if socket.is_set() {
        format!("tcp-socket {}:{}", socket.host(), socket.port())
    } else if grpc.is_set() {
        format!("grpc <pod>:{} {}", grpc.port(), grpc.service())
    } else {
        "unknown".to_owned()
    }
}

fn mounts(level: usize, spec: Container<'_>, page: &mut Page) {
    page.head_of(level, "Mounts", spec.volume_mounts().as_slice());
    for mount in spec.volume_mounts() {
        let mode = if mount.read_only() { "ro" } else { "rw" };
        let options = match mount.sub_path() {
            "" => mode.to_owned(),
            path => format!("{mode},path=\"{path}\""),
        };
        page.line(
            level + 1,
            format_args!("{} from {} ({options})", mount.mount_path(), mount.name()),
        );
    }

    if !spec.volume_devices().is_empty() {
        page.head(level, "Devices");
    }
    for device in spec.volume_devices() {
        page.line(
            level + 1,
            format_args!("{} from {}", device.device_path(), device.name()),
        );
    }
}

/// Adds tolerations, one per line.
pub fn tolerations<'a>(level: usize, tolerations: List<'a, Toleration<'a>>, page: &mut Page) {
    page.list(level, "Tolerations", tolerations.iter().map(toleration));
}

/// Formats a toleration: `disk=ssd:NoSchedule for 300s`.
fn toleration(toleration: Toleration<'_>) -> String {
    let mut shown = toleration.key().to_owned();
    for (sign, part) in [('=', toleration.value()), (':', toleration.effect())] {
        if !part.is_empty() {
            shown.push(sign);
            shown.push_str(part);
        }
    }

    if toleration.operator() == "Exists" {
        shown.push_str(if shown.is_empty() { "op=Exists" } else { " op=Exists" });
    }
    if let Some(seconds) = toleration.toleration_seconds() {
        shown.push_str(&format!(" for {seconds}s"));
    }
    shown
}
