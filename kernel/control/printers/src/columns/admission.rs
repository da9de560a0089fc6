//! Columns of webhook configurations, admission policies and their bindings.
use super::{AGE, Column, NAME, standard};
use crate::json::text;
use serde_json::Value;

const PARAM_KIND: Column = standard("PARAMKIND", |o, _| {
    joined(o, "/spec/paramKind/apiVersion", "/spec/paramKind/kind")
});

pub static WEBHOOKS: &[Column] = &[NAME, standard("WEBHOOKS", |o, _| count(&o["webhooks"])), AGE];

pub static VALIDATING_POLICIES: &[Column] = &[
    NAME,
    standard("VALIDATIONS", |o, _| count(&o["spec"]["validations"])),
    PARAM_KIND,
    AGE,
];

pub static MUTATING_POLICIES: &[Column] = &[
    NAME,
    standard("MUTATIONS", |o, _| count(&o["spec"]["mutations"])),
    PARAM_KIND,
    AGE,
];

pub static BINDINGS: &[Column] = &[
    NAME,
    standard("POLICYNAME", |o, _| text(o, "/spec/policyName").to_owned()),
    standard("PARAMREF", |o, _| match o["spec"]["paramRef"]["selector"] {
        Value::Null => joined(o, "/spec/paramRef/namespace", "/spec/paramRef/name"),
        _ => "<selector>".to_owned(),
    }),
    AGE,
];

fn count(list: &Value) -> String {
    list.as_array().map_or(0, Vec::len).to_string()
}

fn joined(object: &Value, first: &str, second: &str) -> String {
    match (text(object, first), text(object, second)) {
        (_, "") => "<unset>".to_owned(),
        ("", second) => second.to_owned(),
        (first, second) => format!("{first}/{second}"),
    }
}
