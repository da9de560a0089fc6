//! A Constraint, and what its violations cause.
use crate::{
    cache::parse,
    matching::{Match, Metadata},
};
use gatekeeper_rego::Json;
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Constraint {
    pub kind: String,
    pub metadata: Metadata,
    pub spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    pub r#match: Match,
    pub parameters: Option<Json>,
    enforcement_action: Action,
    scoped_enforcement_actions: Vec<ScopedAction>,
}

/// The strictest is the first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    #[default]
    Deny,
    Warn,
    DryRun,
    Scoped,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ScopedAction {
    action: Action,
    enforcement_points: Vec<Point>,
}

#[derive(Deserialize)]
struct Point {
    name: String,
}

impl Constraint {
    /// Returns what a violation causes, or `None` if it needs no evaluation.
    pub fn action(&self, is_audit: bool) -> Option<Action> {
        // Gatekeeper would have a ValidatingAdmissionPolicy refuse the writes for `vap.k8s.io`. Here this plugin does.
        let applies = |point: &Point| match point.name.as_str() {
            "validation.gatekeeper.sh" | "vap.k8s.io" => !is_audit,
            "audit.gatekeeper.sh" => is_audit,
            name => name == "*",
        };
        let action = match self.spec.enforcement_action {
            Action::Scoped => {
                let scoped = self.spec.scoped_enforcement_actions.iter();
                let here = scoped.filter(|scoped| scoped.enforcement_points.iter().any(applies));
                here.map(|scoped| scoped.action).min()?
            }
            action => action,
        };
        (is_audit || action != Action::DryRun).then_some(action)
    }
}

/// Checks a Constraint that is written, and returns warnings.
pub fn check(json: &str) -> Result<Vec<String>, String> {
    let Constraint { spec, .. } = parse(json)?;
    spec.r#match.check()?;
    let mut warnings = spec.r#match.warnings();
    match (
        spec.enforcement_action == Action::Scoped,
        spec.scoped_enforcement_actions.is_empty(),
    ) {
        (true, true) => return Err("the enforcementAction \"scoped\" needs spec.scopedEnforcementActions".to_owned()),
        (false, false) => {
            warnings.push("spec.scopedEnforcementActions counts only with the enforcementAction \"scoped\"".to_owned())
        }
        _ => {}
    }
    Ok(warnings)
}
