//! The audit log: a line for each action that a call was checked for, as an Event of `audit.k8s.io/v1`. Without a
//! [`Policy`] the level is `Metadata`, and allowed calls of servers and nodes are left out.
mod bodies;
mod event;
mod file;
mod policy;
mod status;

pub use file::{AuditConfig, AuditLog};
pub use policy::{Policy, PolicyError};
pub use status::AuditStatus;

use crate::{pki::Identity, random_id::random_id};
use bodies::{Bodies, Body};
use bytes::Bytes;
use event::AuditEvent;
use sampan_api::{Reason, rbac::Action, rpc};
use serde_json::{Value, json};
use std::{cell::RefCell, collections::BTreeMap, future::Future, net::IpAddr};
use tonic::Code;

/// Texts that the caller chooses are cut at this length in bytes.
const MAX_TEXT_BYTES: usize = 512;

/// The same for the URL of a session, which has its command.
const MAX_SESSION_BYTES: usize = 64 << 10;

tokio::task_local! {
    static NOTES: RefCell<Notes>;
}

/// The notes of the call that is being answered.
#[derive(Default)]
struct Notes {
    checks: Vec<(Check, Bodies)>,
    /// The JSON of the write that is checked next.
    request: Option<Bytes>,
    /// The URL by which Kubernetes would have opened the call's session.
    session: Option<String>,
    omits_bodies: bool,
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
    let _ = NOTES.try_with(|notes| {
        let (verb, target) = verb_and_target(action, name);
        let check = Check {
            verb: verb.to_owned(),
            target,
            allowed,
            reason: reason(),
            annotations: BTreeMap::new(),
        };

        let mut notes = notes.borrow_mut();
        // A user without the right must not be able to fill the log with objects.
        let request = notes.request.take_if(|_| matches!(verb, "create" | "update" | "patch"));
        let request = request.filter(|_| allowed).map(Body::One);
        // A change is checked again at each attempt.
        if request.is_some() || notes.checks.last().is_none_or(|(last, _)| *last != check) {
            notes.checks.push((
                check,
                Bodies {
                    request,
                    response: None,
                },
            ));
        }
    });
}

/// Returns the verb of an action, and its `objectRef` or the path of its URL.
fn verb_and_target<'a>(action: &Action<'a>, name: &str) -> (&'a str, Value) {
    match action {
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
    }
}

/// Records the current call without bodies. Those of concurrent writes would get into the lines of other objects.
pub fn omit_bodies() {
    let _ = NOTES.try_with(|notes| notes.borrow_mut().omits_bodies = true);
}

/// Notes the object or the patch of the write that the current call checks next.
pub fn note_request(json: &Bytes) {
    let _ = NOTES.try_with(|notes| {
        let mut notes = notes.borrow_mut();
        notes.request = (!notes.omits_bodies).then(|| json.clone());
    });
}

/// Notes the command and the container of an `exec` or `attach` that the caller has the right to.
pub fn note_session(start: &rpc::ExecStart, subresource: &str) {
    let _ = NOTES.try_with(|notes| {
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        // The container comes first, so that a long command cannot push it beyond the limit.
        if !start.container.is_empty() {
            query.append_pair("container", &start.container);
        }
        if let Some(rpc::exec_start::Process::Command(command)) = &start.process {
            query.extend_pairs(command.tty.then_some(("tty", "true")));
            query.extend_pairs(command.args.iter().map(|word| ("command", word)));
        }
        let namespace = cut(&start.namespace);
        let pod = cut(&start.pod);
        let query = query.finish();
        let mut url = format!("/api/v1/namespaces/{namespace}/pods/{pod}/{subresource}?{query}");
        if url.len() > MAX_SESSION_BYTES {
            url.truncate(url.floor_char_boundary(MAX_SESSION_BYTES));
            url += "&truncated=true";
        }
        notes.borrow_mut().session = Some(url);
    });
}

/// Notes the object that the current call returns.
pub fn note_object(object: &rpc::Object) {
    note_response(|| Body::One(object.json.clone()));
}

/// Notes the list that the current call returns.
pub fn note_list(list: &rpc::ListResponse) {
    note_response(|| Body::List(list.objects.iter().map(|object| object.json.clone()).collect()));
}

fn note_response(body: impl FnOnce() -> Body) {
    let _ = NOTES.try_with(|notes| {
        if notes.borrow().omits_bodies {
            return;
        }
        let checks = &mut notes.borrow_mut().checks;
        if let Some((_, bodies)) = checks
            .iter_mut()
            .find(|(check, _)| check.allowed && check.verb != "impersonate")
        {
            bodies.response = Some(body());
        }
    });
}

/// Adds an annotation to the line of the current call's latest action. Returns false if there is no such line.
pub fn annotate(key: &str, value: &str) -> bool {
    let annotated = NOTES.try_with(|notes| {
        let mut notes = notes.borrow_mut();
        let (check, _) = notes.checks.last_mut()?;
        Some(check.annotations.insert(key.to_owned(), value.to_owned()))
    });
    matches!(annotated, Ok(Some(_)))
}

/// Writes the lines of a call when it is dropped, so that a client cannot avoid them by cancelling its call.
pub struct Recording<'a> {
    log: &'a AuditLog,
    pub call: Call,
    pub code: Code,
    /// The reason of a failure. Some reasons share a gRPC code, but not one of HTTP.
    pub reason: Option<Reason>,
    notes: Notes,
}

impl<'a> Recording<'a> {
    pub fn new(log: &'a AuditLog, call: Call) -> Self {
        Recording {
            log,
            call,
            code: Code::Cancelled,
            reason: None,
            notes: Notes::default(),
        }
    }

    /// Runs a part of the call, and gathers its decisions.
    pub async fn gather<T>(&mut self, part: impl Future<Output = T>) -> T {
        let mut part = Box::pin(part);
        std::future::poll_fn(|context| self.gather_now(|| part.as_mut().poll(context))).await
    }

    /// As [`Recording::gather`], for a part that does not wait.
    pub fn gather_now<T>(&mut self, part: impl FnOnce() -> T) -> T {
        NOTES.sync_scope(RefCell::new(std::mem::take(&mut self.notes)), || {
            let result = part();
            self.notes = NOTES.with(RefCell::take);
            result
        })
    }

    /// Writes the line of an action or of the call as a whole, if the policy asks for it.
    fn write(&self, id: &str, action: Option<&(Check, Bodies)>) {
        let check = action.map(|(check, _)| check);
        let path = Value::from(cut(&self.call.path));
        let method = cut(self.call.path.rsplit('/').next().unwrap_or_default()).to_lowercase();
        let (verb, target) = check.map_or((&method, &path), |check| (&check.verb, &check.target));
        let Some(policy) = &self.log.policy else {
            return self.write_stages(self.event(id, verb, check), true);
        };
        if let Some(detail) = policy.detail(self.call.user.as_ref(), verb, target) {
            let mut event = self.event(id, verb, check);
            if let Some((_, bodies)) = action {
                bodies.add_to(&mut event, detail);
            }
            self.write_stages(event, detail.logs_start);
        }
    }

    /// Writes a line, and for a session that has begun also the line of its start, which detectors such as Falco look for.
    fn write_stages(&self, mut event: Value, logs_start: bool) {
        let is_of_session = matches!(AuditEvent::new(&event).object_ref().subresource(), "exec" | "attach");
        if let Some(url) = self.notes.session.as_deref().filter(|_| is_of_session) {
            if logs_start && self.code == Code::Ok {
                let mut start = event.clone();
                start["stage"] = "ResponseStarted".into();
                start["requestURI"] = url.into();
                start["responseStatus"]["code"] = 101.into();
                self.log.write(&start);
            }
            event["annotations"]["sampan.dev/session-uri"] = url.into();
        }
        self.log.write(&event);
    }

    fn event(&self, id: &str, verb: &str, check: Option<&Check>) -> Value {
        let call = &self.call;
        let mut event = json!({
            "apiVersion": "audit.k8s.io/v1", "kind": "Event", "level": "Metadata", "stage": "ResponseComplete", "auditID": id,
            "requestURI": cut(&call.path), "verb": verb,
            "user": call.user.as_ref().map_or_else(|| json!({}), Identity::user_info),
            "sourceIPs": call.source.as_slice(), "userAgent": cut(&call.user_agent),
            "responseStatus": {"metadata": {}, "code": http_code(self.code, self.reason)},
            "requestReceivedTimestamp": format!("{:.6}", call.received),
            "stageTimestamp": format!("{:.6}", jiff::Timestamp::now()),
        });
        if let Some(other) = &call.impersonated {
            event["impersonatedUser"] = other.user_info();
        }
        if let Some(check) = check {
            let field = if check.target.is_string() {
                "requestURI"
            } else {
                "objectRef"
            };
            event[field] = check.target.clone();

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
        // These only precede another call, which has its own lines.
        let preliminary = ["/sampan.v1.Objects/Authorize", "/sampan.v1.Cluster/Version"];
        if self.code == Code::Ok && preliminary.contains(&&*self.call.path) {
            return;
        }
        let user = self.call.user.as_ref();
        let is_own = user.is_some_and(|who| who.node().or(who.server()).is_some()) && self.call.impersonated.is_none();
        let is_refused = matches!(self.code, Code::PermissionDenied | Code::Unauthenticated);
        let id = random_id();
        let checks = &self.notes.checks;
        let omits_allowed = is_own && !is_refused && self.log.policy.is_none();
        if checks.is_empty() && (is_refused || !is_own) {
            self.write(&id, None);
        }
        // These checks need no line: the gateway discovers kinds for each request, and `impersonatedUser` already records an
        // allowed impersonation.
        let is_routine = |check: &Check| {
            check.allowed && (omits_allowed || check.target == "/apis" || check.verb.starts_with("impersonate"))
        };
        let mut notable = checks.iter().filter(|(check, _)| !is_routine(check)).peekable();
        if notable.peek().is_none() && checks.last().is_some_and(|(check, _)| check.verb == "impersonate") {
            self.write(&id, None);
        }
        notable.for_each(|action| self.write(&id, Some(action)));
    }
}

fn http_code(code: Code, reason: Option<Reason>) -> u16 {
    match code {
        Code::Ok => 200,
        _ if reason == Some(Reason::Invalid) => 422,
        _ if reason == Some(Reason::TooLarge) => 413,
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
