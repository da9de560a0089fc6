//! Columns of CertificateSigningRequests.
use super::{AGE, Column, NAME, age, or_none, standard};
use crate::json::{at, is_true, text};
use serde_json::Value;

pub static SIGNING_REQUESTS: &[Column] = &[
    NAME,
    AGE,
    standard("SIGNERNAME", |o, _| or_none(text(o, "/spec/signerName"))),
    standard("REQUESTOR", |o, _| text(o, "/spec/username").to_owned()),
    standard("REQUESTEDDURATION", |o, _| {
        let seconds = at(o, "/spec/expirationSeconds").as_i64();
        or_none(&seconds.map(age::human).unwrap_or_default())
    }),
    standard("CONDITION", |o, _| state(o)),
];

fn state(request: &Value) -> String {
    let decision = ["Denied", "Approved"].into_iter().find(|name| is_true(request, name));
    let mut words = vec![decision.unwrap_or("Pending")];
    if is_true(request, "Failed") {
        words.push("Failed");
    }
    if !text(request, "/status/certificate").is_empty() {
        words.push("Issued");
    }
    words.join(",")
}
