//! The part of the chain that calls plugins of the world `admission`.
use super::{
    error::StepError,
    long_calls::release_worker,
    plugin_context::context,
    request::{Operation, Request},
    review::{self, Review},
};
use sampan_api::{
    ApiError, Key, Object, Reason, Selection,
    plugin::{self, Mode, PluginSpec, PluginStatus, World},
};
use sampan_auth::authorization::is_admin;
use sampan_plugin_host::{DifferingDecision, Instances, RequestPlugins, RequestWorld, Slot, Slots, computing};
use sampan_sandbox::{CallError, Loaded};
use sampan_state::Snapshot;
use sampan_worlds::admission::{self as contract, AdmissionCall, AdmissionPlugin, AdmissionResponse};

/// The slot of Pod Security. It is not the plugin's name, which an older cluster may have given to a plugin of its own.
pub const POD_SECURITY_SLOT: &str = "pod-security.kubernetes.io";

pub type AdmissionPlugins = RequestPlugins<Instance>;
pub type AdmissionSlots = Slots<Instance>;

/// An instance that serves requests.
pub struct Instance(AdmissionPlugin);

impl RequestWorld for Instance {
    const WORLD: World = World::Admission;
    const NEEDS_ALL_SLOTS: bool = true;

    fn instantiate(loaded: &Loaded) -> Result<Self, CallError> {
        let plugin = computing(|| AdmissionPlugin::new(loaded))?;
        Ok(Instance(plugin.with_tick_hook(release_worker)))
    }
}

impl From<Operation> for contract::Operation {
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::Create => contract::Operation::Create,
            Operation::Update => contract::Operation::Update,
            Operation::Delete => contract::Operation::Delete,
            Operation::Connect => contract::Operation::Connect,
        }
    }
}

/// A rule may name Events by either of their groups.
fn matches(rule: &contract::Rule, request: &Request<'_>) -> bool {
    let names = |resource: &str| rule.matches(request.operation.into(), resource, request.subresource);
    names(&request.key.resource) || (request.is_about("events") && names("events.events.k8s.io"))
}

/// Returns whether the rules of a plugin ask for a call.
pub fn wants(plugin: &Loaded, call: AdmissionCall, request: &Request<'_>) -> bool {
    contract::rules(plugin)
        .iter()
        .any(|rule| (rule.mutates || call == AdmissionCall::Validate) && matches(rule, request))
}

fn slot_wants(slot: &Slot<Instance>, call: AdmissionCall, request: &Request<'_>, state: &Snapshot) -> bool {
    let is_owed_to = |name: &str| {
        let plugin = state.get(&Key::new(plugin::RESOURCE, "", name));
        plugin.is_some_and(|plugin| may_want(&plugin, request))
    };
    slot.not_loaded().is_some_and(is_owed_to) || slot.plugins().any(|plugin| wants(&plugin.loaded, call, request))
}

/// Returns whether a plugin that is not loaded may want a request. Without the resources in its status, it may want any.
fn may_want(plugin: &Object, request: &Request<'_>) -> bool {
    let Some(resources) = plugin.field::<PluginStatus>("status").unwrap_or_default().watches else {
        return true;
    };
    let rule = contract::Rule {
        operations: vec![request.operation.into()],
        resources,
        mutates: true,
    };
    matches(&rule, request)
}

/// Returns whether a request must wait for the plugins that the server is still loading.
fn awaits_plugins(request: &Request<'_>, state: &Snapshot) -> bool {
    let decides = |spec: PluginSpec| {
        spec.world == World::Admission && spec.slot != POD_SECURITY_SLOT && spec.effective().mode == Mode::Active
    };
    let all = Selection::of(plugin::RESOURCE);
    let mut plugins = state.list(&all).map(|(_, plugin)| plugin);
    plugins.any(|plugin| {
        plugin.may_mention("spec", World::Admission.as_str())
            && plugin.field("spec").is_ok_and(decides)
            && may_want(&plugin, request)
    })
}

fn failure(plugin: &str, why: &str) -> ApiError {
    ApiError::internal(format!(
        "Internal error occurred: admission plugin {plugin:?} failed: {why}"
    ))
}

pub fn input(review: &Review<'_>) -> contract::Request {
    let request = review.request;
    let namespace = review.namespace.iter();
    contract::Request {
        operation: request.operation.into(),
        resource: request.key.resource.to_string(),
        subresource: request.subresource.to_owned(),
        namespace: request.key.namespace.to_string(),
        name: review.name().to_owned(),
        namespace_labels: namespace
            .flat_map(|namespace| namespace.metadata.labels.clone())
            .collect(),
        user: request.who.user.clone(),
        groups: request.who.groups.clone(),
        dry_run: request.dry_run,
        object: review.object.as_ref().map(contract::json_text),
        old_object: request.old.map(contract::json_text),
    }
}

pub fn may_match(slots: &AdmissionSlots, request: &Request<'_>, state: &Snapshot) -> bool {
    match slots {
        Some(slots) => slots
            .iter()
            .any(|slot| slot_wants(slot, AdmissionCall::Validate, request, state)),
        None => awaits_plugins(request, state),
    }
}

pub async fn mutate(plugins: &AdmissionPlugins, review: &mut Review<'_>) -> Result<(), ApiError> {
    if review.object.is_none() {
        return Ok(());
    }
    call_plugins(plugins, review, AdmissionCall::Mutate).await
}

pub async fn validate(plugins: &AdmissionPlugins, review: &mut Review<'_>) -> Result<(), ApiError> {
    call_plugins(plugins, review, AdmissionCall::Validate).await
}

async fn call_plugins(
    plugins: &AdmissionPlugins,
    review: &mut Review<'_>,
    call: AdmissionCall,
) -> Result<(), ApiError> {
    let request = review.request;
    let state = review.state;
    let slots = match plugins.slots() {
        Some(slots) => slots,
        None if awaits_plugins(request, state) => plugins.loaded().await?,
        None => return Ok(()),
    };

    let slots: Vec<_> = slots
        .iter()
        .filter(|slot| slot_wants(slot, call, request, state))
        .collect();
    if slots.is_empty() {
        return Ok(());
    }

    let _turn = plugins.turn().await;
    let mut given = input(review);
    for slot in slots {
        let name = slot.name();
        let answer = ask(plugins, slot, call, review, &given)?;
        answer.warnings.iter().for_each(|warning| review.warn(warning));
        if let Some(why) = answer.denial {
            let why = format!("admission plugin {name:?} denied the request: {why}");
            return Err(request.forbidden(Reason::Forbidden, review.name(), &why));
        }

        if let Some(json) = answer.object {
            change(review, &json).map_err(|error| failure(name, &error.to_string()))?;
            given = input(review);
        }
    }
    Ok(())
}

/// Takes the object that a plugin has changed.
pub fn change(review: &mut Review<'_>, json: &serde_json::Value) -> Result<(), StepError> {
    review.change_to(review::parsed(json)?)
}

/// Returns the answer of a slot's active plugin. The leader compares that of the shadow with it. Blocks.
pub fn ask(
    plugins: &AdmissionPlugins,
    slot: &Slot<Instance>,
    call: AdmissionCall,
    review: &Review<'_>,
    given: &contract::Request,
) -> Result<AdmissionResponse, ApiError> {
    slot.check_loaded()?;

    let ask = |plugin: Option<&Instances<Instance>>| {
        let Some(plugin) = plugin.filter(|plugin| wants(&plugin.loaded_plugin().loaded, call, review.request)) else {
            return Ok(AdmissionResponse::default());
        };
        let context = context(&plugin.loaded_plugin().name, &plugin.loaded_plugin().loaded, review);
        plugin.call(|instance| instance.0.review(call, given, context))
    };
    // The last good policy may be laxer, so only a user who could roll back by a command can do so by failures. Controllers write
    // what any user's template says.
    let request = review.request;
    let may_roll_back = || !request.dry_run && !request.by_controller && is_admin(request.who, review.state);
    let answer = plugins.answer(slot, may_roll_back, ask, |active, shadow| DifferingDecision {
        resource: given.resource.clone(),
        namespace: given.namespace.clone(),
        name: given.name.clone(),
        active: summarize(active),
        candidate: summarize(shadow),
        ..DifferingDecision::default()
    });
    answer.map_err(|error| failure(slot.name(), &error.to_string()))
}

/// Describes an answer in one line. It names no part of the object, which may be a Secret.
fn summarize(answer: &Result<AdmissionResponse, CallError>) -> String {
    match answer {
        Err(error) => format!("it fails: {error}"),
        Ok(AdmissionResponse { denial: Some(why), .. }) => format!("deny: {why}"),
        Ok(AdmissionResponse { object: Some(_), .. }) => "change".to_owned(),
        Ok(AdmissionResponse { warnings, .. }) if warnings.is_empty() => "allow".to_owned(),
        Ok(AdmissionResponse { warnings, .. }) => format!("warn: {}", warnings.join("; ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_auth::pki::Identity;

    #[test]
    fn a_rule_for_the_events_api_matches_events() {
        let rule = contract::Rule {
            operations: vec![contract::Operation::Create],
            resources: vec!["*.events.k8s.io".to_owned()],
            mutates: false,
        };
        let is_matched = |resource| {
            matches(
                &rule,
                &Request::create(&Identity::default(), &Key::new(resource, "default", "a"), false),
            )
        };
        assert_eq!(["events", "pods"].map(is_matched), [true, false]);
    }
}
