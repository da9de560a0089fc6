//! The loop of the worker: it follows the hub's Works for its member, and asks the member at intervals.
use crate::{
    api::{Api, Error},
    clock,
    informer::Informer,
    member::MemberCluster,
    time, token,
    work::{self, Failed},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use federation_model::{
    API_VERSION, NAMESPACE, TOKEN_SECONDS, token_path,
    views::{ManagedCluster, ManagedClusterStatus},
    worker_name,
};
use object_views::{AnyObject, TokenRequest, TokenRequestStatus, metadata_of};
use pod_model::conditions;
use sampan_image_http::Host;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The first delay until the objects of a Work are read again. It doubles up to the period while nothing changes.
const MIN_DELAY: Duration = Duration::from_millis(250);

/// The delay after a failure of the hub.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How often the member's pods are summed up, and its token is renewed if that is due.
const SUMMARY_PERIOD: Duration = Duration::from_secs(60);

/// After this time without a complete pass, the condition `Ready` says that the reports are stale.
const STALE_AFTER: Duration = Duration::from_secs(60);

/// The next pass over a Work.
struct Schedule {
    /// The uid, the generation and the deletion at the last pass. Another one needs a pass at once.
    version: Value,
    due: Instant,
    delay: Duration,
}

fn version_of(work: &Value) -> Value {
    let metadata = metadata_of(work);
    json!([metadata.uid(), metadata.generation(), work::is_deleting(work)])
}

pub struct Worker<H> {
    name: String,
    hub: Api<H>,
    member: MemberCluster<H>,
    period: Duration,
    informer: Informer,
    schedules: BTreeMap<String, Schedule>,
    /// The status of the ManagedCluster, as of the last probe or write.
    status: Value,
    /// Why the member cannot be used, until the next probe.
    failure: Option<Error>,
    probe_due: Instant,
    summary_due: Instant,
    /// The end of the last complete pass.
    synced_at: Instant,
    last_logged: String,
}

impl<H: Host> Worker<H> {
    pub fn new(name: String, hub: Api<H>, member: MemberCluster<H>, period: Duration) -> Self {
        let now = hub.host.now();
        Worker {
            informer: Informer::new(&name),
            name,
            hub,
            member,
            period,
            schedules: BTreeMap::new(),
            status: Value::Null,
            failure: None,
            probe_due: now,
            summary_due: now,
            synced_at: now,
            last_logged: String::new(),
        }
    }

    /// Does what is due, and waits until something is due again or a Work changes.
    pub fn step(&mut self) {
        if let Err(error) = self.pass().and_then(|()| self.wait()) {
            self.log(format!("the hub: {error}"));
            self.informer.invalidate();
            self.hub.host.sleep(RETRY_DELAY);
        }
    }

    fn wait(&mut self) -> Result<(), Error> {
        let due = self.schedules.values().map(|schedule| schedule.due);
        let left = due
            .fold(self.probe_due, Instant::min)
            .saturating_duration_since(self.hub.host.now());
        let pause = self.member.api.paused_for().min(self.period);
        self.informer.wait(&mut self.hub, left.max(pause))
    }

    /// Fails only for the hub. The probe and the renewal of the token do not depend on the Works.
    fn pass(&mut self) -> Result<(), Error> {
        let cluster = format!("/apis/{API_VERSION}/managedclusters/{}", self.name);
        if self.hub.host.now() >= self.probe_due {
            let mut stored = self.hub.get(&cluster)?;
            self.status = stored[AnyObject::STATUS].take();
            let namespaces = ManagedCluster::new(&stored).spec().namespaces();
            self.member.namespaces = namespaces.iter().map(str::to_owned).collect();
            self.probe_due = self.hub.host.now() + self.period;
            // A server that sheds load has answered.
            self.failure = self
                .member
                .api
                .get("/api")
                .err()
                .filter(|error| !matches!(error, Error::Busy(429, _)));
            // A watch on a dead connection looks like one without events.
            self.informer.invalidate();
        }

        // The Works come first: the controller believes their counts as soon as the member is ready.
        let synced = self.sync_due();
        // The answer to the controller's ping shows that this loop runs.
        let mut status = json!({"pong": ManagedClusterStatus::new(&self.status).ping().max(0)});
        if let Some(conditions) = self.conditions(&synced) {
            status["conditions"] = conditions;
        }
        if self.failure.is_none() && self.member.api.paused_for().is_zero() && self.hub.host.now() >= self.summary_due {
            self.summary_due = self.hub.host.now() + SUMMARY_PERIOD;
            if let Err(error) = self.renew_token() {
                self.log(format!("cannot renew the member's token: {error}"));
            }
            match self.member.resource_summary() {
                Ok(summary) => status["resourceSummary"] = summary,
                Err(error) => self.log(format!("cannot sum up the member's resources: {error}")),
            }
        }

        let mut fields = status.as_object().into_iter().flatten();
        if fields.any(|(name, value)| self.status[name] != *value) {
            let mut written = self
                .hub
                .merge(&format!("{cluster}/status"), &json!({"status": status}))?;
            self.status = written[AnyObject::STATUS].take();
        }

        match synced {
            Err(Failed::Hub(error)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the member's conditions after [`Worker::sync_due`]; `None` if they stay as they are.
    fn conditions(&mut self, synced: &Result<bool, Failed>) -> Option<Value> {
        if let Some((reason, message)) = self.failure.as_ref().map(|error| self.cause(error)) {
            self.schedules.clear();
            self.log(message.clone());
            return Some(work::with_condition(&self.status, "Ready", Some(reason), &message));
        }
        let cause = match synced {
            Ok(true) => {
                self.synced_at = self.hub.host.now();
                return Some(work::with_condition(&self.status, "Ready", None, ""));
            }
            Ok(false) => "its Works change faster than they are read".to_owned(),
            Err(Failed::Hub(error)) => format!("the hub: {error}"),
            Err(Failed::Member(error)) => {
                self.log(error.to_string());
                error.to_string()
            }
        };
        // The counts of a member that was silent are stale from the start.
        let is_stale =
            self.hub.host.now() >= self.synced_at + STALE_AFTER || !conditions::is_true(&self.status, "Ready");
        is_stale.then(|| work::with_condition(&self.status, "Ready", None, &format!("its reports are stale: {cause}")))
    }

    /// Carries out the Works that are due, and returns whether it got through them.
    fn sync_due(&mut self) -> Result<bool, Failed> {
        if !self.informer.refresh(&mut self.hub).map_err(Failed::Hub)? || self.failure.is_some() {
            return Ok(false);
        }

        self.schedules.retain(|name, _| self.informer.works.contains_key(name));
        let now = self.hub.host.now();
        for (name, work) in &self.informer.works {
            let version = version_of(work);
            if self.schedules.get(name).is_none_or(|last| last.version != version) {
                self.schedules.insert(
                    name.clone(),
                    Schedule {
                        version,
                        due: now,
                        delay: Duration::ZERO,
                    },
                );
            }
        }

        // The longest wait comes first, so a Work whose pass always fails holds up no other.
        let mut due: Vec<_> = self.schedules.iter_mut().filter(|(_, one)| one.due <= now).collect();
        due.sort_by_key(|(_, schedule)| schedule.due);
        for (name, schedule) in due {
            self.member.api.check_pause().map_err(Failed::Member)?;
            let all: Vec<&Value> = self.informer.works.values().collect();
            let synced = work::sync(&self.informer.works[name], &all, &mut self.hub, &mut self.member);
            let delay = if matches!(synced, Ok(Some(_))) {
                Duration::ZERO
            } else {
                schedule.delay * 2
            };
            schedule.delay = delay.max(MIN_DELAY).min(self.period);
            schedule.due = self.hub.host.now() + schedule.delay;
            match synced {
                // The written Work may have a newer spec than the others.
                Ok(Some(written)) if version_of(&written) == schedule.version => {
                    drop(self.informer.works.insert(name.clone(), written))
                }
                Ok(_) => {}
                Err(Failed::Member(error)) if !matches!(error, Error::Busy(..)) => {
                    self.failure = Some(error);
                    return Ok(false);
                }
                Err(failed) => return Err(failed),
            }
        }
        self.member.api.check_pause().map_err(Failed::Member)?;
        Ok(true)
    }

    /// Returns the reason and the message of the condition `Ready`.
    fn cause(&self, error: &Error) -> (&'static str, String) {
        let Error::Refused(401, _) = error else {
            return ("Unreachable", error.to_string());
        };
        let advice = "run `sampan federation join` for it again";
        match token::validity(&self.member.api.token()) {
            Some(token) if token.expires_at <= clock::now_seconds() => {
                let time = time::format(token.expires_at * 1000);
                (
                    "TokenExpired",
                    format!("the member's token expired at {time}: {advice}"),
                )
            }
            _ => ("Unauthorized", format!("the member refuses its token: {advice}")),
        }
    }

    fn renew_token(&mut self) -> Result<(), Error> {
        if token::validity(&self.member.api.token()).is_none_or(|token| clock::now_seconds() < token.renew_at) {
            return Ok(());
        }
        let spec = json!({"expirationSeconds": TOKEN_SECONDS});
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec});
        let issued = self.member.api.post(&token_path(&self.member.hub_id), &request)?;
        let status = TokenRequest::new(&issued).status();
        if !status.has(TokenRequestStatus::TOKEN) {
            return Err(Error::Unreachable("the response has no token".to_owned()));
        }
        let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/{}", worker_name(&self.name));
        let patch = json!({"data": {"token": BASE64_STANDARD.encode(status.token())}});
        self.hub.merge(&path, &patch).map(drop)
    }

    /// Logs a line, unless it was the last one.
    fn log(&mut self, line: String) {
        if line != self.last_logged {
            eprintln!("{line}");
            self.last_logged = line;
        }
    }
}
