//! Resolves certificates and certificate authorities: those of Gateways and listeners, and BackendTLSPolicies.
use crate::{
    Cluster, ObjectRef, Problem, TLS_POLICIES, check_fields, precedence, read, references,
    views::{BackendTlsPolicySpec, GatewaySpec},
};
use sampan_sdk::{
    Value,
    controller::{Key, Object},
    ingress_02::{Authority, BackendTls, ClientValidationMode, Reference, ServerValidation, SubjectName},
};
use serde::Deserialize;
use std::rc::Rc;

/// A Gateway's `spec.tls.frontend`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Frontend<'a> {
    #[serde(borrow)]
    default: FrontendTls<'a>,
    per_port: Vec<PortTls<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PortTls<'a> {
    port: u16,
    #[serde(borrow)]
    tls: FrontendTls<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FrontendTls<'a> {
    #[serde(borrow)]
    validation: Option<Validation<'a>>,
}

/// The validation of a Gateway's clients, or that of a policy's backends.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Validation<'a> {
    ca_certificate_refs: Vec<ObjectRef<'a>>,
    mode: &'a str,
    #[serde(rename = "wellKnownCACertificates")]
    well_known: &'a str,
    hostname: &'a str,
    subject_alt_names: Vec<AltName<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AltName<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    uri: &'a str,
    hostname: &'a str,
}

fn frontend(gateway: &Object) -> Result<Frontend<'_>, Problem> {
    read(GatewaySpec::new(gateway.spec()).tls().frontend().json())
}

fn usable(key: Key, kind: &str, reason: &'static str, cluster: &dyn Cluster) -> Result<Reference, Problem> {
    let problem = cluster.certificate_problem(&key);
    let Key { namespace, name, .. } = key;
    match problem {
        Some(why) => Err(Problem::new(reason, &format!("{kind} {namespace}/{name}: {why}"))),
        None => Ok(Reference { namespace, name }),
    }
}

fn secret(
    from: &Object,
    reference: &ObjectRef<'_>,
    reason: &'static str,
    cluster: &dyn Cluster,
) -> Result<Reference, Problem> {
    let key = references::follow(from, reference, "Secret", reason, cluster)?;
    usable(key, "Secret", reason, cluster)
}

/// Returns the valid references of a list that must not be empty, and the first problem.
fn resolve_all(
    list: &[ObjectRef<'_>],
    reason: &'static str,
    resolve: &dyn Fn(&ObjectRef<'_>) -> Result<Reference, Problem>,
) -> (Vec<Reference>, Option<Problem>) {
    let mut problem = list.is_empty().then(|| Problem::new(reason, "no certificate is named"));
    let mut valid = Vec::new();
    for result in list.iter().map(resolve) {
        match result {
            Ok(reference) => valid.push(reference),
            Err(error) => problem = problem.or(Some(error)),
        }
    }
    (valid, problem)
}

pub(crate) fn certificates(from: &Object, list: &Value, cluster: &dyn Cluster) -> (Vec<Reference>, Option<Problem>) {
    let reason = "InvalidCertificateRef";
    match read::<Vec<ObjectRef<'_>>>(list) {
        Ok(list) => resolve_all(&list, reason, &|one| secret(from, one, reason, cluster)),
        Err(problem) => (Vec::new(), Some(Problem { reason, ..problem })),
    }
}

/// Returns the certificate that a Gateway shows to backends.
///
/// # Errors
/// If its reference is invalid.
pub fn client_certificate(gateway: &Object, cluster: &dyn Cluster) -> Result<Option<Reference>, Problem> {
    let backend = GatewaySpec::new(gateway.spec()).tls().backend();
    match backend.client_certificate_ref().json() {
        Value::Null => Ok(None),
        reference => {
            let reference = ObjectRef::read(reference)?;
            secret(gateway, &reference, "InvalidClientCertificateRef", cluster).map(Some)
        }
    }
}

/// The `caCertificateRefs` of a validation. While one is unresolved, no connection passes.
pub(crate) struct Authorities {
    pub valid: Vec<Authority>,
    pub unresolved: Option<Problem>,
}

impl Authorities {
    fn new(from: &Object, validation: &Validation<'_>, wrong_kind: &'static str, cluster: &dyn Cluster) -> Self {
        let reason = "InvalidCACertificateRef";
        let (valid, unresolved) = resolve_all(&validation.ca_certificate_refs, reason, &|one| {
            let key = references::follow(from, one, "ConfigMap", wrong_kind, cluster)?;
            usable(key, "ConfigMap", reason, cluster)
        });
        let valid = valid.into_iter().map(Authority::ConfigMap).collect();
        Authorities { valid, unresolved }
    }

    pub fn refusal(&self) -> Option<Problem> {
        let problem = self.unresolved.as_ref().filter(|_| self.valid.is_empty())?;
        Some(Problem::new("NoValidCACertificate", &problem.message))
    }
}

/// Returns how the HTTPS listeners at a port validate their clients. Unreadable settings admit nobody.
pub(crate) fn client_validation(
    gateway: &Object,
    port: u16,
    cluster: &dyn Cluster,
) -> Option<(Authorities, ClientValidationMode)> {
    let Frontend { default, per_port } = match frontend(gateway) {
        Ok(frontend) => frontend,
        Err(problem) => {
            let valid = Vec::new();
            let unresolved = Some(problem);
            return Some((Authorities { valid, unresolved }, ClientValidationMode::Required));
        }
    };
    let of_port = per_port.iter().find(|one| one.port == port);
    let validation = of_port.map_or(&default, |one| &one.tls).validation.as_ref()?;
    let mode = match validation.mode {
        "AllowInsecureFallback" => ClientValidationMode::Unverified,
        _ => ClientValidationMode::Required,
    };
    Some((
        Authorities::new(gateway, validation, "InvalidCACertificateKind", cluster),
        mode,
    ))
}

/// Returns a warning if a Gateway asks for the certificates of clients, but admits all.
pub fn insecure_fallback(gateway: &Object) -> Option<Problem> {
    let Frontend { default, per_port } = frontend(gateway).ok()?;
    let all = per_port.into_iter().map(|one| one.tls).chain([default]);
    let is_insecure = all
        .filter_map(|one| one.validation)
        .any(|one| one.mode == "AllowInsecureFallback");
    is_insecure.then(|| {
        Problem::new(
            "ConfigurationChanged",
            "clients without a valid certificate are admitted",
        )
    })
}

/// A BackendTLSPolicy. The backends of one with a problem get no connection.
pub struct Policy {
    pub tls: BackendTls,
    pub refusal: Option<Problem>,
    pub unresolved: Option<Problem>,
}

/// Returns the Services that a policy targets, each with the name of a port, or with the empty name for all.
///
/// It reads leniently, since the Services of an unreadable policy must not get unencrypted connections.
pub fn targets(policy: &Object) -> impl Iterator<Item = (Key, &str)> {
    let all = BackendTlsPolicySpec::new(policy.spec()).target_refs().iter();
    let services = all.filter(|one| one.group().is_empty() && one.kind() == "Service");
    services.map(|one| {
        let namespace = one.namespace().unwrap_or(&policy.key.namespace);
        let service = Key::new("services", namespace, one.name().unwrap_or_default());
        (service, one.section_name())
    })
}

/// Returns the oldest policy with exactly this target.
pub fn policy_for(service: &Key, section: &str, cluster: &dyn Cluster) -> Option<Rc<Object>> {
    let all = cluster.list(TLS_POLICIES, &service.namespace).into_iter();
    let own = all.filter(|policy| targets(policy).any(|(key, port)| key == *service && port == section));
    own.min_by_key(|policy| precedence(policy))
}

impl Policy {
    pub fn new(policy: &Object, cluster: &dyn Cluster) -> Self {
        let spec = BackendTlsPolicySpec::new(policy.spec());
        let validation = spec.validation().json();
        let mut supported = check_fields(spec.json(), "targetRefs validation options")
            .and(check_fields(spec.options(), ""))
            .and(check_fields(
                validation,
                "caCertificateRefs wellKnownCACertificates hostname subjectAltNames",
            ));
        let validation: Validation<'_> = read(validation).unwrap_or_else(|problem| {
            supported = Err(problem);
            Validation::default()
        });

        let mut authorities = Authorities {
            valid: vec![Authority::System],
            unresolved: None,
        };
        match validation.well_known {
            "" => authorities = Authorities::new(policy, &validation, "InvalidKind", cluster),
            "System" => {}
            other => supported = Err(Problem::unsupported(other)),
        }

        let names = validation.subject_alt_names.iter().map(|name| match name.kind {
            "URI" => SubjectName::Uri(name.uri.to_owned()),
            _ => SubjectName::Dns(name.hostname.to_owned()),
        });
        let invalid = supported.err().map(|problem| Problem::new("Invalid", &problem.message));
        Policy {
            refusal: invalid.or(authorities.refusal()),
            unresolved: authorities.unresolved,
            tls: BackendTls {
                server_name: Some(validation.hostname.to_owned()),
                validation: Some(ServerValidation {
                    authorities: authorities.valid,
                    names: names.collect(),
                }),
                client_certificate: None,
            },
        }
    }
}
