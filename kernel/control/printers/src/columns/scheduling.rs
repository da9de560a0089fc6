//! Columns of PriorityClasses, PodDisruptionBudgets and PodGroups.
use super::{AGE, Column, NAME, or_else, standard};
use crate::json::{at, number, plain, text};
use serde_json::Value;

pub static PRIORITY_CLASSES: &[Column] = &[
    NAME,
    standard("VALUE", |o, _| number(o, "/value").to_string()),
    standard("GLOBAL-DEFAULT", |o, _| is_default(o).to_string()),
    AGE,
    standard("PREEMPTIONPOLICY", |o, _| preemption(o)),
];

pub static DISRUPTION_BUDGETS: &[Column] = &[
    NAME,
    standard("MIN AVAILABLE", |o, _| amount(at(o, "/spec/minAvailable"))),
    standard("MAX UNAVAILABLE", |o, _| amount(at(o, "/spec/maxUnavailable"))),
    standard("ALLOWED DISRUPTIONS", |o, _| {
        number(o, "/status/disruptionsAllowed").to_string()
    }),
    AGE,
];

pub static POD_GROUPS: &[Column] = &[
    NAME,
    standard("PHASE", |o, _| or_else(text(o, "/status/phase"), "Pending")),
    standard("MINMEMBER", |o, _| number(o, "/spec/minMember").max(1).to_string()),
    AGE,
];

/// Reports whether it is the default class.
pub fn is_default(class: &Value) -> bool {
    at(class, "/globalDefault") == &Value::Bool(true)
}

pub fn preemption(class: &Value) -> String {
    or_else(text(class, "/preemptionPolicy"), "PreemptLowerPriority")
}

fn amount(value: &Value) -> String {
    match value {
        Value::Null => "N/A".to_owned(),
        amount => plain(amount),
    }
}
