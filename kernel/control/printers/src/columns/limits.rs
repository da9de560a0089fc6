//! Columns of ResourceQuotas.
use super::{AGE, Column, NAME, standard};
use crate::json::{entries, plain};
use serde_json::Value;

pub static QUOTAS: &[Column] = &[
    NAME,
    standard("REQUEST", |o, _| usage(o, false)),
    standard("LIMIT", |o, _| usage(o, true)),
    AGE,
];

/// Formats the amounts whose names begin with `limits.`, or all others: `pods: 2/10`.
fn usage(quota: &Value, of_limits: bool) -> String {
    let amounts = entries(quota, "/status/hard").filter(|(name, _)| name.starts_with("limits.") == of_limits);
    let amounts =
        amounts.map(|(name, hard)| format!("{name}: {}/{}", plain(&quota["status"]["used"][name]), plain(hard)));
    Vec::from_iter(amounts).join(", ")
}
