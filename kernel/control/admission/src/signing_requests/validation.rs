//! Kubernetes' rules for the spec of a new CertificateSigningRequest, and for changes of its status.
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    Cause, is_name,
    views::{CertificateSigningRequestSpec as Spec, CertificateSigningRequestStatus as Status, List},
};
use sampan_auth::pki::RequestError;
use sampan_kinds::certificate_signing_request::{APPROVED, DENIED, FAILED, has_condition};
use std::collections::HashSet;
use x509_parser::pem::Pem;

const MIN_EXPIRATION_SECONDS: i64 = 600;

/// The length of a domain, a slash, a namespace, a dot and a name.
const MAX_SIGNER_NAME: usize = 571;

/// Conditions that are only `True`, and are never removed.
const FINAL: [&str; 3] = [APPROVED, DENIED, FAILED];

const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];

/// `unreadable` is the error of parsing `spec.request`.
pub fn of_spec(spec: Spec<'_>, unreadable: Option<&RequestError>) -> Vec<Cause> {
    let mut causes = Vec::from_iter(unreadable.map(|error| Cause::new("spec.request", error.to_string())));
    let signer = bad_signer(spec.signer_name());
    causes.extend(signer.map(|message| Cause::new("spec.signerName", message)));
    causes.extend(bad_usage(spec.usages()));

    if let Some(seconds) = spec.expiration_seconds()
        && seconds < MIN_EXPIRATION_SECONDS
    {
        let message = format!("{seconds}: may not specify a duration less than {MIN_EXPIRATION_SECONDS} seconds");
        causes.push(Cause::new("spec.expirationSeconds", message));
    }
    causes
}

/// Returns the first fault of the usages.
fn bad_usage(usages: List<'_, &str>) -> Option<Cause> {
    if usages.is_empty() {
        return Some(Cause::new("spec.usages", "required"));
    }

    let mut seen = HashSet::new();
    for (at, usage) in usages.as_slice().iter().enumerate() {
        let field = format!("spec.usages[{at}]");
        let name = usage.as_str().unwrap_or_default();
        if !USAGES.contains(&name) {
            let supported = USAGES.join("\", \"");
            let message = format!("Unsupported value: {usage}: supported values: \"{supported}\"");
            return Some(Cause::new(field, message));
        }
        if !seen.insert(name) {
            return Some(Cause::new(field, format!("Duplicate value: {usage}")));
        }
    }
    None
}

fn bad_signer(name: &str) -> Option<&'static str> {
    let is_valid =
        |(domain, path): (&str, &str)| domain.contains('.') && is_name(domain) && path.split('.').all(is_name);
    match name {
        "" => Some("required"),
        "kubernetes.io/legacy-unknown" => Some("the legacy signerName is not allowed via this API version"),
        _ if name.len() <= MAX_SIGNER_NAME && name.split_once('/').is_some_and(is_valid) => None,
        _ => Some("must be a fully qualified domain and path of the form 'example.com/signer-name'"),
    }
}

pub fn of_status(before: Status<'_>, status: Status<'_>) -> Vec<Cause> {
    let mut causes = Vec::new();
    let mut seen = HashSet::new();
    for (at, condition) in status.conditions().iter().enumerate() {
        let field = |name: &str| format!("status.conditions[{at}].{name}");
        let name = condition.type_();
        if name.is_empty() {
            causes.push(Cause::new(field("type"), "required"));
        } else if !seen.insert(name) {
            causes.push(Cause::new(field("type"), format!("Duplicate value: {name:?}")));
        }

        let allowed: &[&str] = if FINAL.contains(&name) {
            &["True"]
        } else {
            &["False", "True", "Unknown"]
        };
        let value = condition.status();
        if !allowed.contains(&value) {
            let supported = allowed.join("\", \"");
            let message = format!("Unsupported value: {value:?}: supported values: \"{supported}\"");
            causes.push(Cause::new(field("status"), message));
        }
    }

    if seen.contains(APPROVED) && seen.contains(DENIED) {
        let message = "Approved and Denied conditions are mutually exclusive";
        causes.push(Cause::new("status.conditions", message));
    }
    for name in FINAL {
        if has_condition(before.json(), name) && !seen.contains(name) {
            let message = format!("Forbidden: updates may not remove a condition of type {name:?}");
            causes.push(Cause::new("status.conditions", message));
        }
    }

    let problem = match (before.certificate(), status.certificate()) {
        (old, new) if old == new => None,
        ("", new) => (!is_chain(new)).then_some("must consist of one or more CERTIFICATE blocks in PEM"),
        _ => Some("Forbidden: updates may not modify existing certificate content"),
    };
    causes.extend(problem.map(|message| Cause::new("status.certificate", message)));
    causes
}

fn is_chain(base64: &str) -> bool {
    let pem = STANDARD.decode(base64).unwrap_or_default();
    let mut blocks = Pem::iter_from_buffer(&pem).peekable();
    blocks.peek().is_some()
        && blocks.all(|block| block.is_ok_and(|block| block.label == "CERTIFICATE" && block.parse_x509().is_ok()))
}
