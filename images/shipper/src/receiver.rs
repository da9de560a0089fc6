//! Makes the requests to the receiver, and reads from its responses what became of each line.
use crate::{
    batch::{Item, Protocol},
    state::Counts,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use sampan_image_http::{Request, Response};
use serde_json::Value;
use std::{fs, path::PathBuf, time::Duration};

pub const TIMEOUT: Duration = Duration::from_secs(90);

/// Loki's status for a tenant whose lines it discards for the time being.
const INGESTION_BLOCKED: u16 = 260;

/// Words in Elasticsearch's reasons for a label that does not fit its mapping, or that is one field too many.
const LABEL_ERRORS: [&str; 2] = ["[labels", "Limit of total fields"];

/// The same for a field of a JSON line.
const FIELD_ERRORS: [&str; 2] = ["[json", "Limit of total fields"];

pub struct Receiver {
    pub protocol: Protocol,
    /// With the whole path.
    pub url: String,
    pub tenant: Option<String>,
    /// The directory of a Secret with `username` and `password`, `apiKey` or `token`.
    pub credentials: PathBuf,
}

/// The result of a request.
#[derive(Default)]
pub struct Outcome {
    /// The lines that are to be sent again, since the fault is not theirs.
    pub again: Vec<Item>,
    /// The error of `again` was for single items of a bulk.
    pub is_of_items: bool,
    /// The lines that are to be sent again at once, now without their fields or labels.
    pub reduced: Vec<Item>,
    pub rejected: Rejected,
    /// Why lines are sent again or were refused.
    pub problem: Option<String>,
}

/// Lines with an error that may be their own or the receiver's.
#[derive(Default)]
pub struct Rejected {
    pub items: Vec<Item>,
    /// The error was for the whole request, so a single line may have caused it.
    pub is_of_request: bool,
    pub severity: Severity,
}

/// How long lines are tried whose error does not concern others.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Severity {
    #[default]
    Permanent,
    /// The protocol calls the error temporary, but it may be that of a line.
    Temporary,
    /// The error is waited out.
    Unavailable,
    /// The same, and further requests would make it worse.
    RateLimited,
    /// No response came in time. Each attempt delays all other lines.
    Unanswered,
}

/// Returns true for a status that the content of a line can cause. A firewall answers some texts with 403.
fn may_be_of_line(status: u64) -> bool {
    matches!(status, 400 | 403 | 406 | 413 | 422 | 500)
}

impl Receiver {
    pub fn request<'a>(&'a self, body: &'a [u8]) -> Request<'a> {
        let content_type = match self.protocol {
            Protocol::Elasticsearch => "application/x-ndjson",
            Protocol::Loki | Protocol::Otlp => "application/json",
        };
        let mut headers = vec![("content-type", content_type.to_owned())];
        headers.extend(self.authorization().map(|value| ("authorization", value)));
        headers.extend(self.tenant.clone().map(|value| ("x-scope-orgid", value)));
        Request {
            method: "POST",
            url: &self.url,
            headers,
            body: Some(body),
            timeout: TIMEOUT,
            until_line: false,
        }
    }

    /// Reads the files each time, since the Secret may change.
    fn authorization(&self) -> Option<String> {
        let read = |key: &str| {
            let text = fs::read_to_string(self.credentials.join(key)).ok()?;
            Some(text.trim_end_matches(['\r', '\n']).to_owned())
        };
        if let Some(user) = read("username") {
            let pair = format!("{user}:{}", read("password").unwrap_or_default());
            return Some(format!("Basic {}", BASE64_STANDARD.encode(pair)));
        }
        let key = read("apiKey").map(|key| format!("ApiKey {key}"));
        key.or_else(|| read("token").map(|token| format!("Bearer {token}")))
    }

    /// Counts the lines that are done with, and returns the others.
    pub fn outcome(&self, items: &[Item], response: &Response, counts: &mut Counts) -> Outcome {
        let lines = items.len() as u64;
        let refused = match (self.protocol, response.status) {
            (Protocol::Elasticsearch, 200) => {
                return bulk(items, &response.body, counts).unwrap_or_else(|| again(items, response));
            }
            // A web page, such as that of a login, is no receipt.
            (_, 200..=299) if response.body.trim_ascii_start().starts_with(b"<") => return again(items, response),
            (Protocol::Loki, 200..=299) if response.status != INGESTION_BLOCKED => 0,
            (Protocol::Otlp, 200..=299) => rejected(&response.body).unwrap_or(0).min(lines),
            (protocol, status) if may_be_of_line(status.into()) => {
                let rejected = Rejected {
                    items: items.to_vec(),
                    is_of_request: true,
                    severity: if status == 500 && protocol != Protocol::Otlp {
                        Severity::Temporary
                    } else {
                        Severity::Permanent
                    },
                };
                return Outcome {
                    rejected,
                    problem: Some(response.summary()),
                    ..Outcome::default()
                };
            }
            _ => return again(items, response),
        };

        counts.sent += lines - refused;
        counts.refused += refused;
        Outcome {
            problem: (refused > 0).then(|| response.summary()),
            ..Outcome::default()
        }
    }
}

fn again(items: &[Item], response: &Response) -> Outcome {
    Outcome {
        again: items.to_vec(),
        problem: Some(response.summary()),
        ..Outcome::default()
    }
}

/// Reads OTLP's partial success. Protobuf's JSON has 64-bit numbers as text or as numbers.
fn rejected(body: &[u8]) -> Option<u64> {
    let response: Value = serde_json::from_slice(body).ok()?;
    let count = &response["partialSuccess"]["rejectedLogRecords"];
    count.as_u64().or_else(|| count.as_str()?.parse().ok())
}

/// Reads the response of the bulk API, which has a result for each item. None: it is no such response.
fn bulk(items: &[Item], body: &[u8], counts: &mut Counts) -> Option<Outcome> {
    let mut outcome = Outcome {
        is_of_items: true,
        ..Outcome::default()
    };
    // The field stands before the items, whose parsing would take longer than encoding the lines.
    if memchr::memmem::find(&body[..body.len().min(64)], br#""errors":false"#).is_some() {
        counts.sent += items.len() as u64;
        return Some(outcome);
    }

    let response: Value = serde_json::from_slice(body).ok()?;
    let results = response["items"].as_array().filter(|all| all.len() == items.len())?;
    for (item, result) in items.iter().zip(results) {
        let result = &result["create"];
        let status = result["status"].as_u64();
        let reason = result["error"]["reason"].as_str().unwrap_or_default();
        match status {
            Some(200..=299) => counts.sent += 1,
            Some(409) => counts.duplicate += 1,
            Some(400) if item.has_fields && FIELD_ERRORS.iter().any(|words| reason.contains(words)) => {
                let mut item = item.clone();
                item.has_fields = false;
                outcome.reduced.push(item);
            }
            Some(400) if item.has_labels && LABEL_ERRORS.iter().any(|words| reason.contains(words)) => {
                let mut item = item.clone();
                item.has_labels = false;
                outcome.reduced.push(item);
            }
            Some(status) if may_be_of_line(status) => {
                outcome.rejected.items.push(item.clone());
                if status == 500 {
                    outcome.rejected.severity = Severity::Temporary;
                }
            }
            _ => outcome.again.push(item.clone()),
        }
        if outcome.problem.is_none() && !matches!(status, Some(200..=299 | 409)) {
            outcome.problem = Some(result.to_string().chars().take(300).collect());
        }
    }
    Some(outcome)
}
