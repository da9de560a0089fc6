//! The leader's part in CertificateSigningRequests: it signs the approved ones for clients of the cluster, and deletes old ones.
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    Object, Operation, Plan, Selection, Write, json::FieldValue, plan::Deletion, pod_model::conditions, time::Timestamp,
};
use sampan_auth::pki::{Authority, PkiError, RequestError, SigningRequest};
use sampan_kinds::certificate_signing_request::{
    APPROVED, CLIENT_SIGNER, DENIED, FAILED, RESOURCE, certificate, has_condition, request_pem,
};
use sampan_replica::{
    ReplicaHandle, clock,
    leader_loop::{Changed, LeaderLoop},
    leads,
};
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const CLIENT_AUTH: &str = "client auth";
const KEY_ENCIPHERMENT: &str = "key encipherment";
const CLIENT_USAGES: [&str; 3] = [CLIENT_AUTH, "digital signature", KEY_ENCIPHERMENT];

/// Times for which requests are kept, as in Kubernetes: those that are issued, denied or failed, and all others.
const KEEP_SETTLED: Duration = Duration::from_secs(60 * 60);
const KEEP_PENDING: Duration = Duration::from_secs(24 * 60 * 60);

const CLEANUP_PERIOD: Duration = Duration::from_secs(10 * 60);

/// Deletions in one pass.
const MAX_BATCH: usize = 5000;

fn is_settled(status: &Value) -> bool {
    !certificate(status).is_empty() || has_condition(status, DENIED) || has_condition(status, FAILED)
}

/// Signs and deletes requests whenever this member leads, until the server closes.
pub async fn run(authority: Arc<Authority>, replica: ReplicaHandle, closing: CancellationToken) {
    let signing = LeaderLoop {
        name: "signer",
        resources: &[RESOURCE],
        is_relevant: |event| is_due(&event.object),
        debounce: Duration::from_millis(5),
        plans: move |state: &Snapshot, changed: &Changed| Ok(signatures(&authority, state, changed)),
    };
    let signing = signing.run(replica.clone(), closing.clone());
    tokio::join!(signing, closing.run_until_cancelled(delete_old(&replica)));
}

fn is_due(request: &Object) -> bool {
    let status = request.field_value("status");
    has_condition(&status, APPROVED)
        && !is_settled(&status)
        && request.field_value("spec")["signerName"] == CLIENT_SIGNER
}

fn signatures(authority: &Authority, state: &Snapshot, changed: &Changed) -> Vec<Plan> {
    let mut plans = Vec::new();
    for (key, request) in changed.objects(RESOURCE, state) {
        if !is_due(&request) {
            continue;
        }
        let status = match issue(authority, &request) {
            Ok(pem) => json!({"certificate": STANDARD.encode(pem)}),
            Err(error) => {
                let now = Timestamp::from_millis(clock::now_millis());
                let mut all = conditions::all(&request.field_value("status")).to_vec();
                all.push(json!({
                    "type": FAILED, "status": "True", "reason": "SignerValidationFailure", "message": error.to_string(),
                    "lastUpdateTime": now, "lastTransitionTime": now,
                }));
                json!({"conditions": all})
            }
        };
        let write = Write::new(key, Operation::MergeStatus(json!({"status": status})));
        plans.push(write.expecting(request.metadata.resource_version).into());
    }
    plans
}

/// The message of the condition `Failed`.
#[derive(Debug, thiserror::Error)]
enum SigningError {
    #[error("invalid usage for client certificate: {0}")]
    Usage(String),
    #[error("missing required usage for client certificate: {0}")]
    MissingUsage(&'static str),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Authority(#[from] PkiError),
}

/// Returns the certificate in PEM.
fn issue(authority: &Authority, request: &Object) -> Result<String, SigningError> {
    let spec = request.field_value("spec");
    let usages = Vec::from_iter(spec["usages"].strings());
    if let Some(usage) = usages.iter().find(|usage| !CLIENT_USAGES.contains(usage)) {
        return Err(SigningError::Usage((*usage).to_owned()));
    }
    if !usages.contains(&CLIENT_AUTH) {
        return Err(SigningError::MissingUsage(CLIENT_AUTH));
    }
    let parsed = SigningRequest::parse(&request_pem(&spec))?;
    let life = spec["expirationSeconds"].as_u64().map(Duration::from_secs);
    let enciphers = usages.contains(&KEY_ENCIPHERMENT);
    Ok(authority.sign_request(&parsed, &request.metadata.uid, life, enciphers)?)
}

async fn delete_old(replica: &ReplicaHandle) {
    let mut leadership = replica.leadership();
    loop {
        tokio::time::sleep(CLEANUP_PERIOD).await;
        let Some(term) = leads(&mut leadership).await else {
            return;
        };
        let plans = deletions(&replica.snapshot(), replica.now_millis());
        if !plans.is_empty()
            && let Err(error) = replica.commit_in(term, plans).await
        {
            tracing::debug!(%error, "old CertificateSigningRequests could not be deleted");
        }
    }
}

fn deletions(state: &Snapshot, now: u64) -> Vec<Plan> {
    let all = Selection::of(RESOURCE);
    let old = state.list(&all).filter(|(_, request)| is_old(request, now));
    old.take(MAX_BATCH)
        .map(|(key, request)| {
            let write = Write::new(key, Operation::Delete(Deletion::default()));
            write.expecting(request.metadata.resource_version).into()
        })
        .collect()
}

fn is_old(request: &Object, now: u64) -> bool {
    let status = request.field_value("status");
    let updated = |condition: &Value| condition["lastUpdateTime"].as_str()?.parse::<Timestamp>().ok();
    let times = conditions::all(&status).iter().filter_map(updated);
    let last = times.chain(request.metadata.creation_timestamp).max();
    let age = Duration::from_millis(now.saturating_sub(last.map_or(now, Timestamp::as_millis)));
    let keep = if is_settled(&status) {
        KEEP_SETTLED
    } else {
        KEEP_PENDING
    };
    age > keep && request.metadata.deletion_timestamp.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_settled_request_is_kept_for_an_hour_and_another_for_a_day() {
        let hours = |hours: u64| hours * 60 * 60 * 1000;
        let first_old_hour = |status: Value| {
            let mut request = Object::default().with_field("status", &status);
            request.metadata.creation_timestamp = Some(Timestamp::from_millis(0));
            (0..48).find(|hour| is_old(&request, hours(*hour) + 1))
        };
        let at_five = |name: &str| json!([{"type": name, "lastUpdateTime": Timestamp::from_millis(hours(5))}]);
        assert_eq!(first_old_hour(json!({})), Some(24));
        assert_eq!(first_old_hour(json!({"conditions": at_five(DENIED)})), Some(6));
        assert_eq!(first_old_hour(json!({"conditions": at_five(APPROVED)})), Some(29));
        let issued = json!({"conditions": at_five(APPROVED), "certificate": "YQ=="});
        assert_eq!(first_old_hour(issued), Some(6));
    }
}
