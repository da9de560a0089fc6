//! The step of the chain that calls the plugin of the Pod Security slot, in namespaces with its labels. The defaults of the
//! PodSecurityConfiguration reach the plugin as labels.
//!
//! The admission contract 0.1 has no state and no audit log, so this step lists the existing pods and writes the annotation.
use super::{
    causes::Causes,
    plugins::{self, AdmissionPlugins, POD_SECURITY_SLOT, input},
    request::{Operation, Request},
    review::Review,
};
use sampan_api::{
    ApiError, Key, Object, Reason, Selection,
    views::{Map, PodSecurityConfiguration, PodSecurityDefaults, PodSecurityExemptions, PodSpec},
};
use sampan_kinds::{Document, pod::spec_in, pod_security};
use sampan_plugin_host::computing;
use sampan_state::Snapshot;
use sampan_worlds::admission::{self as contract, AdmissionCall, AdmissionResponse};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const PREFIX: &str = "pod-security.kubernetes.io/";
const ENFORCE: &str = "pod-security.kubernetes.io/enforce";
const ENFORCE_VERSION: &str = "pod-security.kubernetes.io/enforce-version";

/// From the weakest to the strictest.
const LEVELS: [&str; 3] = ["privileged", "baseline", "restricted"];

/// The audit annotation, without the prefix. A warning that starts with it and a colon is its value.
const AUDIT: &str = "audit-violations";

/// Number of existing pods that are checked when a namespace gets a stricter level, as in Kubernetes.
const MAX_EXISTING_PODS: usize = 3000;

type Ask<'a> = &'a dyn Fn(&Review<'_>, &contract::Request) -> Result<AdmissionResponse, ApiError>;

/// Checks the labels that a write of a namespace sets or changes.
pub fn check_labels(stored: Option<&Object>, next: &Object, causes: &mut Causes) {
    for (key, value) in &next.metadata.labels {
        let is_known = stored.is_some_and(|stored| stored.metadata.labels.get(key) == Some(value));
        let field = || format!("metadata.labels[{key}]");
        match key.strip_prefix(PREFIX).filter(|_| !is_known) {
            Some("enforce" | "warn" | "audit") => causes.one_of(&field(), value, &LEVELS),
            Some("enforce-version" | "warn-version" | "audit-version") => {
                causes.require(
                    pod_security::is_version(value),
                    &field(),
                    "must be \"latest\" or \"v1.x\"",
                );
            }
            _ => {}
        }
    }
}

type Labels = BTreeMap<String, String>;

/// The fields of the PodSecurityConfiguration; null if there is none.
struct Configuration {
    defaults: Value,
    exemptions: Value,
}

impl Configuration {
    fn of(state: &Snapshot) -> Self {
        Self::read(&state.get(&pod_security::key()).unwrap_or_default())
    }

    /// Defaults that cannot be read enforce the strictest level, since they may have been meant to.
    fn read(object: &Object) -> Self {
        let mut defaults = object.field_value(PodSecurityConfiguration::DEFAULTS.name);
        if let Err(error) = PodSecurityDefaults::checked(&defaults) {
            tracing::warn!(%error, "cannot read the defaults of the PodSecurityConfiguration, so `restricted` is enforced");
            defaults = json!({PodSecurityDefaults::ENFORCE: PodSecurityDefaults::ENFORCE_RESTRICTED});
        }

        Configuration {
            defaults,
            exemptions: object.field_value(PodSecurityConfiguration::EXEMPTIONS.name),
        }
    }

    fn exemptions(&self) -> PodSecurityExemptions<'_> {
        PodSecurityExemptions::new(&self.exemptions)
    }

    /// Returns the labels of a namespace, with the defaults of those that it lacks.
    fn labels(&self, namespace: Option<&Object>) -> Labels {
        let mut labels: Labels = namespace
            .iter()
            .flat_map(|namespace| namespace.metadata.labels.clone())
            .collect();

        let rank = |level: &str| LEVELS.iter().position(|known| *known == level);
        let by_default = PodSecurityDefaults::new(&self.defaults).enforce();
        let enforced = rank(labels.get(ENFORCE).map_or(by_default, String::as_str));

        for (name, value) in Map::<&str>::new(&self.defaults).iter() {
            // The author of a template must learn that its pods will be refused.
            let hides_refusals = name == PodSecurityDefaults::WARN.name && rank(value) < enforced;
            if !value.is_empty() && !hides_refusals {
                labels
                    .entry(format!("{PREFIX}{name}"))
                    .or_insert_with(|| value.to_owned());
            }
        }
        labels
    }

    fn exempts_class_of(&self, object: &Object) -> bool {
        let classes = self.exemptions().runtime_classes();
        let is_exempt = |spec: &Value| classes.contains(PodSpec::new(spec).runtime_class_name().unwrap_or_default());
        !classes.is_empty() && spec_in(&Document::from(object)).is_some_and(is_exempt)
    }

    /// Returns the labels by which a write is checked; `None` if it needs no check.
    fn labels_for(&self, review: &mut Review<'_>) -> Option<Labels> {
        let request = review.request;
        if !request.is_about("namespaces") {
            let is_exempt = self.exemptions().namespaces().contains(&request.key.namespace)
                || self.exemptions().usernames().contains(&request.who.user)
                || review
                    .object
                    .as_ref()
                    .is_some_and(|object| self.exempts_class_of(object));
            return (!is_exempt).then(|| self.labels(review.namespace.as_deref()));
        }

        let old = self.labels(request.old);
        let next = self.labels(review.object.as_ref());
        let keeps_level = [ENFORCE, ENFORCE_VERSION]
            .iter()
            .all(|key| old.get(*key) == next.get(*key));
        if !enforces(&next) || keeps_level {
            return None;
        }
        if self.exemptions().namespaces().contains(review.name()) {
            review.warn("the level has no effect: the PodSecurityConfiguration exempts this namespace");
            return None;
        }
        Some(next)
    }
}

/// Returns the labels that the slot's plugin sees, or `None` if the request is exempt.
pub fn labels_for(review: &mut Review<'_>) -> Option<Labels> {
    Configuration::of(review.state).labels_for(review)
}

fn enforces(labels: &Labels) -> bool {
    labels.get(ENFORCE).is_some_and(|level| level != "privileged")
}

pub fn applies_to(plugins: &AdmissionPlugins, request: &Request<'_>, state: &Snapshot) -> bool {
    if request.is_about("namespaces") {
        return request.operation == Operation::Update && request.subresource.is_empty() && !request.by_controller;
    }

    let is_written = matches!(request.operation, Operation::Create | Operation::Update)
        && matches!(request.subresource, "" | "ephemeralcontainers");
    let is_wanted = || {
        let slots = plugins.slots();
        slots.is_none() || plugins::may_match(&slots, request, state)
    };
    let has_labels = || {
        let namespace = state.get(&Key::new("namespaces", "", &request.key.namespace));
        namespace.is_some_and(|namespace| namespace.metadata.labels.keys().any(|key| key.starts_with(PREFIX)))
    };
    let has_defaults = || state.get(&pod_security::key()).is_some();
    // A pod must not pass because the slot has no plugin.
    is_written && (has_labels() || has_defaults()) && (request.is_about("pods") || is_wanted())
}

/// A plugin that fails or is missing refuses the pods of a namespace that enforces a level. Other writes get a warning.
pub async fn validate(plugins: &AdmissionPlugins, review: &mut Review<'_>) -> Result<(), ApiError> {
    let request = review.request;
    if !applies_to(plugins, request, review.state) {
        return Ok(());
    }
    let Some(labels) = labels_for(review) else {
        return Ok(());
    };
    match ask_plugin(plugins, review, &labels).await {
        Ok(None) => Ok(()),
        Ok(Some(denial)) => Err(request.forbidden(Reason::Forbidden, review.name(), &denial)),
        Err(error) if request.is_about("pods") && enforces(&labels) => Err(error),
        Err(error) => {
            review.warn(&format!("PodSecurity was not checked: {}", error.message));
            Ok(())
        }
    }
}

/// Records the plugin's warnings and audit annotation, and returns its denial.
async fn ask_plugin(
    plugins: &AdmissionPlugins,
    review: &mut Review<'_>,
    labels: &Labels,
) -> Result<Option<String>, ApiError> {
    let request = review.request;
    let slots = plugins.loaded().await?;
    let slot = slots.iter().find(|slot| slot.is(POD_SECURITY_SLOT));
    let slot = slot.ok_or_else(|| ApiError::unavailable("this server has no plugin for Pod Security"))?;

    let _turn = plugins.turn().await;
    let ask = |review: &Review<'_>, given: &contract::Request| {
        plugins::ask(plugins, slot, AdmissionCall::Validate, review, given)
    };
    let given = contract::Request {
        namespace_labels: labels.clone().into_iter().collect(),
        ..input(review)
    };
    if request.is_about("namespaces") {
        return computing(|| warn_of_existing_pods(review, given, &ask)).map(|()| None);
    }

    let answer = ask(review, &given)?;
    for warning in &answer.warnings {
        match warning.split_once(": ") {
            Some((AUDIT, value)) => review.audit(&format!("{PREFIX}{AUDIT}"), value),
            _ => review.warn(warning),
        }
    }
    Ok(answer.denial)
}

/// Shows the plugin each pod of an updated namespace, as the subresource `pods` and with the namespace's new labels.
fn warn_of_existing_pods(review: &mut Review<'_>, update: contract::Request, ask: Ask<'_>) -> Result<(), ApiError> {
    let state = review.state;
    let namespace = review.name().to_owned();
    let configuration = Configuration::of(state);
    let mut given = contract::Request {
        subresource: "pods".to_owned(),
        namespace: namespace.clone(),
        ..update
    };

    let pods = Selection {
        namespace,
        ..Selection::of("pods")
    };
    let existing = state.list(&pods).take(MAX_EXISTING_PODS);
    for (key, pod) in existing.filter(|(_, pod)| !configuration.exempts_class_of(pod)) {
        given.name = key.name.to_string();
        given.object = Some(String::from_utf8_lossy(&pod.to_json()).into_owned());
        ask(review, &given)?
            .warnings
            .iter()
            .for_each(|warning| review.warn(warning));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_defaults_enforce_the_strictest_level() {
        let enforced = |defaults: Value| {
            let object = Object::default().with_field("defaults", &defaults);
            Configuration::read(&object).labels(None).remove(ENFORCE)
        };
        assert_eq!(enforced(Value::Null), None);
        assert_eq!(enforced(json!({"enforce": "baseline"})).unwrap(), "baseline");
        assert_eq!(enforced(json!({"enforce": ["baseline"]})).unwrap(), "restricted");
    }
}
