//! LimitRanges. A name that nothing would enforce is refused. The state applies them to new objects.
use crate::{
    Causes, Document, Strategy,
    pod::rules::millis,
    strategy::{Defaults, text},
    type_table::Scope,
};
use sampan_api::{
    quantity, quota,
    views::{self, LimitRange, LimitRangeItem},
};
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
pub(crate) fn amounts<'a>(at: &str, map: views::Map<'a, &'a Value>, causes: &mut Causes) -> BTreeMap<&'a str, i64> {
    let mut valid = BTreeMap::new();
    for (number, (name, value)) in map.iter().enumerate() {
        if number == MAX_AMOUNTS {
            causes.add(at, format!("has more than {MAX_AMOUNTS} entries"));
            break;
        }
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match quantity::millis(&text) {
            Ok(amount @ 0..) => drop(valid.insert(name, amount)),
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
    let mut types = BTreeSet::new();
    for (number, item) in object.get(LimitRange::SPEC).limits().iter().enumerate() {
        let at = format!("spec.limits[{number}]");
        let of = item.type_();
        if !types.insert(of) {
            causes.add(format!("{at}.type"), format!("\"{of}\" is a duplicate"));
        }
        validate_item(&at, item, causes);
    }
}

fn validate_item(at: &str, item: LimitRangeItem<'_>, causes: &mut Causes) {
    let of = item.type_();
    // For each resource, the previous field with an amount. The amounts must ascend in the order of the fields below.
    let mut lower = BTreeMap::new();

    for (field, map) in [
        ("min", item.min()),
        ("defaultRequest", item.default_request()),
        ("default", item.default()),
        ("max", item.max()),
        ("maxLimitRequestRatio", item.max_limit_request_ratio()),
    ] {
        for (name, amount) in amounts(&format!("{at}.{field}"), map, causes) {
            let applies = match of {
                LimitRangeItem::TYPE_PERSISTENT_VOLUME_CLAIM => name == "storage" && matches!(field, "min" | "max"),
                LimitRangeItem::TYPE_POD if field.starts_with("default") => false,
                _ => quota::is_of_containers(name),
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

/// The default limit of a container is the maximum, and its default request the default limit or else the minimum.
fn container_limits(item: &mut Map<String, Value>) -> Defaults {
    const MIN: &str = LimitRangeItem::MIN.name;
    const MAX: &str = LimitRangeItem::MAX.name;
    const LIMIT: &str = LimitRangeItem::DEFAULT.name;
    const REQUEST: &str = LimitRangeItem::DEFAULT_REQUEST.name;

    if text(item, LimitRangeItem::TYPE.name) != LimitRangeItem::TYPE_CONTAINER {
        return Vec::new();
    }

    let mut defaults = Vec::new();
    for (name, sources) in [(REQUEST, &[MIN, MAX, LIMIT, REQUEST][..]), (LIMIT, &[MAX, LIMIT])] {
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
    let item = LimitRangeItem::new(item);
    let is_of_claims = item.type_() == LimitRangeItem::TYPE_PERSISTENT_VOLUME_CLAIM;
    let is_unbounded = !item.min().contains_key("storage") && !item.max().contains_key("storage");
    causes.add_if(
        is_of_claims && is_unbounded,
        "max",
        "required: the least or the most storage",
    );

    for (name, ratio) in item.max_limit_request_ratio().iter() {
        let amounts = [Some(ratio), item.min().get(name), item.max().get(name)];
        if let [Some(ratio), Some(min @ 1..), Some(max)] = amounts.map(|amount| amount.and_then(millis)) {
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
