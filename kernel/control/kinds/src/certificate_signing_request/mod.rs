//! CertificateSigningRequests. Their rules depend on the user, so `sampan_admission::signing_requests` has them.
use crate::Strategy;
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    pod_model::conditions,
    views::{CertificateSigningRequest, CertificateSigningRequestSpec, CertificateSigningRequestStatus},
};
use sampan_printers::{
    age,
    columns::{AGE, NAME, or_none, standard},
    json::is_true,
};
use serde_json::{Value, json};

pub const RESOURCE: &str = "certificatesigningrequests.certificates.k8s.io";

/// The signer that the servers implement.
pub const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

pub const APPROVED: &str = "Approved";
pub const DENIED: &str = "Denied";
pub const FAILED: &str = "Failed";

pub(crate) const SIGNING_REQUEST: Strategy = Strategy {
    kinds: &["CertificateSigningRequest"],
    is_freely_named: true,
    prepare_creation: |request| request.set("status", json!({})),
    columns: &[
        NAME,
        AGE,
        standard("SIGNERNAME", |o, _| {
            or_none(CertificateSigningRequest::new(o).spec().signer_name())
        }),
        standard("REQUESTOR", |o, _| {
            CertificateSigningRequest::new(o).spec().username().to_owned()
        }),
        standard("REQUESTEDDURATION", |o, _| {
            let seconds = CertificateSigningRequest::new(o).spec().expiration_seconds();
            or_none(&seconds.map(age::human).unwrap_or_default())
        }),
        standard("CONDITION", |o, _| state(o)),
    ],
    ..Strategy::DEFAULT
};

pub fn has_condition(status: &Value, name: &str) -> bool {
    conditions::find(status, name).is_some()
}

/// Returns the certificate of a status in base64; it is empty until one is issued.
pub fn certificate(status: &Value) -> &str {
    CertificateSigningRequestStatus::new(status).certificate()
}

/// Returns the PEM of a spec's request; it is empty if the field is not base64.
pub fn request_pem(spec: &Value) -> Vec<u8> {
    let text = CertificateSigningRequestSpec::new(spec).request();
    STANDARD.decode(text.replace(['\r', '\n'], "")).unwrap_or_default()
}

/// Returns the decision about a request and its result: `Approved,Issued`.
pub fn state(request: &Value) -> String {
    let decision = ["Denied", "Approved"].into_iter().find(|name| is_true(request, name));
    let mut words = vec![decision.unwrap_or("Pending")];
    if is_true(request, "Failed") {
        words.push("Failed");
    }
    if !CertificateSigningRequest::new(request)
        .status()
        .certificate()
        .is_empty()
    {
        words.push("Issued");
    }
    words.join(",")
}
