//! HorizontalPodAutoscalers.
pub mod columns;
pub mod v1;
mod validation;

pub use validation::{SCALABLE, has_pods, is_custom, sample_seconds};

use crate::{Strategy, strategy::Defaults};
use sampan_api::views::HorizontalPodAutoscalerBehavior as Behavior;
use serde_json::{Map, Value, json};

pub(crate) const AUTOSCALER: Strategy = Strategy {
    kinds: &["HorizontalPodAutoscaler"],
    validate: validation::validate,
    validate_client: validation::validate_client,
    warn: validation::warn,
    normalize: validation::normalize,
    defaults: &[("HorizontalPodAutoscalerBehavior", scaling_rules)],
    columns: columns::COLUMNS,
    ..Strategy::DEFAULT
};

/// Both directions have the same type, but different defaults.
fn scaling_rules(behavior: &mut Map<String, Value>) -> Defaults {
    let policy = |unit: &str, value: u32| json!({"type": unit, "value": value, "periodSeconds": 15});
    let up = json!({"stabilizationWindowSeconds": 0, "policies": [policy("Pods", 4), policy("Percent", 100)]});
    let down = json!({"policies": [policy("Percent", 100)]});
    let mut defaults = vec![(Behavior::SCALE_UP.name, up), (Behavior::SCALE_DOWN.name, down)];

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
