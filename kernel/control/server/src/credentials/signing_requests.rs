//! The leader's part in CertificateSigningRequests: it signs the approved ones for clients of the cluster.
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    Object, Operation, Plan, Write,
    pod_model::conditions,
    time::Timestamp,
    views::{CertificateSigningRequestCondition, CertificateSigningRequestSpec, CertificateSigningRequestStatus},
};
use sampan_auth::pki::{Authority, PkiError, RequestError, SigningRequest};
use sampan_kinds::certificate_signing_request::{
    APPROVED, CLIENT_SIGNER, DENIED, FAILED, RESOURCE, certificate, has_condition, request_pem,
};
use sampan_replica::{
    ReplicaHandle, clock,
    leader_loop::{Changed, LeaderLoop},
};
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const CLIENT_AUTH: &str = "client auth";
const KEY_ENCIPHERMENT: &str = "key encipherment";
const CLIENT_USAGES: [&str; 3] = [CLIENT_AUTH, "digital signature", KEY_ENCIPHERMENT];

fn is_settled(status: &Value) -> bool {
    !certificate(status).is_empty() || has_condition(status, DENIED) || has_condition(status, FAILED)
}

/// Signs requests whenever this member leads, until the server closes.
pub async fn run(authority: Arc<Authority>, replica: ReplicaHandle, closing: CancellationToken) {
    let signing = LeaderLoop {
        name: "signer",
        resources: &[RESOURCE],
        is_relevant: |event| is_due(&event.object),
        debounce: Duration::from_millis(5),
        plans: move |state: &Snapshot, changed: &Changed| Ok(signatures(&authority, state, changed)),
    };
    signing.run(replica, closing).await;
}

fn is_due(request: &Object) -> bool {
    let status = request.field_value("status");
    has_condition(&status, APPROVED)
        && !is_settled(&status)
        && CertificateSigningRequestSpec::new(&request.field_value("spec")).signer_name() == CLIENT_SIGNER
}

fn signatures(authority: &Authority, state: &Snapshot, changed: &Changed) -> Vec<Plan> {
    let mut plans = Vec::new();
    for (key, request) in changed.objects(RESOURCE, state) {
        if !is_due(&request) {
            continue;
        }
        let status = match issue(authority, &request) {
            Ok(pem) => CertificateSigningRequestStatus::builder()
                .certificate(STANDARD.encode(pem))
                .build(),
            Err(error) => failed(&request, &error),
        };
        let write = Write::new(key, Operation::MergeStatus(json!({"status": status})));
        plans.push(write.expecting(request.metadata.resource_version).into());
    }
    plans
}

/// Returns the patch of a request's status that adds the condition `Failed`.
fn failed(request: &Object, error: &SigningError) -> Value {
    let now = Timestamp::from_millis(clock::now_millis()).to_string();
    let failure = CertificateSigningRequestCondition::builder()
        .type_(FAILED)
        .status("True")
        .reason("SignerValidationFailure")
        .message(error.to_string())
        .last_update_time(&now)
        .last_transition_time(&now);

    let mut all = conditions::all(&request.field_value("status")).to_vec();
    all.push(failure.build());
    json!({CertificateSigningRequestStatus::CONDITIONS: all})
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
    let spec = CertificateSigningRequestSpec::new(&spec);
    let usages = spec.usages().to_vec();
    if let Some(usage) = usages.iter().find(|usage| !CLIENT_USAGES.contains(usage)) {
        return Err(SigningError::Usage((*usage).to_owned()));
    }
    if !usages.contains(&CLIENT_AUTH) {
        return Err(SigningError::MissingUsage(CLIENT_AUTH));
    }

    let parsed = SigningRequest::parse(&request_pem(spec.json()))?;
    let seconds = spec
        .expiration_seconds()
        .and_then(|seconds| u64::try_from(seconds).ok());
    let life = seconds.map(Duration::from_secs);
    let enciphers = usages.contains(&KEY_ENCIPHERMENT);
    Ok(authority.sign_request(&parsed, &request.metadata.uid, life, enciphers)?)
}
