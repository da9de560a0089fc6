//! The part of the chain that calls plugins of the world `admission`.
use super::{
    error::StepError,
    matching::is_resource,
    request::{Operation, Request},
    review::{self, Review},
};
use sampan_api::{ApiError, Object, Reason};
use sampan_plugin_host::{AdmissionCall, AdmissionPlugins, AdmissionSlot, AdmissionSlots, computing};
use sampan_sandbox::admission as contract;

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

pub fn matches(rule: &contract::Rule, request: &Request<'_>) -> bool {
    let names = |pattern: &String| is_resource(pattern, &request.key.resource, request.subresource);
    rule.operations.contains(&request.operation.into()) && rule.resources.iter().any(names)
}

pub fn failure(plugin: &str, why: &str) -> ApiError {
    ApiError::internal(format!(
        "Internal error occurred: admission plugin {plugin:?} failed: {why}"
    ))
}

pub fn input(review: &Review<'_>) -> contract::Request {
    let json = |object: &Object| String::from_utf8_lossy(&object.to_json()).into_owned();
    let (request, namespace) = (review.request, review.namespace.iter());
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
        object: review.object.as_ref().map(json),
        old_object: request.old.map(json),
    }
}

pub fn may_match(slots: &AdmissionSlots, request: &Request<'_>) -> bool {
    slots
        .as_ref()
        .is_none_or(|slots| slots.iter().any(|slot| slot.wants(&|rule| matches(rule, request))))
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
    let slots = plugins.loaded().await?;
    let is_wanted = |rule: &contract::Rule| (rule.mutates || call == AdmissionCall::Validate) && matches(rule, request);
    let slots: Vec<&AdmissionSlot> = slots
        .iter()
        .map(|slot| &**slot)
        .filter(|slot| slot.wants(&is_wanted))
        .collect();
    if slots.is_empty() {
        return Ok(());
    }
    let _turn = plugins.turn().await;
    computing(|| {
        let mut given = input(review);
        for slot in slots {
            let name = slot.name();
            let answer = plugins
                .ask(slot, call, &given, &is_wanted)
                .map_err(|error| failure(name, &error.to_string()))?;
            answer.warnings.iter().for_each(|warning| review.warn(warning));
            if let Some(why) = answer.denial {
                let why = format!("admission plugin {name:?} denied the request: {why}");
                return Err(request.forbidden(Reason::Forbidden, review.name(), &why));
            }
            if let Some(json) = answer.object {
                let object = review::parsed(&json).map_err(StepError::from);
                let changed = object.and_then(|object| review.change_to(object));
                changed.map_err(|error| failure(name, &error.to_string()))?;
                given = input(review);
            }
        }
        Ok(())
    })
}
