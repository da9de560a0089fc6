//! HorizontalPodAutoscalers.
pub mod columns;
mod validation;

pub use validation::{SCALABLE, has_pods, is_custom, metric_source, sample_seconds};

use crate::{Document, Request, Strategy, strategy::Defaults};
use sampan_api::ApiError;
use sampan_state::features::{self, Feature};
use serde_json::{Map, Value, json};

pub(crate) const AUTOSCALER: Strategy = Strategy {
    kinds: &["HorizontalPodAutoscaler"],
    validate: validation::validate,
    validate_strictly: validation::validate_strictly,
    warn: validation::warn,
    normalize: validation::normalize,
    defaults: &[("HorizontalPodAutoscalerBehavior", scaling_rules)],
    admit,
    columns: columns::COLUMNS,
    ..Strategy::DEFAULT
};

/// Both directions have the same type, but different defaults.
fn scaling_rules(behavior: &mut Map<String, Value>) -> Defaults {
    let policy = |unit: &str, value: u32| json!({"type": unit, "value": value, "periodSeconds": 15});
    let up = json!({"stabilizationWindowSeconds": 0, "policies": [policy("Pods", 4), policy("Percent", 100)]});
    let down = json!({"policies": [policy("Percent", 100)]});
    let mut defaults = vec![("scaleUp", up), ("scaleDown", down)];
    for (direction, rules) in &mut defaults {
        let Some(given) = behavior.get(*direction).and_then(Value::as_object) else {
            continue;
        };
        for (name, value) in given
            .iter()
            .filter(|(_, value)| !value.is_null() && **value != json!([]))
        {
            rules[name] = value.clone();
        }
        if rules.as_object() != Some(given) {
            behavior.remove(*direction);
        }
    }
    defaults
}

/// Checks that all servers can wake and scale the target.
fn admit(request: &Request<'_>, autoscaler: &mut Document) -> Result<(), ApiError> {
    let spec = &autoscaler["spec"];
    if is_custom(&spec["scaleTargetRef"]) {
        features::require(request.state, Feature::CustomScaleTargets)?;
    } else if spec["minReplicas"] == 0 {
        features::require(request.state, Feature::ScaleToZero)?;
    }
    Ok(())
}
