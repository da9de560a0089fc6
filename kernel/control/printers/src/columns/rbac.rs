//! Columns of roles and bindings.
use super::{AGE, Column, NAME, standard, wide};
use crate::json::{list, text};
use serde_json::Value;

pub static ROLES: &[Column] = &[
    NAME,
    standard("CREATED AT", |o, _| text(o, "/metadata/creationTimestamp").to_owned()),
];

pub static BINDINGS: &[Column] = &[
    NAME,
    standard("ROLE", |o, _| {
        format!("{}/{}", text(o, "/roleRef/kind"), text(o, "/roleRef/name"))
    }),
    AGE,
    wide("USERS", |o, _| subjects(o, "User")),
    wide("GROUPS", |o, _| subjects(o, "Group")),
    wide("SERVICEACCOUNTS", |o, _| subjects(o, "ServiceAccount")),
];

fn subjects(binding: &Value, kind: &str) -> String {
    let of_kind = list(binding, "/subjects")
        .iter()
        .filter(|subject| subject["kind"] == kind);
    let names = of_kind.map(|subject| match kind {
        "ServiceAccount" => format!("{}/{}", text(subject, "/namespace"), text(subject, "/name")),
        _ => text(subject, "/name").to_owned(),
    });
    Vec::from_iter(names).join(", ")
}
