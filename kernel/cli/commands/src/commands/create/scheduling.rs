//! `create priorityclass` and `create poddisruptionbudget`.
use crate::{commands::write_args::WriteArgs, targets};
use anyhow::Result;
use clap::Args;
use sampan_api::views::{PodDisruptionBudgetSpec, PriorityClass};
use serde_json::{Value, json};

#[derive(Clone, Debug, Default, Args)]
#[command(after_help = "Examples:
  sampan create priorityclass high --value=1000 --description='what customers see'
  sampan create priorityclass low --value=-10 --preemption-policy=Never
  sampan create priorityclass usual --value=100 --global-default")]
pub struct PriorityClassArgs {
    /// Name of the priority class
    name: String,
    /// Priority of the pods that name this class; pods with a higher one are scheduled first
    #[arg(long, default_value_t = 0, allow_negative_numbers = true)]
    value: i32,
    /// Use this class for pods that name none
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", action = clap::ArgAction::Set)]
    global_default: bool,
    /// What the class is for
    #[arg(long)]
    description: Option<String>,
    /// Policy for evicting pods with a lower priority if no node has room for a pod of this class
    #[arg(long, value_parser = ["PreemptLowerPriority", "Never"], default_value = "PreemptLowerPriority")]
    preemption_policy: String,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

/// Returns the manifest of the PriorityClass.
pub fn priority_class(args: &PriorityClassArgs) -> Value {
    let mut class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
        "metadata": {"name": args.name}, "value": args.value, "preemptionPolicy": args.preemption_policy});
    if args.global_default {
        class[PriorityClass::GLOBAL_DEFAULT] = true.into();
    }
    if let Some(description) = &args.description {
        class[PriorityClass::DESCRIPTION] = json!(description);
    }
    class
}

#[derive(Clone, Debug, Default, Args)]
#[command(after_help = "Examples:
  sampan create poddisruptionbudget web --selector=app=web --min-available=2
  sampan create pdb web --selector=app=web --max-unavailable=25%")]
pub struct DisruptionBudgetArgs {
    /// Name of the budget
    name: String,
    /// Labels of the pods, as in app=web,tier=db
    #[arg(long, value_name = "LABELS")]
    selector: String,
    /// Number or percentage of the pods that stay available
    #[arg(long, value_name = "PODS", value_parser = amount, required_unless_present = "max_unavailable")]
    min_available: Option<String>,
    /// Number or percentage of the pods that may be unavailable
    #[arg(long, value_name = "PODS", value_parser = amount, conflicts_with = "min_available")]
    max_unavailable: Option<String>,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

fn amount(text: &str) -> Result<String, String> {
    let digits = text.strip_suffix('%').unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("must be a number or a percentage, as in 2 or 50%".to_owned());
    }
    Ok(text.to_owned())
}

/// Returns the manifest of the PodDisruptionBudget.
pub fn disruption_budget(args: &DisruptionBudgetArgs) -> Result<Value> {
    let mut spec = json!({"selector": {"matchLabels": targets::pairs(&args.selector)?}});
    for (field, amount) in [
        (PodDisruptionBudgetSpec::MIN_AVAILABLE, &args.min_available),
        (PodDisruptionBudgetSpec::MAX_UNAVAILABLE, &args.max_unavailable),
    ] {
        if let Some(text) = amount {
            spec[field] = text.parse::<u32>().map_or_else(|_| json!(text), |number| json!(number));
        }
    }
    Ok(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": args.name}, "spec": spec}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_become_valid_manifests() {
        let class = priority_class(&PriorityClassArgs {
            name: "low".into(),
            value: -10,
            preemption_policy: "Never".into(),
            ..PriorityClassArgs::default()
        });
        assert_eq!((&class["value"], &class["globalDefault"]), (&json!(-10), &Value::Null));
        let budget = disruption_budget(&DisruptionBudgetArgs {
            name: "web".into(),
            selector: "app=web".into(),
            min_available: Some("2".into()),
            ..DisruptionBudgetArgs::default()
        });
        let budget = budget.unwrap();
        assert_eq!(
            budget["spec"],
            json!({"selector": {"matchLabels": {"app": "web"}}, "minAvailable": 2})
        );
        for value in [class, budget] {
            let checked = sampan_kinds::validate::manifest(value.to_string().as_bytes());
            assert!(checked.is_ok(), "{checked:?}");
        }
    }

    #[test]
    fn an_amount_is_a_number_or_a_percentage() {
        assert!(amount("2").is_ok() && amount("50%").is_ok());
        assert!(amount("").is_err() && amount("%").is_err() && amount("-1").is_err() && amount("2Gi").is_err());
    }
}
