//! The rules that need more than an object's own status: its warnings, other objects, and the time.
mod network;

use super::{
    ON_TRIAL, Problem, Severity, TERMINATING, UNAVAILABLE, budgets,
    facts::{Detail, Facts, Reference},
    index::Index,
    inventory::{CLASSES, CRON_JOBS, Inventory, SLICES},
    status::BLOCKED_BY_JOB,
    versions::OUTDATED,
    warnings::{EXPIRY, Warnings},
};
use sampan_printers::{Moment, age};
use std::collections::{BTreeSet, HashMap};

/// Seconds after which a start or a deletion counts as stuck.
const STUCK_AFTER: i64 = 120;

/// Seconds by which a warning may precede the state that it explains: a probe fails several times before a pod is unready.
const WARNING_LEAD: i64 = 60;

/// Seconds within which a failure that lasts is reported again.
const REPEATED_WITHIN: i64 = 120;

/// Warnings about failures that the status of their object does not show.
const WITHOUT_STATUS: [&str; 5] = [
    "PluginFailed",
    "HostPortConflict",
    "FailedDriverRegistration",
    "FailedExpand",
    "FileSystemResizeFailed",
];

/// The warning that a controller's write has failed, as when admission refuses it.
const RECONCILE_FAILED: &str = "ReconcileFailed";

pub struct Relations<'a> {
    inventory: &'a Inventory,
    /// The only namespace whose objects are known; empty stands for all.
    namespace: &'a str,
    now: Moment,
    warnings: Warnings<'a>,
    index: Index<'a>,
    /// By the UID of a budget.
    overlaps: HashMap<&'a str, Problem>,
    /// The name of a node without root, if there is one.
    rootless: Option<&'a str>,
    /// The ports that have a ready endpoint, by the namespace and name of their Service.
    served: HashMap<(&'a str, &'a str), Vec<&'a String>>,
    /// The controllers of pods that start, stop or are stuck.
    busy: BTreeSet<&'a Reference>,
    /// The names of the nodes, if they could be read.
    nodes: Option<BTreeSet<&'a String>>,
}

impl<'a> Relations<'a> {
    pub fn new(inventory: &'a Inventory, namespace: &'a str, now: Moment) -> Self {
        let mut served: HashMap<_, Vec<_>> = HashMap::new();
        for slice in inventory.all(SLICES) {
            if let Detail::Endpoints { service, ports } = &slice.detail {
                let key = (slice.object.namespace.as_str(), service.as_str());
                served.entry(key).or_default().extend(ports);
            }
        }

        let troubled_pods = inventory.all("pods").filter(|pod| is_troubled(pod));
        let is_rootless = |node: &&Facts| matches!(&node.detail, Detail::Node(own) if own.is_rootless);
        let rootless = inventory.all("nodes").find(is_rootless);
        let nodes = inventory.complete("nodes");
        let index = Index::new(inventory);

        Relations {
            inventory,
            namespace,
            now,
            warnings: Warnings::new(inventory),
            overlaps: budgets::overlaps(inventory, &index),
            index,
            rootless: rootless.map(|node| node.object.name.as_str()),
            served,
            busy: troubled_pods.filter_map(|pod| pod.owner.as_ref()).collect(),
            nodes: nodes.map(|all| all.within("").map(|node| &node.object.name).collect()),
        }
    }

    /// Returns an object's most important problem. Those of its certificates follow in the message.
    ///
    /// - Problem of the network: An Ingress or a Gateway gets no certificate by ACME for a host (`CertificateRefused`,
    ///   `CertificateFailed`), or keeps an old one (`CertificateRenewalFailed`).
    pub fn problem(&self, facts: &Facts) -> Option<Problem> {
        let found = self.own_problem(facts);
        // A Secret that is missing, or a certificate without the host, is only the effect.
        let is_explained = found.as_ref().is_none_or(|found| {
            let is_of_certificate = found.reason.starts_with("Certificate") && !found.reason.starts_with(EXPIRY);
            let is_missing = ["SecretMissing", "InvalidCertificateRef"].contains(&found.reason.as_str());
            is_of_certificate || is_missing || found.severity != Severity::Wrong
        });
        let cause = self.warnings.of_acme(&facts.uid);
        let mut problem = cause.filter(|_| is_explained).cloned().or(found)?;

        for other in cause.into_iter().chain(self.warnings.of_expiry(&facts.uid)) {
            if other.reason != problem.reason {
                problem.message += &format!("; {}: {}", other.reason, other.message);
            }
        }
        Some(problem)
    }

    fn own_problem(&self, facts: &Facts) -> Option<Problem> {
        if let Some(problem) = self.missing_node(facts) {
            return Some(problem);
        }

        // This program can tell which parts fit the servers only if it is of their build.
        let is_known = |own: &&Problem| own.reason != OUTDATED || !self.inventory.is_other_build;
        let warning = self.warnings.latest(&facts.uid);
        if let Some(own) = facts.problem.as_ref().filter(is_known) {
            if warning.is_none() && self.awaits_pod(facts, own) {
                let message = "the claim gets its volume once a pod uses it";
                let waiting = Problem::new(Severity::Waiting, "WaitForFirstConsumer", message, "");
                return self.inventory.awaited.contains(&facts.uid).then_some(waiting);
            }
            return (!self.is_superseded(facts, own))
                .then(|| self.with_cause(facts, self.explain(facts, own, warning)));
        }

        self.unenforced_policy(&facts.object)
            .or_else(|| self.beyond_status(facts, warning))
    }

    /// - Problem of pods: The node of the pod does not exist (`NodeMissing`).
    fn missing_node(&self, pod: &Facts) -> Option<Problem> {
        let Detail::Pod { node, .. } = &pod.detail else {
            return None;
        };
        let is_missing = is_troubled(pod) && !node.is_empty() && !self.nodes.as_ref()?.contains(node);
        is_missing.then(|| Problem::wrong("NodeMissing", &format!("its node \"{node}\" does not exist")))
    }

    /// - Problem of the network: A node without root does not run the pods that a NetworkPolicy restricts (`NotEnforced`).
    fn unenforced_policy(&self, object: &Reference) -> Option<Problem> {
        let is_policy = object.api_version == "networking.k8s.io/v1" && object.kind == "NetworkPolicy";
        let node = self.rootless.filter(|_| is_policy)?;
        let message = format!("the pods that it restricts do not run on the node {node}, which runs without root");
        Some(Problem::wrong("NotEnforced", &message))
    }

    /// Returns the problem of an object whose own status shows none.
    ///
    /// - Problem of the network: An Ingress has an unresolved warning. For example, its certificate does not name its host, or its
    ///   class belongs to another controller that has given it no address 25 s after its creation.
    /// - Problem of the network: The certificate of an Ingress or a Gateway has expired, or is within ten days of its end and in the
    ///   last fifth of its life.
    /// - Problem of the network: A port for Ingresses is taken on a node (`PortConflict`). The problem is shown until its event
    ///   expires.
    /// - Problem of nodes: The node has sent no heartbeat for 20 s, although it is still Ready (`NoHeartbeat`).
    /// - Problem of any object: In the last two minutes, an event has reported a host port that is taken (`HostPortConflict`), a
    ///   plugin that has failed on a node (`PluginFailed`), `FailedDriverRegistration`, `FailedExpand` or `FileSystemResizeFailed`.
    fn beyond_status(&self, facts: &Facts, warning: Option<&Problem>) -> Option<Problem> {
        match &facts.detail {
            Detail::Service { selector, ports } => {
                let own = self.service(&facts.object, selector, ports)?;
                let cause = warning.filter(|warning| warning.reason == RECONCILE_FAILED && self.is_recent(warning));
                Some(cause.cloned().unwrap_or(own))
            }
            Detail::Ingress { services, filter } => self
                .missing_service(&facts.object, services)
                .or_else(|| self.missing_filter(filter))
                .or(warning.cloned()),
            Detail::Node(_) if self.inventory.silent_nodes.contains(&facts.object.name) => Some(Problem::wrong(
                "NoHeartbeat",
                "it is still Ready, but has sent no heartbeat for 20 s: check the machine and its agent",
            )),
            Detail::Volume(volume) => volume.loss(
                self.nodes.as_ref().is_none_or(|all| all.contains(&volume.node)),
                self.namespace,
            ),
            Detail::Budget(_) => self.overlaps.get(facts.uid.as_str()).cloned(),
            Detail::Deadline(problem) => (self.age(problem) > Some(0)).then(|| problem.clone()),
            Detail::Webhooks { services } => services
                .iter()
                .find_map(|(namespace, name)| self.webhook(namespace, name)),
            Detail::CronJob {
                is_suspended,
                last_start,
                ..
            } => {
                // A Job that starts late has the time at which it was due, so only the repetition shows that a failure lasts.
                warning
                    .filter(|warning| !is_suspended && warning.since > *last_start && self.is_recent(warning))
                    .cloned()
            }
            _ => warning
                .filter(|warning| WITHOUT_STATUS.contains(&warning.reason.as_str()) && self.is_recent(warning))
                .cloned(),
        }
    }

    /// Names the cause that the status of an object hides.
    fn with_cause(&self, facts: &Facts, mut problem: Problem) -> Problem {
        match &facts.detail {
            Detail::Node(node) if !node.is_ready && self.now.seconds_since(&node.certificate_expiry) > Some(0) => {
                problem.message = format!(
                    "its certificate has expired at {}: run `sampan token create`, and `sampan join` with that token on the machine",
                    node.certificate_expiry
                );
            }
            Detail::Pod { last_start, .. } if problem.log.is_some() => {
                if let Some(probe) = self
                    .warnings
                    .fatal_probe(&facts.uid)
                    .filter(|probe| probe.since >= *last_start)
                {
                    problem.message = format!("{}, after: {}", problem.message, probe.message);
                    problem.log = None;
                }
            }
            Detail::CronJob { .. } if problem.reason == BLOCKED_BY_JOB => {
                let age = age::human(self.age(&problem).unwrap_or(0));
                problem.message = format!("a Job is still running after {age}, and {}", problem.message);
            }
            _ if facts.object.kind == "PersistentVolumeClaim" && problem.reason == TERMINATING => {
                let user = self.index.user_of(&facts.object.namespace, &facts.object.name);
                problem
                    .message
                    .extend(user.map(|pod| format!("; the pod {} uses it", pod.object.name)));
            }
            _ => {}
        }
        problem
    }

    fn age(&self, problem: &Problem) -> Option<i64> {
        self.now.seconds_since(&problem.since)
    }

    fn is_recent(&self, warning: &Problem) -> bool {
        self.age(warning).is_none_or(|age| age <= REPEATED_WITHIN)
    }

    /// Makes a wait wrong if a warning explains it, or if it lasts.
    fn explain(&self, facts: &Facts, own: &Problem, warning: Option<&Problem>) -> Problem {
        let waited = self.age(own);
        let explains = |warning: &&Problem| match own.reason.as_str() {
            // Probes fail while a pod stops.
            TERMINATING => warning.reason == RECONCILE_FAILED && self.is_recent(warning),
            UNAVAILABLE | ON_TRIAL => self.is_recent(warning) || !self.busy.contains(&facts.object),
            _ => waited.is_none_or(|waited| self.age(warning) <= Some(waited + WARNING_LEAD)),
        };
        match warning.filter(explains) {
            _ if own.severity != Severity::Waiting => own.clone(),
            Some(warning) => Problem {
                since: own.since.clone(),
                ..warning.clone()
            },
            None if waited > Some(STUCK_AFTER) => own.clone().at(Severity::Wrong),
            None => own.clone(),
        }
    }

    /// Returns whether a Job has failed before another one of its CronJob succeeded.
    fn is_superseded(&self, job: &Facts, own: &Problem) -> bool {
        let owner = job
            .owner
            .as_ref()
            .filter(|owner| owner.kind == "CronJob" && own.severity == Severity::Wrong);
        let owner = owner.filter(|_| self.inventory.complete(CRON_JOBS).is_some());
        owner.is_some_and(|owner| {
            let cron = self.index.named(CRON_JOBS, &owner.namespace, &owner.name);
            cron.filter(|cron| cron.object == *owner).is_some_and(
                |cron| matches!(&cron.detail, Detail::CronJob { last_success, .. } if *last_success > own.since),
            )
        })
    }

    /// Returns whether a claim waits for its first pod, which it may do for any time.
    fn awaits_pod(&self, claim: &Facts, own: &Problem) -> bool {
        let Detail::UnusedClaim { class } = &claim.detail else {
            return false;
        };
        let waits = |known: &Facts| known.object.name == *class && matches!(known.detail, Detail::WaitingClass);
        own.reason == "Pending"
            && self
                .inventory
                .complete(CLASSES)
                .is_none_or(|all| all.within("").any(waits))
    }
}

fn is_troubled(facts: &Facts) -> bool {
    facts
        .problem
        .as_ref()
        .is_some_and(|problem| problem.severity != Severity::Past)
}
