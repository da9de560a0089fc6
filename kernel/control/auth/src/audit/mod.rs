//! The audit log: a line for each action that a call was checked for, as an Event of `audit.k8s.io/v1` at the level
//! `Metadata`. It has no content of objects. Allowed calls of servers and nodes are left out.
mod file;

pub use file::{AuditConfig, AuditLog};

use crate::{pki::Identity, random_id::random_id};
use sampan_api::rbac::Action;
use serde_json::{Value, json};
use std::{cell::RefCell, collections::BTreeMap, future::Future, net::IpAddr};
use tonic::Code;

/// Texts that the caller chooses are cut at this length in bytes.
const MAX_TEXT_BYTES: usize = 512;

tokio::task_local! {
    /// The checks of the call that is being answered.
    static CHECKS: RefCell<Vec<Check>>;
}

#[derive(PartialEq)]
struct Check {
    verb: String,
    /// `objectRef`, or the path of a URL.
    target: Value,
    allowed: bool,
    reason: String,
    /// The annotations of admission.
    annotations: BTreeMap<String, String>,
}

/// The facts of a call that all its lines share.
pub struct Call {
    pub path: String,
    pub source: Option<IpAddr>,
    pub user_agent: String,
    pub received: jiff::Timestamp,
    /// None if the caller is not authenticated.
    pub user: Option<Identity>,
    pub impersonated: Option<Identity>,
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}

/// Notes a decision for the current call, if there is an audit log. `name` is that of the object.
pub fn note(action: &Action<'_>, name: &str, allowed: bool, reason: impl FnOnce() -> String) {
    let _ = CHECKS.try_with(|checks| {
        let (verb, target) = match action {
            Action::Path { verb, path } => (*verb, cut(path).into()),
            Action::Resource(on) => {
                let fields = [
                    ("apiGroup", on.group),
                    ("resource", on.resource),
                    ("subresource", on.subresource),
                    ("namespace", on.namespace),
                    ("name", name),
                ];
                let fields = fields.into_iter().filter(|(_, text)| !text.is_empty());
                (on.verb, fields.map(|(field, text)| (field, cut(text))).collect())
            }
        };
        let check = Check {
            verb: verb.to_owned(),
            target,
            allowed,
            reason: reason(),
            annotations: BTreeMap::new(),
        };
        // A change is checked again at each attempt.
        let mut checks = checks.borrow_mut();
        if checks.last() != Some(&check) {
            checks.push(check);
        }
    });
}

/// Adds an annotation to the line of the current call's latest action. Returns false if there is no such line.
pub fn annotate(key: &str, value: &str) -> bool {
    let annotated = CHECKS.try_with(|checks| {
        let mut checks = checks.borrow_mut();
        let check = checks.last_mut()?;
        Some(check.annotations.insert(key.to_owned(), value.to_owned()))
    });
    matches!(annotated, Ok(Some(_)))
}

/// Writes the lines of a call when it is dropped, so that a client cannot avoid them by cancelling its call.
pub struct Recording<'a> {
    log: &'a AuditLog,
    pub call: Call,
    pub code: Code,
    checks: Vec<Check>,
}

impl<'a> Recording<'a> {
    pub fn new(log: &'a AuditLog, call: Call) -> Self {
        Recording {
            log,
            call,
            code: Code::Cancelled,
            checks: Vec::new(),
        }
    }

    /// Runs a part of the call, and gathers its decisions.
    pub async fn gather<T>(&mut self, part: impl Future<Output = T>) -> T {
        let mut part = Box::pin(part);
        std::future::poll_fn(|context| self.gather_now(|| part.as_mut().poll(context))).await
    }

    /// As [`Recording::gather`], for a part that does not wait.
    pub fn gather_now<T>(&mut self, part: impl FnOnce() -> T) -> T {
        CHECKS.sync_scope(RefCell::new(std::mem::take(&mut self.checks)), || {
            let result = part();
            self.checks = CHECKS.with(RefCell::take);
            result
        })
    }

    fn event(&self, id: &str, check: Option<&Check>) -> Value {
        let call = &self.call;
        let method = cut(call.path.rsplit('/').next().unwrap_or_default()).to_lowercase();
        let mut event = json!({
            "apiVersion": "audit.k8s.io/v1", "kind": "Event", "level": "Metadata", "stage": "ResponseComplete", "auditID": id,
            "requestURI": cut(&call.path), "verb": check.map_or(&method, |check| &check.verb),
            "user": call.user.as_ref().map_or_else(|| json!({}), Identity::user_info),
            "sourceIPs": call.source.as_slice(), "userAgent": cut(&call.user_agent),
            "responseStatus": {"metadata": {}, "code": http_code(self.code)},
            "requestReceivedTimestamp": format!("{:.6}", call.received),
            "stageTimestamp": format!("{:.6}", jiff::Timestamp::now()),
        });
        if let Some(other) = &call.impersonated {
            event["impersonatedUser"] = other.user_info();
        }
        if let Some(check) = check {
            event[if check.target.is_string() {
                "requestURI"
            } else {
                "objectRef"
            }] = check.target.clone();
            let decision = if check.allowed { "allow" } else { "forbid" };
            event["annotations"] =
                json!({"authorization.k8s.io/decision": decision, "authorization.k8s.io/reason": check.reason});
            for (key, value) in &check.annotations {
                event["annotations"][key] = value.as_str().into();
            }
        }
        event
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        // The write that follows has its own lines.
        if self.code == Code::Ok && self.call.path == "/sampan.v1.Objects/Authorize" {
            return;
        }
        let user = self.call.user.as_ref();
        let is_own = user.is_some_and(|who| who.node().or(who.server()).is_some()) && self.call.impersonated.is_none();
        let is_refused = matches!(self.code, Code::PermissionDenied | Code::Unauthenticated);
        let id = random_id();
        if self.checks.is_empty() && (is_refused || !is_own) {
            self.log.write(&self.event(&id, None));
        }
        // These checks need no line: the gateway discovers kinds for each request, and `impersonatedUser` already records an
        // allowed impersonation.
        let is_routine =
            |check: &Check| check.allowed && (is_own || check.target == "/apis" || check.verb == "impersonate");
        let mut notable = self.checks.iter().filter(|check| !is_routine(check)).peekable();
        if notable.peek().is_none() && self.checks.last().is_some_and(|check| check.verb == "impersonate") {
            self.log.write(&self.event(&id, None));
        }
        notable.for_each(|check| self.log.write(&self.event(&id, Some(check))));
    }
}

fn http_code(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::OutOfRange => 410,
        Code::ResourceExhausted => 429,
        Code::Cancelled => 499,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
        _ => 500,
    }
}
