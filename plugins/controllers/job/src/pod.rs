//! Creates the pods of a Job, with Kubernetes' labels, and with a completion index if the Job is indexed.
use crate::failure_policy::Failure;
use sampan_sdk::{
    Value,
    controller::Object,
    serde_json::json,
    views::{Container, JobSpec, PodSpec},
};

/// The finalizer of pods that are not counted yet.
pub const FINALIZER: &str = "batch.kubernetes.io/job-tracking";

/// The label with the name of a pod's Job.
pub const JOB_NAME: &str = "batch.kubernetes.io/job-name";

/// The label with the uid of a pod's Job, which a generated selector names.
pub const JOB_UID: &str = "batch.kubernetes.io/controller-uid";

/// The annotation and the label with a pod's completion index.
const INDEX: &str = "batch.kubernetes.io/job-completion-index";

/// The annotations with the failures of a pod's index before this pod: those that count towards `backoffLimitPerIndex`,
/// and those that `podFailurePolicy` ignores.
const FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
const IGNORED_FAILURES: &str = "batch.kubernetes.io/job-index-ignored-failure-count";

/// The environment variable with a pod's completion index.
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";

/// The limit of a generated name without its suffix, so that the name is a DNS label.
const MAX_PREFIX: usize = 58;

/// The limit of a DNS label, and so of a host name.
const MAX_HOSTNAME: usize = 63;

/// Returns a pod's completion index.
pub fn index(pod: &Object) -> Option<i64> {
    pod.annotation(INDEX)?.parse::<u32>().ok().map(i64::from)
}

/// The failures of a completion index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Failures {
    pub counted: i64,
    pub ignored: i64,
}

impl Failures {
    /// Returns the failures before a pod.
    pub fn before(pod: &Object) -> Self {
        let count = |name: &str| {
            let count = pod.annotation(name).and_then(|text| text.parse::<u32>().ok());
            i64::from(count.unwrap_or(0))
        };
        Failures {
            counted: count(FAILURES),
            ignored: count(IGNORED_FAILURES),
        }
    }

    /// Returns the failures after a pod has failed.
    pub fn after(pod: &Object, failure: &Failure) -> Self {
        let mut failures = Failures::before(pod);
        match failure {
            Failure::Ignore => failures.ignored += 1,
            _ => failures.counted += 1,
        }
        failures
    }

    pub fn total(self) -> i64 {
        self.counted + self.ignored
    }
}

/// Creates a pod of the Job. `failures` are those of its index, if the Job has a `backoffLimitPerIndex`.
pub fn of(job: &Object, index: Option<i64>, failures: Option<Failures>) -> Value {
    let template = JobSpec::new(job.spec()).template();
    let name = job.name();

    let fields = |map: &Value| Value::Object(map.as_object().cloned().unwrap_or_default());
    let mut labels = fields(template.metadata().labels().json());
    let mut annotations = fields(template.metadata().annotations().json());
    for (label, value) in [
        (JOB_NAME, name),
        ("job-name", name),
        (JOB_UID, job.uid()),
        ("controller-uid", job.uid()),
    ] {
        labels[label] = json!(value);
    }

    let mut spec = template.spec().json().clone();
    let mut ending = "-".to_owned();
    if let Some(index) = index {
        ending = format!("-{index}-");
        annotations[INDEX] = json!(index.to_string());
        labels[INDEX] = json!(index.to_string());
        inject_index(&mut spec, name, index);
    }
    if let Some(failures) = failures {
        annotations[FAILURES] = json!(failures.counted.to_string());
        if failures.ignored > 0 {
            annotations[IGNORED_FAILURES] = json!(failures.ignored.to_string());
        }
    }

    let metadata = json!({
        "generateName": prefix(name, &ending),
        "namespace": job.key.namespace,
        "labels": labels,
        "annotations": annotations,
        "finalizers": [FINALIZER],
        "ownerReferences": [job.controller_owner_ref()],
    });
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
}

/// Returns the part of a pod's name before the generated suffix.
fn prefix(name: &str, ending: &str) -> String {
    let short = name.get(..MAX_PREFIX.saturating_sub(ending.len())).unwrap_or(name);
    format!("{}{ending}", short.trim_end_matches(['-', '.']))
}

/// Sets the environment variable and the host name that contain a pod's completion index.
fn inject_index(spec: &mut Value, name: &str, index: i64) {
    let hostname = format!("{name}-{index}");
    // Older servers accepted Jobs with other names. Their pods have the host names of all pods.
    if hostname.len() <= MAX_HOSTNAME && !hostname.contains('.') {
        spec[PodSpec::HOSTNAME] = json!(hostname);
    }

    for list in [PodSpec::INIT_CONTAINERS, PodSpec::CONTAINERS] {
        let containers = spec
            .get_mut(list.name)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten();
        for container in containers {
            let env = Container::new(container).env();
            if !env.iter().any(|variable| variable.name() == INDEX_VARIABLE) {
                let mut env = env.as_slice().to_vec();
                env.push(json!({"name": INDEX_VARIABLE, "value": index.to_string()}));
                container[Container::ENV] = json!(env);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{of, prefix};
    use sampan_sdk::{Value, serde_json::json};

    #[test]
    fn a_name_that_no_host_can_have_is_no_host_name() {
        let hostname = |name: &str| {
            let job = sampan_sdk::testing::object("jobs.batch", name, json!({"template": {"spec": {}}}));
            of(&job, Some(7), None)["spec"]["hostname"].clone()
        };
        assert_eq!(hostname("pi"), "pi-7");
        assert_eq!(hostname("pi.example"), Value::Null);
        assert_eq!(hostname(&"a".repeat(62)), Value::Null);
    }

    #[test]
    fn a_long_name_leaves_room_for_the_suffix() {
        assert_eq!(prefix("pi", "-12-"), "pi-12-");
        let long = "a".repeat(63);
        assert_eq!(prefix(&long, "-"), format!("{}-", "a".repeat(57)));
        assert_eq!(prefix(&long, "-12-").len(), 58);
        let dotted = format!("{}.b", "a".repeat(56));
        assert_eq!(prefix(&dotted, "-"), format!("{}-", "a".repeat(56)));
    }
}
