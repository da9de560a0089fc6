//! PodGroups.
use crate::Strategy;
use sampan_api::views::PodGroup;
use sampan_printers::columns::{AGE, NAME, or_else, standard};

pub(crate) const POD_GROUP: Strategy = Strategy {
    kinds: &["PodGroup"],
    columns: &[
        NAME,
        standard("PHASE", |o, _| or_else(PodGroup::new(o).status().phase(), "Pending")),
        standard("MINMEMBER", |o, _| {
            PodGroup::new(o).spec().min_member().unwrap_or(0).max(1).to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

#[cfg(test)]
mod tests {
    use crate::testing::wrong_fields;
    use serde_json::{Value, json};

    #[test]
    fn a_group_has_one_member_at_least() {
        let group = |spec: Value| {
            wrong_fields(
                &json!({"apiVersion": "scheduling.x-k8s.io/v1alpha1", "kind": "PodGroup", "metadata": {"name": "g"}, "spec": spec}),
            )
        };
        assert!(group(json!({"minMember": 3, "minResources": {"cpu": "3"}, "scheduleTimeoutSeconds": 10})).is_empty());
        assert_eq!(group(json!({"minMember": 0})), ["spec.minMember"]);
        assert_eq!(group(json!({"minMember": "3"})), ["spec.minMember"]);
        assert_eq!(
            group(json!({"scheduleTimeoutSeconds": -1})),
            ["spec.scheduleTimeoutSeconds"]
        );
    }
}
