//! The problem of a custom object, by the conditions that are usual among operators.
use crate::{Problem, Severity, volume_backups};
use sampan_api::{
    pod_model::gateway_api::{self, PartStatus},
    views::Condition,
};
use sampan_kinds::client_rules::of_cni_policy;
use sampan_manifests::doc::AnyObject;

/// - Problem of the network: A policy of a CNI plugin exists, such as a CiliumNetworkPolicy, and nothing enforces it (`NotEnforced`).
pub fn of(object: AnyObject<'_>) -> Option<Problem> {
    let unenforced = of_cni_policy(object.api_version(), object.kind());
    let certificate = object.condition("sampan.dev/CertificateProblem");
    let waiting = |condition| Problem::of_condition(condition).at(Severity::Waiting);

    unenforced
        .map(|why| Problem::wrong("NotEnforced", &why))
        .or_else(|| volume_backups::failure(object))
        .or_else(|| (certificate.status() == "True").then(|| Problem::of_condition(certificate)))
        .or_else(|| bad_condition(object).or_else(|| refused_part(object)).map(waiting))
        .or_else(|| unserved(object))
}

/// - Problem of custom objects: The condition `Ready` or `Available` has not been true for two minutes.
/// - Problem of custom objects: The condition `Accepted`, `Programmed`, `Synced` or `Healthy` has been false for two minutes.
/// - Problem of custom objects: The condition `Stalled`, `Degraded` or `Failed` has been true for two minutes.
fn bad_condition(object: AnyObject<'_>) -> Option<Condition<'_>> {
    let all = |names: &'static [&str]| names.iter().map(|name| object.condition(name));
    let failure = all(&["Stalled", "Degraded", "Failed"]).find(|found| found.status() == "True");
    let unmet = all(&["Ready", "Available"]).find(|found| found.is_set() && found.status() != "True");
    let refusal = all(&["Accepted", "Programmed", "Synced", "Healthy"]).find(|found| found.status() == "False");
    failure.or(unmet).or(refusal)
}

/// The Gateway API has the conditions of a route under each of its Gateways, and those of a Gateway also under each listener.
///
/// - Problem of the network: For a route, a policy or a Gateway, `Accepted` or `ResolvedRefs` has been false for two minutes at one of
///   its Gateways or listeners.
fn refused_part(object: AnyObject<'_>) -> Option<Condition<'_>> {
    let status = gateway_api::Status::new(object.status());
    let lists = [status.parents(), status.ancestors(), status.listeners()];

    let mut all = lists.into_iter().flatten().flat_map(PartStatus::conditions);
    all.find(|found| ["Accepted", "ResolvedRefs"].contains(&found.type_()) && found.status() == "False")
}

/// Returns a problem for a Gateway or a route that no controller has taken up.
///
/// - Problem of the network: No controller has taken up a route or a Gateway for two minutes (`NotServed`).
fn unserved(object: AnyObject<'_>) -> Option<Problem> {
    object.api_version().strip_prefix("gateway.networking.k8s.io/")?;
    let message = match object.kind() {
        "Gateway" if object.condition("Accepted").status() != "True" => {
            "no controller has accepted it: check its gatewayClassName"
        }
        kind if kind.ends_with("Route") && gateway_api::Status::new(object.status()).parents().is_empty() => {
            "no Gateway serves it: check its parentRefs"
        }
        _ => return None,
    };
    Some(Problem::new(Severity::Waiting, "NotServed", message, object.created()))
}
