//! Finds annotations that are meant to restrict access and would not: those in the wrong place, and invalid ranges.
use crate::{Problem, text, views::GatewaySpec};
use network_annotations::{
    Meaning,
    ingress::{self, FILTER},
    nginx::REQUEST_BUFFERING,
    service::{self, MAX_SOURCE_RANGES, SOURCE_RANGES},
};
use sampan_sdk::{Value, controller::Object, pod_model::cidr};

pub const MOVE_TO_INFRASTRUCTURE: &str = "move it to spec.infrastructure.annotations of the Gateway";

/// Returns whether an annotation may restrict access to an Ingress, known to Sampan or not.
fn restricts_ingress(key: &str, value: &str) -> bool {
    (key == FILTER && !value.is_empty()) || ingress::meaning(key, value) == Meaning::Restriction
}

/// Returns whether an annotation may restrict access to a load balancer.
fn restricts_service(key: &str, value: &str) -> bool {
    (key == SOURCE_RANGES && !value.is_empty()) || service::meaning(key, value) == Meaning::Restriction
}

/// Returns whether an annotation in the metadata of an object changes how that is served.
pub fn has_effect(key: &str, value: &str) -> bool {
    key == REQUEST_BUFFERING || restricts_ingress(key, value) || restricts_service(key, value)
}

/// Returns the key of a restriction among the annotations of a backend's Service.
pub fn restriction_of_backend<'a>(mut annotations: impl Iterator<Item = (&'a str, &'a str)>) -> Option<String> {
    let (key, _) = annotations.find(|(key, value)| ingress::meaning(key, value) == Meaning::Restriction)?;
    Some(key.to_owned())
}

/// Returns the annotations that a Gateway gives its Service.
pub fn for_service(object: &Object) -> &Value {
    GatewaySpec::new(object.spec()).infrastructure().annotations().json()
}

/// Checks the annotations of a Gateway, a ListenerSet or a route.
pub(crate) fn check(object: &Object) -> Result<(), Problem> {
    let refuse = |message: String| Err(Problem::new("UnsupportedValue", &message));
    let ranges = text(&for_service(object)[SOURCE_RANGES]);
    for (key, value) in network_annotations::of(&object.json) {
        let remedy = if restricts_ingress(key, value) {
            "use an Ingress, replace it with an ExtensionRef in the filters of each rule, or remove it to admit everyone"
        } else if restricts_service(key, value) && for_service(object)[key] != value {
            // A chart may write it to both places.
            MOVE_TO_INFRASTRUCTURE
        } else {
            continue;
        };
        return refuse(format!("{key} is not enforced in metadata.annotations: {remedy}"));
    }

    for (key, value) in for_service(object).as_object().into_iter().flatten() {
        if key == FILTER || ingress::meaning(key, text(value)) == Meaning::Restriction {
            return refuse(format!(
                "{key} is not enforced in spec.infrastructure.annotations: replace it with {SOURCE_RANGES}, or with an \
                 ExtensionRef in the filters of each rule"
            ));
        }
    }

    for (index, range) in network_annotations::list(ranges).enumerate() {
        if index == MAX_SOURCE_RANGES {
            return refuse(format!(
                "{SOURCE_RANGES} has more than {MAX_SOURCE_RANGES} ranges: join adjacent ones"
            ));
        }
        if cidr::parse_strict(range).is_none() {
            return refuse(format!(
                "{SOURCE_RANGES} has \"{range:.64}\": expected a range such as 192.0.2.0/24"
            ));
        }
    }
    Ok(())
}
