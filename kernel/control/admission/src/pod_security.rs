//! The step of the chain that calls the plugin of the Pod Security slot, in namespaces with its labels.
//!
//! The admission contract has no state and no audit log, so this step lists the existing pods and writes the annotation.
use super::{
    causes::Causes,
    plugins::{failure, input, matches},
    request::{Operation, Request},
    review::Review,
};
use sampan_api::{ApiError, Key, Object, Reason, Selection};
use sampan_plugin_host::{AdmissionCall, AdmissionPlugins, computing};
use sampan_sandbox::admission::{self as contract, AdmissionResponse};
use sampan_state::Snapshot;

/// The slot of Pod Security. It is not the plugin's name, which an older cluster may have given to a plugin of its own.
pub const POD_SECURITY_SLOT: &str = "pod-security.kubernetes.io";

const PREFIX: &str = "pod-security.kubernetes.io/";
const ENFORCE: &str = "pod-security.kubernetes.io/enforce";
const ENFORCE_VERSION: &str = "pod-security.kubernetes.io/enforce-version";

/// The audit annotation, without the prefix. A warning that starts with it and a colon is its value.
const AUDIT: &str = "audit-violations";

/// Number of existing pods that are checked when a namespace gets a stricter level, as in Kubernetes.
const MAX_EXISTING_PODS: usize = 3000;

type Ask<'a> = &'a dyn Fn(&contract::Request) -> Result<AdmissionResponse, ApiError>;

/// Checks the labels that a write of a namespace sets or changes. Returns whether one of them names a level with rules.
pub fn check_labels(stored: Option<&Object>, next: &Object, causes: &mut Causes) -> bool {
    let mut has_rules = false;
    for (key, value) in &next.metadata.labels {
        let is_known = stored.is_some_and(|stored| stored.metadata.labels.get(key) == Some(value));
        let field = || format!("metadata.labels[{key}]");
        match key.strip_prefix(PREFIX).filter(|_| !is_known) {
            Some("enforce" | "warn" | "audit") => {
                causes.one_of(&field(), value, &["privileged", "baseline", "restricted"]);
                has_rules |= value != "privileged";
            }
            Some("enforce-version" | "warn-version" | "audit-version") => {
                let minor = value.strip_prefix("v1.").and_then(|minor| minor.parse::<u32>().ok());
                causes.require(
                    value == "latest" || minor.is_some(),
                    &field(),
                    "must be \"latest\" or \"v1.x\"",
                );
            }
            _ => {}
        }
    }
    has_rules
}

fn enforces(namespace: &Object) -> bool {
    namespace
        .metadata
        .labels
        .get(ENFORCE)
        .is_some_and(|level| level != "privileged")
}

/// Returns whether an update of a namespace changes the labels of a level that it then enforces.
fn changes_enforcement(review: &Review<'_>) -> bool {
    review
        .request
        .old
        .zip(review.object.as_ref())
        .is_some_and(|(old, next)| {
            let differs = |key: &str| old.metadata.labels.get(key) != next.metadata.labels.get(key);
            enforces(next) && (differs(ENFORCE) || differs(ENFORCE_VERSION))
        })
}

pub fn applies_to(plugins: &AdmissionPlugins, request: &Request<'_>, state: &Snapshot) -> bool {
    if request.is_about("namespaces") {
        return request.operation == Operation::Update && request.subresource.is_empty() && !request.by_controller;
    }
    let is_written = matches!(request.operation, Operation::Create | Operation::Update)
        && matches!(request.subresource, "" | "ephemeralcontainers");
    let is_wanted = || {
        let slots = plugins.slots();
        slots.is_none_or(|slots| slots.iter().any(|slot| slot.wants(&|rule| matches(rule, request))))
    };
    let has_labels = || {
        let namespace = state.get(&Key::new("namespaces", "", &request.key.namespace));
        namespace.is_some_and(|namespace| namespace.metadata.labels.keys().any(|key| key.starts_with(PREFIX)))
    };
    // A pod must not pass because the slot has no plugin.
    is_written && has_labels() && (request.is_about("pods") || is_wanted())
}

/// A plugin that fails or is missing refuses the pods of a namespace that enforces a level. Other writes get a warning.
pub async fn validate(plugins: &AdmissionPlugins, review: &mut Review<'_>) -> Result<(), ApiError> {
    let request = review.request;
    if !applies_to(plugins, request, review.state) || (request.is_about("namespaces") && !changes_enforcement(review)) {
        return Ok(());
    }
    match ask_plugin(plugins, review).await {
        Ok(None) => Ok(()),
        Ok(Some(denial)) => Err(request.forbidden(Reason::Forbidden, review.name(), &denial)),
        Err(error) if request.is_about("pods") && review.namespace.as_deref().is_some_and(enforces) => Err(error),
        Err(error) => {
            review.warn(&format!("PodSecurity was not checked: {}", error.message));
            Ok(())
        }
    }
}

/// Records the plugin's warnings and audit annotation, and returns its denial.
async fn ask_plugin(plugins: &AdmissionPlugins, review: &mut Review<'_>) -> Result<Option<String>, ApiError> {
    let request = review.request;
    let slots = plugins.loaded().await?;
    let slot = slots.iter().find(|slot| slot.is(POD_SECURITY_SLOT));
    let slot = slot.ok_or_else(|| ApiError::unavailable("this server has no plugin for Pod Security"))?;
    let _turn = plugins.turn().await;
    computing(|| {
        let ask = |given: &contract::Request| {
            let answer = plugins.ask(slot, AdmissionCall::Validate, given, &|rule| matches(rule, request));
            answer.map_err(|error| failure(slot.name(), &error.to_string()))
        };
        if request.is_about("namespaces") {
            return warn_of_existing_pods(review, &ask).map(|()| None);
        }
        let answer = ask(&input(review))?;
        for warning in &answer.warnings {
            match warning.split_once(": ") {
                Some((AUDIT, value)) => review.audit(&format!("{PREFIX}{AUDIT}"), value),
                _ => review.warn(warning),
            }
        }
        Ok(answer.denial)
    })
}

/// Shows the plugin each pod of an updated namespace, as the subresource `pods` and with the namespace's new labels.
fn warn_of_existing_pods(review: &mut Review<'_>, ask: Ask<'_>) -> Result<(), ApiError> {
    let (state, namespace) = (review.state, review.name().to_owned());
    let labels = review.object.iter().flat_map(|next| next.metadata.labels.clone());
    let mut given = contract::Request {
        subresource: "pods".to_owned(),
        namespace: namespace.clone(),
        namespace_labels: labels.collect(),
        ..input(review)
    };
    let pods = Selection {
        namespace,
        ..Selection::of("pods")
    };
    for (key, pod) in state.list(&pods).take(MAX_EXISTING_PODS) {
        given.name = key.name.to_string();
        given.object = Some(String::from_utf8_lossy(&pod.to_json()).into_owned());
        ask(&given)?.warnings.iter().for_each(|warning| review.warn(warning));
    }
    Ok(())
}
