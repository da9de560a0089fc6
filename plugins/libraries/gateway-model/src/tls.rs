//! Resolves certificates and certificate authorities: those of Gateways and listeners, and BackendTLSPolicies.
use crate::{Cluster, Problem, TLS_POLICIES, check_fields, items, precedence, references, text};
use sampan_sdk::{
    Value,
    controller::{Key, Object},
    ingress_02::{Authority, BackendTls, ClientValidationMode, Reference, ServerValidation, SubjectName},
};
use std::rc::Rc;

fn usable(key: Key, kind: &str, reason: &'static str, cluster: &dyn Cluster) -> Result<Reference, Problem> {
    let problem = cluster.certificate_problem(&key);
    let Key { namespace, name, .. } = key;
    match problem {
        Some(why) => Err(Problem::new(reason, &format!("{kind} {namespace}/{name}: {why}"))),
        None => Ok(Reference { namespace, name }),
    }
}

fn secret(from: &Object, reference: &Value, reason: &'static str, cluster: &dyn Cluster) -> Result<Reference, Problem> {
    let key = references::follow(from, reference, "Secret", reason, cluster)?;
    usable(key, "Secret", reason, cluster)
}

/// Returns the valid references of a list that must not be empty, and the first problem.
fn resolve_all(
    list: &Value,
    reason: &'static str,
    resolve: &dyn Fn(&Value) -> Result<Reference, Problem>,
) -> (Vec<Reference>, Option<Problem>) {
    let mut problem = items(list)
        .is_empty()
        .then(|| Problem::new(reason, "no certificate is named"));
    let mut valid = Vec::new();
    for result in items(list).iter().map(resolve) {
        match result {
            Ok(reference) => valid.push(reference),
            Err(error) => problem = problem.or(Some(error)),
        }
    }
    (valid, problem)
}

pub(crate) fn certificates(from: &Object, list: &Value, cluster: &dyn Cluster) -> (Vec<Reference>, Option<Problem>) {
    let reason = "InvalidCertificateRef";
    resolve_all(list, reason, &|one| secret(from, one, reason, cluster))
}

/// Returns the certificate that a Gateway shows to backends.
///
/// # Errors
/// If its reference is invalid.
pub fn client_certificate(gateway: &Object, cluster: &dyn Cluster) -> Result<Option<Reference>, Problem> {
    match &gateway.spec()["tls"]["backend"]["clientCertificateRef"] {
        Value::Null => Ok(None),
        reference => secret(gateway, reference, "InvalidClientCertificateRef", cluster).map(Some),
    }
}

/// The `caCertificateRefs` of a validation. While one is unresolved, no connection passes.
pub(crate) struct Authorities {
    pub valid: Vec<Authority>,
    pub unresolved: Option<Problem>,
}

impl Authorities {
    fn new(from: &Object, validation: &Value, wrong_kind: &'static str, cluster: &dyn Cluster) -> Self {
        let reason = "InvalidCACertificateRef";
        let (valid, unresolved) = resolve_all(&validation["caCertificateRefs"], reason, &|one| {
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

/// Returns how the HTTPS listeners at a port validate their clients.
pub(crate) fn client_validation(
    gateway: &Object,
    port: u16,
    cluster: &dyn Cluster,
) -> Option<(Authorities, ClientValidationMode)> {
    let frontend = &gateway.spec()["tls"]["frontend"];
    let of_port = items(&frontend["perPort"]).iter().find(|one| one["port"] == port);
    let validation = of_port
        .map_or(&frontend["default"], |one| &one["tls"])
        .get("validation")?;
    let mode = match text(&validation["mode"]) {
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
    let frontend = &gateway.spec()["tls"]["frontend"];
    let mut all = items(&frontend["perPort"])
        .iter()
        .map(|one| &one["tls"])
        .chain([&frontend["default"]]);
    let is_insecure = all.any(|one| one["validation"]["mode"] == "AllowInsecureFallback");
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
pub fn targets(policy: &Object) -> impl Iterator<Item = (Key, &str)> {
    let all = items(&policy.spec()["targetRefs"]).iter();
    let services = all.filter(|one| text(&one["group"]).is_empty() && one["kind"] == "Service");
    services.map(|one| (references::key("services", policy, one), text(&one["sectionName"])))
}

/// Returns the oldest policy with exactly this target.
pub fn policy_for(service: &Key, section: &str, cluster: &dyn Cluster) -> Option<Rc<Object>> {
    let all = cluster.list(TLS_POLICIES, &service.namespace).into_iter();
    let own = all.filter(|policy| targets(policy).any(|(key, port)| key == *service && port == section));
    own.min_by_key(|policy| precedence(policy))
}

impl Policy {
    pub fn new(policy: &Object, cluster: &dyn Cluster) -> Self {
        let (spec, validation) = (policy.spec(), &policy.spec()["validation"]);
        let mut supported = check_fields(spec, "targetRefs validation options")
            .and(check_fields(&spec["options"], ""))
            .and(check_fields(
                validation,
                "caCertificateRefs wellKnownCACertificates hostname subjectAltNames",
            ));
        let mut authorities = Authorities {
            valid: vec![Authority::System],
            unresolved: None,
        };
        match text(&validation["wellKnownCACertificates"]) {
            "" => authorities = Authorities::new(policy, validation, "InvalidKind", cluster),
            "System" => {}
            other => supported = Err(Problem::unsupported(other)),
        }
        let names = items(&validation["subjectAltNames"])
            .iter()
            .map(|name| match text(&name["type"]) {
                "URI" => SubjectName::Uri(text(&name["uri"]).to_owned()),
                _ => SubjectName::Dns(text(&name["hostname"]).to_owned()),
            });
        let invalid = supported.err().map(|problem| Problem::new("Invalid", &problem.message));
        Policy {
            refusal: invalid.or(authorities.refusal()),
            unresolved: authorities.unresolved,
            tls: BackendTls {
                server_name: Some(text(&validation["hostname"]).to_owned()),
                validation: Some(ServerValidation {
                    authorities: authorities.valid,
                    names: names.collect(),
                }),
                client_certificate: None,
            },
        }
    }
}
