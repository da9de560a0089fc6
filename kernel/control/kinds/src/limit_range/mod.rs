//! LimitRanges. A name that nothing would enforce is refused. The state applies them to new objects.
use crate::{
    Causes, Document, FieldValue, Strategy,
    pod::rules::millis,
    strategy::{Defaults, text},
    type_table::Scope,
};
use sampan_api::{quantity, quota};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Limit of the entries of a map. Each write in the namespace goes through them.
const MAX_AMOUNTS: usize = 256;

pub(crate) const LIMIT_RANGE: Strategy = Strategy {
    kinds: &["LimitRange"],
    validate,
    type_rules: &[("LimitRangeItem", Scope::Client, bounds)],
    defaults: &[("LimitRangeItem", container_limits)],
    ..Strategy::DEFAULT
};

/// Checks a map of quantities, and returns the valid ones in thousandths.
pub(crate) fn amounts<'a>(at: &str, map: &'a Value, causes: &mut Causes) -> BTreeMap<&'a str, i64> {
    let mut valid = BTreeMap::new();
    for (number, (name, value)) in map.entries().enumerate() {
        if number == MAX_AMOUNTS {
            causes.add(at, format!("has more than {MAX_AMOUNTS} entries"));
            break;
        }
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match quantity::millis(&text) {
            Ok(amount @ 0..) => drop(valid.insert(name.as_str(), amount)),
            Ok(_) => causes.add(
                format!("{at}.{name}"),
                format!("{text} is negative: expected 0 or more"),
            ),
            Err(error) => causes.add(format!("{at}.{name}"), error),
        }
    }
    valid
}

fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    let mut types = BTreeSet::new();
    for (number, item) in spec["limits"].indexed() {
        let (at, of) = (format!("spec.limits[{number}]"), item["type"].text());
        if !types.insert(of) {
            causes.add(format!("{at}.type"), format!("\"{of}\" is a duplicate"));
        }
        // For each resource, the previous field with an amount. The amounts must ascend in the order of the fields below.
        let mut lower = BTreeMap::new();
        for field in ["min", "defaultRequest", "default", "max", "maxLimitRequestRatio"] {
            for (name, amount) in amounts(&format!("{at}.{field}"), &item[field], causes) {
                let applies = match of {
                    "PersistentVolumeClaim" => name == "storage" && matches!(field, "min" | "max"),
                    _ => quota::is_of_containers(name) && (of != "Pod" || !field.starts_with("default")),
                };
                let floor = match field {
                    "maxLimitRequestRatio" => Some(("1", 1000)),
                    _ => lower.insert(name, (field, amount)),
                };
                if !applies {
                    causes.add(
                        format!("{at}.{field}.{name}"),
                        format!("does not apply to the type {of}"),
                    );
                } else if let Some((other, _)) = floor.filter(|(_, least)| amount < *least) {
                    causes.add(format!("{at}.{field}.{name}"), format!("must not be less than {other}"));
                }
            }
        }
    }
}

/// The default limit of a container is the maximum, and its default request the default limit or else the minimum.
fn container_limits(item: &mut Map<String, Value>) -> Defaults {
    if text(item, "type") != "Container" {
        return Vec::new();
    }
    let mut defaults = Vec::new();
    for (name, sources) in [
        ("defaultRequest", &["min", "max", "default", "defaultRequest"][..]),
        ("default", &["max", "default"]),
    ] {
        let given = sources
            .iter()
            .filter_map(|source| item.get(*source)?.as_object().cloned());
        let amounts: Map<String, Value> = given.flatten().collect();
        if !amounts.is_empty() {
            item.remove(name);
            defaults.push((name, amounts.into()));
        }
    }
    defaults
}

fn bounds(item: &Value, causes: &mut Causes) {
    let is_unbounded = item["min"].get("storage").is_none() && item["max"].get("storage").is_none();
    let message = "required: the least or the most storage";
    causes.add_if(item["type"] == "PersistentVolumeClaim" && is_unbounded, "max", message);
    for (name, ratio) in item["maxLimitRequestRatio"].entries() {
        if let [Some(ratio), Some(min @ 1..), Some(max)] = [ratio, &item["min"][name], &item["max"][name]].map(millis) {
            let is_wrong = i128::from(ratio) * i128::from(min) > i128::from(max) * 1000;
            causes.add_if(
                is_wrong,
                format_args!("maxLimitRequestRatio[{name}]"),
                "is more than max divided by min",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::assert_causes;
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let limits = |of: &str, max: &str| json!([{"type": of, "default": {"cpu": 1}, "max": {"cpu": max}}]);
        let changes = [
            (
                "limits",
                limits("Container", "900m"),
                "max.cpu: must not be less than default",
            ),
            ("limits", limits("Pod", "2"), "default.cpu: does not apply"),
        ];
        assert_causes("LimitRange", &json!({"limits": limits("Container", "1")}), &changes);
    }
}
