//! Compares the demands with the records: finds the phase of each certificate, its warnings, and the task that is due for it.
use crate::{
    demand::{Demand, Demands},
    limits::Request,
    progress::{self, Order},
    record::{Content, Issued, Phase, Record},
    settings::Settings,
    step,
    stored::{self, Stored},
    warnings::Warning,
};
use jiff::Timestamp;
use sampan_api::{ApiError, Key, Write, acme};
use sampan_state::Snapshot;
use std::{collections::BTreeSet, time::Duration};

/// The time after which Let's Encrypt forgets an order.
const ORDER_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

pub enum Task {
    /// Places an order, or resumes the stored one.
    Order(Job),
    /// Asks for renewal information.
    Ask(Issued),
}

pub struct Due {
    pub secret: Key,
    pub since: Timestamp,
    pub task: Task,
}

pub struct Job {
    pub request: Request,
    pub gateways: BTreeSet<String>,
    /// The identifier of the certificate that it replaces (RFC 9773, 5).
    pub replaces: Option<String>,
}

pub struct Circumstances<'a> {
    pub settings: &'a Settings,
    pub state: &'a Snapshot,
    pub now: Timestamp,
    /// The Secrets that have a task.
    pub busy: &'a BTreeSet<Key>,
    /// Why the cluster has no account, if a registration has failed.
    pub account_problem: Option<&'a str>,
}

#[derive(Default)]
pub struct Review {
    pub demands: Demands,
    /// Each is independent of the others.
    pub writes: Vec<Write>,
    /// The orders that nothing needs any more.
    pub abandoned: Vec<Order>,
    pub due: Vec<Due>,
    pub warnings: BTreeSet<Warning>,
    /// The next time at which a task becomes due.
    pub wake_at: Option<Timestamp>,
}

impl Review {
    pub fn of(at: &Circumstances<'_>) -> Result<Self, ApiError> {
        let demands = Demands::of(at.state);
        let mut review = Review::default();

        let is_needed = |order: &Order| {
            let is_current = order.request.directory == at.settings.directory && at.now < order.begun + ORDER_LIFETIME;
            order.url.is_some() && is_current && demands.allows(&order.secret(), &order.request.hosts)
        };
        review.abandoned = Order::all(at.state);
        review
            .abandoned
            .retain(|order| !at.busy.contains(&order.secret()) && !is_needed(order));

        for (secret, demand) in &demands.wanted {
            let order = Order::of(secret, at.state).filter(is_needed);
            review.add_wanted(Record::of(secret, at.state), demand, order, at)?;
        }
        for record in Record::all(at.state) {
            if !demands.wanted.contains_key(&record.secret()) {
                review.add_unused(&record, &demands, at)?;
            }
        }
        Ok(Review { demands, ..review })
    }

    fn add_wanted(
        &mut self,
        stored: Record,
        demand: &Demand,
        order: Option<Order>,
        at: &Circumstances<'_>,
    ) -> Result<(), ApiError> {
        let secret = stored.secret();
        let content = stored.content(at.state);
        let own = match content {
            Content::Own(issued) => Some(issued),
            _ => None,
        };
        let due = step::due_order(&secret.namespace, &demand.hosts, content, at.settings, at.now);
        let request = order.map(|order| order.request).or(due);

        let subject = progress::subject_of(&demand.hosts, at.settings);
        let failure = stored.failure.clone();
        let failure = failure.filter(|failure| request.is_some() && failure.subject == subject);
        let cause = failure.as_ref().map(|failure| failure.message.as_str());
        let cause = at.account_problem.filter(|_| request.is_some()).or(cause);

        let phase = match (&request, own, cause) {
            _ if demand.hosts.is_empty() => Phase::Refused,
            (None, ..) => Phase::Ready,
            (_, None, None) => Phase::Issuing,
            (_, None, Some(_)) => Phase::Failed,
            (_, Some(_), None) => Phase::Renewing,
            (_, Some(_), Some(_)) => Phase::RenewalFailed,
        };
        self.warn(&secret, demand, own, cause);

        let causes = cause
            .into_iter()
            .chain(demand.refusals.values().map(String::as_str).take(1));
        let record = Record {
            hosts: demand.hosts.clone(),
            phase,
            message: Vec::from_iter(causes).join(". "),
            failure: failure.clone(),
            ..stored.clone()
        };
        if record != stored {
            self.writes.push(record.write(at.state)?);
        }

        let retry_at = failure.map_or(Timestamp::MIN, |failure| failure.retry_at);
        let of_authority = own.filter(|issued| issued.directory == at.settings.directory && !issued.id.is_empty());
        if let Some(request) = request {
            let replaced = of_authority.filter(|issued| !issued.hosts.is_disjoint(&request.hosts));
            let job = Job {
                request,
                gateways: demand.gateways.clone(),
                replaces: replaced.map(|issued| issued.id.clone()),
            };
            self.schedule(secret, retry_at, Task::Order(job), at);
        } else if let Some(issued) = own.filter(|_| phase == Phase::Ready) {
            self.wake(issued.renew_at);
            if of_authority.is_some() {
                self.schedule(secret, issued.ask_at, Task::Ask(issued.clone()), at);
            }
        }
        Ok(())
    }

    fn warn(&mut self, secret: &Key, demand: &Demand, own: Option<&Issued>, cause: Option<&str>) {
        for (about, refusal) in &demand.refusals {
            self.warnings.insert((about.clone(), acme::REFUSED, refusal.clone()));
        }

        let Some(cause) = cause else { return };
        let name = &secret.name;
        let (reason, message) = match own {
            None => (
                acme::FAILED,
                format!("Secret \"{name}\" has no certificate yet: {cause}"),
            ),
            Some(Issued { not_after, .. }) => (
                acme::RENEWAL_FAILED,
                format!("Secret \"{name}\" keeps its old certificate, which expires at {not_after}: {cause}"),
            ),
        };
        let referrers = demand.referrers.iter().cloned();
        self.warnings
            .extend(referrers.map(|about| (about, reason, message.clone())));
    }

    /// The record stays for as long as its certificate is valid or in its Secret, since an Ingress may come back.
    fn add_unused(&mut self, stored: &Record, demands: &Demands, at: &Circumstances<'_>) -> Result<(), ApiError> {
        let is_own = matches!(stored.content(at.state), Content::Own(_));
        let is_valid = stored.issued.as_ref().is_some_and(|issued| at.now < issued.not_after);
        if !is_own && !is_valid {
            self.writes.push(stored::deletion(Record::key(&stored.secret())));
            return Ok(());
        }

        let message = if demands.left.contains(&stored.secret()) {
            "an annotation or a Certificate leaves the Secret to another issuer, such as cert-manager"
        } else if demands.named.contains(&stored.secret()) {
            "the Secret is somebody else's now: delete it to get a certificate by ACME again"
        } else {
            "no Ingress or Gateway names the Secret, so it is not renewed"
        };
        let record = Record {
            phase: Phase::Unused,
            message: message.to_owned(),
            failure: None,
            ..stored.clone()
        };
        if record != *stored {
            self.writes.push(record.write(at.state)?);
        }
        Ok(())
    }

    fn schedule(&mut self, secret: Key, since: Timestamp, task: Task, at: &Circumstances<'_>) {
        if since > at.now {
            self.wake(since);
        } else if !at.busy.contains(&secret) {
            self.due.push(Due { secret, since, task });
        }
    }

    fn wake(&mut self, time: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(time, |known| known.min(time)));
    }
}
