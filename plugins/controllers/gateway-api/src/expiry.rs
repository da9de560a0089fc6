//! Gives a Gateway or ListenerSet a condition while one of its certificates is near its end or past it.
use crate::{conditions::Conditions, objects::Objects};
use gateway_model::{Cluster, Problem, listeners::Listener, views::GatewaySpec};
use network_annotations::certificates;
use sampan_sdk::{
    Value,
    controller::{Key, Object},
    ingress_02::TlsMode,
};

const CONDITION: &str = "sampan.dev/CertificateProblem";

/// Returns whether a listener may use all Secrets that it names. A reference without a grant must tell nothing about its Secret,
/// and only those of a listener that terminates TLS are checked.
fn has_certificates(listener: &Listener) -> bool {
    listener.unresolved.is_none() && !matches!(listener.tls, None | Some(TlsMode::Passthrough))
}

/// Sets or removes the condition in the new status of an object. Returns the time at which it may change.
pub fn check(parent: &Object, own: &[Listener], status: &mut Value, objects: &Objects<'_>) -> Option<u64> {
    let listeners = GatewaySpec::new(parent.spec()).listeners().iter().zip(own);
    let listeners = listeners.filter(|(_, listener)| has_certificates(listener));

    let mut problem = None;
    let mut changes = Vec::new();
    for reference in listeners.flat_map(|(spec, _)| spec.tls().certificate_refs()) {
        let namespace = reference.namespace().unwrap_or(&parent.key.namespace);
        let name = reference.name().unwrap_or_default();
        if let Some(description) = objects.get(&Key::new("secrets", namespace, &format!("{name}/certificate"))) {
            problem = problem.or_else(|| certificates::of_time(name, &description.json, objects.now_ms));
            changes.extend(certificates::next_change(&description.json, objects.now_ms));
        }
    }

    let mut conditions = Conditions::new(parent, status, objects);
    conditions.only_with(
        CONDITION,
        problem.map(|(reason, message)| Problem { reason, message }).as_ref(),
    );
    status["conditions"] = conditions.all.into();
    changes.into_iter().min()
}
