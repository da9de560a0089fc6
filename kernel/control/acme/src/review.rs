//! Compares the demands with the records: finds the phase of each certificate, its warnings, and the task that is due for it.
use crate::{
    demand::{Demand, Demands},
    limits::Request,
    progress::{self, Order},
    record::{Content, Failures, History, Hosts, Issued, Phase, Record, full_name},
    settings::Settings,
    step,
    stored::{self, Stored},
    unproven::Unproven,
    warnings::Warning,
};
use jiff::Timestamp;
use sampan_api::{ApiError, Key, Write, acme};
use sampan_state::Snapshot;
use sampan_tls::Certificate;
use std::{collections::BTreeSet, time::Duration};

/// The time after which Let's Encrypt forgets an order.
const ORDER_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// The most hosts whose causes a record repeats. The events have all.
const MAX_CAUSES: usize = 5;

pub enum Task {
    /// Places an order, or resumes the stored one.
    Order(Job),
    /// Repeats the self-check of hosts that are left out.
    Check { hosts: Hosts, gateways: BTreeSet<String> },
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
    /// The Secret does not exist.
    pub is_missing: bool,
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
    /// Each is a plan of its own.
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
            let is_open = order.url.is_some() && !order.is_overtaken(at.state);
            is_open && is_current && demands.allows(&order.secret(), &order.request.hosts)
        };
        review.abandoned = Order::all(at.state);
        review
            .abandoned
            .retain(|order| !at.busy.contains(&order.secret()) && !is_needed(order));

        let records = Record::all(at.state);
        for (secret, demand) in &demands.wanted {
            let order = Order::of(secret, at.state).filter(is_needed);
            if order.is_none() && !at.busy.contains(secret) && at.state.get(secret).is_none() {
                let copy = progress::copy(secret, &demand.hosts, &records, at.settings, at.state, at.now)?;
                if !copy.is_empty() {
                    review.writes.extend(copy);
                    review.wake(at.now);
                    continue;
                }
            }
            review.add_wanted(Record::of(secret, at.state), demand, order, at)?;
        }
        for record in records {
            if !demands.wanted.contains_key(&record.secret()) {
                review.add_unused(record, &demands, at)?;
            }
        }
        Ok(Review { demands, ..review })
    }

    fn add_wanted(
        &mut self,
        known: Record,
        demand: &Demand,
        order: Option<Order>,
        at: &Circumstances<'_>,
    ) -> Result<(), ApiError> {
        let secret = known.secret();
        let content = known.content(at.state);
        let own = match content {
            Content::Own(issued) => Some(issued),
            _ => None,
        };
        let mut unproven = Unproven::of(&secret, at.settings, at.state);
        self.writes
            .extend(unproven.retain(&secret, at.state, |host| demand.hosts.contains(host))?);

        // A check would replace the challenges of an order.
        let check = unproven.next_check().filter(|_| order.is_none());
        let due = step::due_order(
            &secret.namespace,
            &demand.hosts,
            &unproven,
            content,
            at.settings,
            at.now,
        );
        let request = order.map(|order| order.request).or(due);

        let subject = progress::subject_of(&demand.hosts, at.settings);
        let failure = known.failure.clone();
        let failure = failure.filter(|failure| request.is_some() && failure.subject == subject);
        let cause = failure.as_ref().map(|failure| failure.message.as_str());
        let cause = at.account_problem.filter(|_| request.is_some()).or(cause);
        self.warn(&secret, demand, own, cause, &unproven);

        let is_ailing = own.is_some_and(|issued| unproven.hosts.keys().any(|host| issued.hosts.contains(host)));
        let has_failed = cause.is_some() || is_ailing || unproven.hosts.len() == demand.hosts.len();
        let phase = match (own, has_failed) {
            _ if demand.hosts.is_empty() => Phase::Refused,
            (None, false) => Phase::Issuing,
            (None, true) => Phase::Failed,
            (Some(_), false) if request.is_none() => Phase::Ready,
            (Some(_), false) => Phase::Renewing,
            (Some(_), true) => Phase::RenewalFailed,
        };

        let of_hosts = unproven.hosts.values().map(|one| one.message.as_str()).take(MAX_CAUSES);
        let refusal = demand.refusals.values().map(String::as_str).take(1);
        let record = Record {
            hosts: demand.hosts.clone(),
            phase,
            message: Vec::from_iter(cause.into_iter().chain(of_hosts).chain(refusal)).join(". "),
            failure: failure.clone().or_else(|| next_retry(&unproven)),
            ..known.clone()
        };
        self.store(&record, at)?;

        for setback in unproven.hosts.values().filter(|one| one.retry_at > at.now) {
            self.wake(setback.retry_at);
        }
        let retry_at = failure.map_or(Timestamp::MIN, |failure| failure.retry_at);
        let of_authority = own.filter(|issued| issued.directory == at.settings.directory && !issued.id.is_empty());
        let gateways = demand.gateways.clone();
        if let Some((since, hosts)) = check.filter(|(since, _)| *since <= at.now) {
            self.schedule(secret, since, Task::Check { hosts, gateways }, at);
        } else if let Some(request) = request {
            let replaced = of_authority.filter(|issued| !issued.hosts.is_disjoint(&request.hosts));
            let job = Job {
                request,
                gateways,
                is_missing: own.is_none(),
                replaces: replaced.map(|issued| issued.id.clone()),
            };
            self.schedule(secret, retry_at, Task::Order(job), at);
        } else if let Some(issued) = own.filter(|issued| phase != Phase::Refused && at.now < issued.renew_at) {
            self.wake(issued.renew_at);
            if of_authority.is_some() {
                self.schedule(secret, issued.ask_at, Task::Ask(issued.clone()), at);
            }
        }
        Ok(())
    }

    fn warn(&mut self, secret: &Key, demand: &Demand, own: Option<&Issued>, cause: Option<&str>, unproven: &Unproven) {
        for (about, refusal) in &demand.refusals {
            self.warnings.insert((about.clone(), acme::REFUSED, refusal.clone()));
        }

        let name = &secret.name;
        let of_all = |cause: &str| match own {
            None => (
                acme::FAILED,
                format!("Secret \"{name}\" has no certificate yet: {cause}"),
            ),
            Some(Issued { not_after, .. }) => (
                acme::RENEWAL_FAILED,
                format!("Secret \"{name}\" keeps its old certificate, which expires at {not_after}: {cause}"),
            ),
        };
        let mut add = |referrers: &BTreeSet<Key>, (reason, message): (&'static str, String)| {
            self.warnings
                .extend(referrers.iter().map(|about| (about.clone(), reason, message.clone())));
        };

        for (host, setback) in &unproven.hosts {
            if own.is_some_and(|issued| issued.hosts.contains(host)) {
                add(&demand.referrers, of_all(&setback.message));
            } else if let Some(referrers) = demand.referrers_of.get(host) {
                let message = format!(
                    "Secret \"{name}\" has no certificate for {host} yet: {}",
                    setback.message
                );
                add(referrers, (acme::FAILED, message));
            }
        }
        if let Some(cause) = cause {
            add(&demand.referrers, of_all(cause));
        }
    }

    /// The record stays for as long as one of its certificates is valid or in its Secret, since an Ingress may come back.
    fn add_unused(&mut self, known: Record, demands: &Demands, at: &Circumstances<'_>) -> Result<(), ApiError> {
        let secret = known.secret();
        let name = full_name(&secret);
        self.writes
            .extend(stored::deletion_if_present(Unproven::key(&name), at.state));

        let is_valid = |issued: &Issued| at.now < issued.not_after;
        if known.issued.is_none() && !History::of(&secret, at.state).0.iter().any(is_valid) {
            self.writes
                .extend(stored::deletion_if_present(History::key(&name), at.state));
            self.writes.push(stored::deletion(Record::key(&secret)));
            return Ok(());
        }

        let message = if demands.left.contains(&secret) {
            "an annotation or a Certificate leaves the Secret to another issuer, such as cert-manager"
        } else if demands.named.contains(&secret) {
            "the Secret is somebody else's now: delete it to get a certificate by ACME again"
        } else {
            "no Ingress or Gateway names the Secret, so it is not renewed"
        };
        let record = Record {
            phase: Phase::Unused,
            message: message.to_owned(),
            failure: None,
            issued: known.issued.or_else(|| foreign_certificate(&secret, at.state)),
            ..known
        };
        self.store(&record, at)
    }

    fn store(&mut self, record: &Record, at: &Circumstances<'_>) -> Result<(), ApiError> {
        if *record != Record::stored(&record.secret(), at.state) {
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

/// Shows users when a host is tried again. Without a subject, it holds up no order.
fn next_retry(unproven: &Unproven) -> Option<Failures> {
    let next = unproven.hosts.values().min_by_key(|one| one.retry_at)?;
    Some(Failures {
        attempts: next.attempts,
        message: next.message.clone(),
        retry_at: next.retry_at,
        subject: String::new(),
    })
}

/// Without a digest, it never counts as the cluster's own.
fn foreign_certificate(secret: &Key, state: &Snapshot) -> Option<Issued> {
    let pem = stored::data_of(&*state.get(secret)?, "tls.crt")?;
    let not_after = Certificate::of_pem(&pem).ok()?.not_after;
    Some(Issued {
        not_after,
        renew_at: not_after,
        ask_at: not_after,
        ..Issued::default()
    })
}
