//! The Jobs that run restic, and the reading of their outcome.
use crate::POD_LABEL;
use object_views::{
    Condition, Container, ContainerState, ContainerStateTerminated, ContainerStatus, Job, Pod, PodSpec, PodStatus,
    ResourceQuota, ResourceRequirements, SecurityContext,
};
use serde::Deserialize;
use serde_json::{Value, json};

/// The name of the only container of a Job.
pub const CONTAINER: &str = "main";

/// The place of a claim in restic's container, and so the path of each backup.
pub const DATA: &str = "/data";

/// The key of a repository's Secret with the certificates of a private authority.
pub const CA_CERTIFICATE: &str = "CA_CERTIFICATE";

/// The key of a repository's Secret with the key from which each namespace's password is derived.
pub const KEY: &str = "BACKUP_KEY";

const PRELUDE: &str = include_str!("prelude.sh");

/// The characters that are kept of a failed container's last words.
const MAX_MESSAGE: usize = 400;

/// The place of the repositories, and the way to run restic for them.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Repository {
    /// The repository of a claim is `URL/NAMESPACE/CLAIM`.
    pub url: String,
    /// A Secret with restic's variables, such as `RESTIC_PASSWORD`.
    pub secret_name: String,
    pub image: String,
    /// Without a user, restic runs as root.
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub resources: Value,
}

impl Repository {
    /// Returns the spec of a pod that runs a script with the repository of `source`, which is `NAMESPACE/CLAIM`.
    pub fn pod(&self, source: &str, script: &str, arguments: &[String]) -> Value {
        let url = format!("{}/{source}", self.url.trim_end_matches('/'));
        let variables = [
            ("RESTIC_REPOSITORY", url.as_str()),
            ("SOURCE", source),
            ("RESTIC_CACHE_DIR", "/tmp/cache"),
            ("RESTIC_PROGRESS_FPS", "0.1"),
        ];
        let mut security = json!({"runAsUser": 0, "allowPrivilegeEscalation": false});
        if let Some(user) = self.run_as_user {
            security = json!({"runAsUser": user, "runAsGroup": self.run_as_group.unwrap_or(user), "runAsNonRoot": true,
                "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
        }
        security[SecurityContext::SECCOMP_PROFILE] = json!({"type": "RuntimeDefault"});

        let mut container = json!({
            "name": CONTAINER, "image": self.image, "command": shell(&format!("{PRELUDE}{script}"), arguments),
            "env": variables.map(|(name, value)| json!({"name": name, "value": literal(value)})),
            "envFrom": [{"secretRef": {"name": self.secret_name}}], "securityContext": security,
            "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
        });
        if self.resources.is_object() {
            container[Container::RESOURCES] = self.resources.clone();
        }
        json!({"containers": [container], "volumes": [{"name": "tmp", "emptyDir": {}}],
            "automountServiceAccountToken": false, "enableServiceLinks": false})
    }
}

/// Adds a claim at [`DATA`] to the result of [`Repository::pod`].
pub fn mount(pod: &mut Value, claim: &str, read_only: bool) {
    let source = json!({"claimName": claim, "readOnly": read_only});
    push(
        &mut pod[PodSpec::VOLUMES],
        json!({"name": "data", "persistentVolumeClaim": source}),
    );
    let mount = json!({"name": "data", "mountPath": DATA, "readOnly": read_only});
    push(&mut container(pod)[Container::VOLUME_MOUNTS], mount);
}

/// Adds a variable to the result of [`Repository::pod`].
pub fn set_variable(pod: &mut Value, name: &str, value: &str) {
    push(
        &mut container(pod)[Container::ENV],
        json!({"name": name, "value": literal(value)}),
    );
}

fn container(pod: &mut Value) -> &mut Value {
    &mut pod[PodSpec::CONTAINERS][0]
}

fn push(list: &mut Value, item: Value) {
    if let Some(list) = list.as_array_mut() {
        list.push(item);
    }
}

/// Lets a pod run on nodes with taints: a backup has to go where its volume is.
pub fn tolerate_taints(pod: &mut Value) {
    pod[PodSpec::TOLERATIONS] = if pod[PodSpec::NODE_NAME].is_string() {
        json!([{"operator": "Exists"}])
    } else {
        json!([{"operator": "Exists", "effect": "NoSchedule"}])
    };
}

/// Gives a pod the requests and limits that some ResourceQuotas demand of each, unless it has its own.
pub fn meet_quotas<'a>(pod: &mut Value, quotas: impl IntoIterator<Item = &'a Value>) {
    const AMOUNTS: [(&str, &str, &str); 2] = [("cpu", "10m", "500m"), ("memory", "32Mi", "512Mi")];
    for quota in quotas {
        let hard = ResourceQuota::new(quota).spec().hard();
        let counts = |name: &str| hard.get(name).is_some_and(|amount| !amount.is_null());
        for (resource, request, limit) in AMOUNTS {
            let needs_limit = counts(&format!("limits.{resource}"));
            let needs_request = needs_limit || counts(resource) || counts(&format!("requests.{resource}"));
            for (list, amount, is_needed) in [
                (ResourceRequirements::REQUESTS, request, needs_request),
                (ResourceRequirements::LIMITS, limit, needs_limit),
            ] {
                if is_needed && pod[PodSpec::CONTAINERS][0][Container::RESOURCES][list][resource].is_null() {
                    container(pod)[Container::RESOURCES][list][resource] = amount.into();
                }
            }
        }
    }
}

/// Returns the `command` of a container that runs a script.
pub fn shell(script: &str, arguments: &[String]) -> Vec<String> {
    let words = ["sh", "-c", script, "sh"].into_iter();
    words.chain(arguments.iter().map(String::as_str)).map(literal).collect()
}

/// Escapes a text, in which a node would replace `$(NAME)`.
pub fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

/// Returns a Job that runs a pod once. `step` is the value of the pod's label.
pub fn once(name: &str, step: &str, mut pod: Value) -> Value {
    pod[PodSpec::RESTART_POLICY] = "Never".into();
    container(&mut pod)[Container::TERMINATION_MESSAGE_POLICY] = "FallbackToLogsOnError".into();
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name},
        "spec": {"backoffLimit": 0, "template": {"metadata": {"labels": {POD_LABEL: step}}, "spec": pod}}})
}

/// How far a Job of [`once`] is.
#[derive(Debug, PartialEq, Eq)]
pub enum State {
    /// Its container has not started, for this reason.
    Waiting(String),
    Running,
    /// With the container's termination message.
    Succeeded(String),
    Failed(String),
}

/// Returns the state of a Job. Its own container decides, since an injected sidecar may run for ever.
pub fn state(job: &Value, pod: Option<&Value>) -> State {
    let explained = |reason: &str, message: &str| format!("{reason}: {message}").trim_matches([':', ' ']).to_owned();
    let condition = |status, kind| pod_model::conditions::find(status, kind).map(Condition::new);
    let status = Pod::new(pod.unwrap_or(&Value::Null)).status();
    let own = status
        .container_statuses()
        .iter()
        .find(|container| container.name() == CONTAINER);
    let own = own.map_or(ContainerState::new(&Value::Null), ContainerStatus::state);
    let end = own.terminated();
    let exit_code = &end.json()[ContainerStateTerminated::EXIT_CODE];
    let failure = condition(Job::new(job).status().json(), "Failed").filter(|found| found.status() == "True");
    let unscheduled = condition(status.json(), "PodScheduled").filter(|found| found.status() == "False");

    if *exit_code == 0 {
        State::Succeeded(end.message().to_owned())
    } else if status.json()[PodStatus::REASON].is_string() && status.phase() == "Failed" {
        State::Failed(explained(status.reason(), status.message()))
    } else if end.json().is_object() {
        let words = last_words(end.message());
        let cause = format!("{words} ({}, exit code {exit_code})", end.reason());
        State::Failed(cause.trim().to_owned())
    } else if let Some(failure) = failure {
        let cause = explained(failure.reason(), failure.message());
        State::Failed(format!("its pod has ended early ({cause})"))
    } else if own.running().json().is_object() {
        State::Running
    } else if pod.is_none() {
        State::Waiting("the Job has no pod".to_owned())
    } else if let Some(unscheduled) = unscheduled {
        State::Waiting(explained(unscheduled.reason(), unscheduled.message()))
    } else {
        State::Waiting(explained(own.waiting().reason(), own.waiting().message()))
    }
}

/// Returns the lines of a log that name the cause of a failure.
pub fn last_words(log: &str) -> String {
    let lines: Vec<&str> = log.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let is_summary = |line: &str| line.starts_with("Fatal: There were");
    let fatal = lines
        .iter()
        .rfind(|line| line.starts_with("Fatal:") && !is_summary(line));
    let words = fatal.map_or_else(
        || lines[lines.len().saturating_sub(3)..].join("; "),
        ToString::to_string,
    );
    words.chars().filter(|c| !c.is_control()).take(MAX_MESSAGE).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_container(state_of_container: Value) -> State {
        let statuses =
            json!([{"name": "proxy", "state": {"running": {}}}, {"name": CONTAINER, "state": state_of_container}]);
        state(&Value::Null, Some(&json!({"status": {"containerStatuses": statuses}})))
    }

    #[test]
    fn a_job_has_the_state_of_its_own_container() {
        let done = of_container(json!({"terminated": {"exitCode": 0, "message": "ab12"}}));
        assert_eq!(done, State::Succeeded("ab12".to_owned()));
        let waiting = of_container(json!({"waiting": {"reason": "ErrImagePull", "message": "not found"}}));
        assert_eq!(waiting, State::Waiting("ErrImagePull: not found".to_owned()));
        let log = "Fatal: unable to open config file: Access Denied.\nIs there a repository at the following location?\ns3:x\n";
        let failed = of_container(json!({"terminated": {"exitCode": 1, "reason": "Error", "message": log}}));
        let cause = "Fatal: unable to open config file: Access Denied. (Error, exit code 1)";
        assert_eq!(failed, State::Failed(cause.to_owned()));
    }

    #[test]
    fn a_node_replaces_nothing_in_a_command() {
        assert_eq!(shell("echo $(HOME) $$", &[])[2], "echo $$(HOME) $$$$");
    }
}
