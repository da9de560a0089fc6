//! Admission of CertificateSigningRequests: the requester, the parts that each subresource may change, and the rights on signers.
mod validation;

use crate::request::Request;
use sampan_api::{
    ApiError, Cause, Key, Object, Operation, Reason, Write,
    rbac::{Action, ResourceAction},
    time::Timestamp,
    views::{
        CertificateSigningRequestCondition as Condition, CertificateSigningRequestSpec as Spec,
        CertificateSigningRequestStatus as Status, Field,
    },
};
use sampan_auth::{
    authorization,
    pki::{Identity, RequestError, SigningRequest},
};
use sampan_kinds::{
    Document,
    certificate_signing_request::{APPROVED, CLIENT_SIGNER, DENIED, RESOURCE, request_pem},
    validate,
};
use sampan_replica::clock;
use sampan_state::Snapshot;
use serde_json::{Map, Value, json};

/// The fields of the spec that name the requester.
const REQUESTER: [&str; 4] = [Spec::USERNAME.name, Spec::UID.name, Spec::GROUPS.name, Spec::EXTRA.name];

/// Completes and checks a request that a call writes.
///
/// # Errors
/// `Invalid`; `Forbidden` for a reserved subject, or without the right on the signer.
pub fn admit(request: &Request<'_>, next: &mut Document, state: &Snapshot) -> Result<(), ApiError> {
    next.edit_object(|next| match (request.old, request.subresource) {
        (None, _) => admit_new(request, next),
        (Some(stored), "") => keep_spec(stored, next),
        (Some(stored), _) => admit_status(request, stored, next, state),
    })
}

/// Refuses the writes of plans that need the checks of [`admit`].
///
/// # Errors
/// `Forbidden`, unless the write deletes a request or patches its metadata.
pub fn check_planned(write: &Write) -> Result<(), ApiError> {
    let is_metadata = |fields: &Map<String, Value>| fields.keys().all(|name| name == "metadata");
    match &write.operation {
        Operation::Delete(_) => Ok(()),
        Operation::Merge(Value::Object(fields)) if is_metadata(fields) => Ok(()),
        _ => Err(forbidden(
            &write.key,
            "a plan can only delete it or patch its metadata: use the calls Create, Replace and Patch",
        )),
    }
}

fn forbidden(key: &Key, why: &str) -> ApiError {
    ApiError::new(
        Reason::Forbidden,
        format!("{RESOURCE} {:?} is forbidden: {why}", key.name),
    )
}

/// Returns the spec of an object with the requester's fields of `source`.
fn spec_with_requester(object: &Object, source: &Value) -> Value {
    let mut spec = object.field_value("spec").as_object().cloned().unwrap_or_default();
    for name in REQUESTER {
        match source.get(name) {
            Some(value) => spec.insert(name.to_owned(), value.clone()),
            None => spec.remove(name),
        };
    }
    spec.into()
}

fn admit_new(request: &Request<'_>, next: &mut Object) -> Result<(), ApiError> {
    let spec = spec_with_requester(next, &request.who.user_info());
    next.set_field("spec", &spec);

    let parsed = SigningRequest::parse(&request_pem(&spec));
    let spec = Spec::new(&spec);
    validate::conclude(next, validation::of_spec(spec, parsed.as_ref().err()))?;
    match parsed.and_then(|parsed| parsed.check_for_client()) {
        Err(error @ RequestError::Reserved { .. }) if spec.signer_name() == CLIENT_SIGNER => Err(forbidden(
            request.key,
            &format!("use of {CLIENT_SIGNER} signer with {error}"),
        )),
        _ => Ok(()),
    }
}

fn keep_spec(stored: &Object, next: &mut Object) -> Result<(), ApiError> {
    let spec = stored.field_value("spec");
    if spec_with_requester(next, &spec) != spec {
        let cause = Cause::new("spec", "Forbidden: is immutable: create another request");
        return Err(validate::invalid(next, vec![cause]));
    }
    next.fields.take_from(&stored.fields, "spec");
    next.fields.take_from(&stored.fields, "status");
    Ok(())
}

/// `approval` writes all conditions and no certificate; `status` writes everything but `Approved` and `Denied`.
fn admit_status(request: &Request<'_>, stored: &Object, next: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    let before = stored.field_value("status");
    let before = Status::new(&before);
    let given = next.field_value("status");
    let given = Status::new(&given);
    let is_approval = request.subresource == "approval";

    let mut conditions = given.conditions().as_slice().to_vec();
    if !is_approval {
        keep_decisions(&mut conditions, before);
    }
    for condition in &mut conditions {
        add_times(condition, before);
    }
    let issued = if is_approval { before } else { given }.certificate();

    let is_changed = conditions != before.conditions().as_slice() || issued != before.certificate();
    if is_approval || is_changed {
        check_signer(request, if is_approval { "approve" } else { "sign" }, stored, state)?;
    }

    let mut status = json!({});
    if !conditions.is_empty() {
        status[Status::CONDITIONS] = conditions.into();
    }
    if !issued.is_empty() {
        status[Status::CERTIFICATE] = issued.into();
    }
    validate::conclude(next, validation::of_status(before, Status::new(&status)))?;

    next.fields.take_from(&stored.fields, "spec");
    if is_changed {
        next.set_field("status", &status);
    } else {
        next.fields.take_from(&stored.fields, "status");
    }
    Ok(())
}

/// Replaces the conditions `Approved` and `Denied` with the stored ones, at their old positions.
fn keep_decisions(conditions: &mut Vec<Value>, before: Status<'_>) {
    let is_decision = |condition: Condition<'_>| [APPROVED, DENIED].contains(&condition.type_());
    conditions.retain(|condition| !is_decision(Condition::new(condition)));

    for (at, condition) in before.conditions().iter().enumerate() {
        if is_decision(condition) {
            conditions.insert(at.min(conditions.len()), condition.json().clone());
        }
    }
}

fn check_signer(request: &Request<'_>, verb: &str, stored: &Object, state: &Snapshot) -> Result<(), ApiError> {
    let spec = stored.field_value("spec");
    let signer = Spec::new(&spec).signer_name();
    if may(request.who, verb, signer, state) {
        return Ok(());
    }

    let why = format!("user not permitted to {verb} requests with signerName {signer:?}");
    Err(forbidden(request.key, &why))
}

/// Adds the times that a condition lacks. A condition whose status stays keeps its time of transition.
fn add_times(condition: &mut Value, before: Status<'_>) {
    let now = json!(Timestamp::from_millis(clock::now_millis()));
    let given = Condition::new(condition);
    let is_same = |known: &Condition<'_>| known.type_() == given.type_() && known.status() == given.status();
    let known = before.conditions().iter().find(is_same);
    let transition = known.map_or(&now, |known| &known.json()[Condition::LAST_TRANSITION_TIME]);

    let Value::Object(fields) = condition else { return };
    for (Field { name, .. }, time) in [
        (Condition::LAST_UPDATE_TIME, &now),
        (Condition::LAST_TRANSITION_TIME, transition),
    ] {
        if fields.get(name).is_none_or(Value::is_null) {
            fields.insert(name.to_owned(), time.clone());
        }
    }
}

/// Returns whether a user has a verb on a signer, or on all signers of its domain.
fn may(who: &Identity, verb: &str, signer: &str, state: &Snapshot) -> bool {
    let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    [signer, domain.as_str()].into_iter().any(|name| {
        let action = ResourceAction {
            verb,
            group: "certificates.k8s.io",
            resource: "signers",
            name,
            ..ResourceAction::default()
        };
        authorization::decide(who, &Action::Resource(action), state).is_allowed()
    })
}
