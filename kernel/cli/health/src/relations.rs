//! The rules that need more than an object's own status: its warnings, other objects, and the time.
use super::{
    Problem, Severity, TERMINATING, UNAVAILABLE,
    facts::{Detail, Facts, Labels, Reference},
    inventory::{CLASSES, CRON_JOBS, Inventory, SLICES},
    versions::OUTDATED,
    warnings::Warnings,
};
use sampan_api::plugin;
use sampan_printers::Moment;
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

        Relations {
            inventory,
            namespace,
            now,
            warnings: Warnings::new(inventory),
            rootless: rootless.map(|node| node.object.name.as_str()),
            served,
            busy: troubled_pods.filter_map(|pod| pod.owner.as_ref()).collect(),
            nodes: nodes.map(|all| all.within("").map(|node| &node.object.name).collect()),
        }
    }

    /// Returns an object's most important problem.
    pub fn problem(&self, facts: &Facts) -> Option<Problem> {
        if let Some(problem) = self.missing_node(facts) {
            return Some(problem);
        }

        // This program can tell which parts fit the servers only if it is of their build.
        let is_known = |own: &&Problem| own.reason != OUTDATED || !self.inventory.is_other_build;
        let warning = self.warnings.latest(&facts.uid);
        if let Some(own) = facts.problem.as_ref().filter(is_known) {
            let is_harmless = self.is_superseded(facts, own) || (warning.is_none() && self.awaits_pod(facts, own));
            return (!is_harmless).then(|| self.with_cause(facts, self.explain(facts, own, warning)));
        }

        self.unenforced_policy(&facts.object)
            .or_else(|| self.beyond_status(facts, warning))
    }

    fn missing_node(&self, pod: &Facts) -> Option<Problem> {
        let Detail::Pod { node, .. } = &pod.detail else {
            return None;
        };
        let is_missing = is_troubled(pod) && !node.is_empty() && !self.nodes.as_ref()?.contains(node);
        is_missing.then(|| Problem::wrong("NodeMissing", &format!("its node \"{node}\" does not exist")))
    }

    fn unenforced_policy(&self, object: &Reference) -> Option<Problem> {
        let is_policy = object.api_version == "networking.k8s.io/v1" && object.kind == "NetworkPolicy";
        let node = self.rootless.filter(|_| is_policy)?;
        let message = format!("the pods that it restricts do not run on the node {node}, which runs without root");
        Some(Problem::wrong("NotEnforced", &message))
    }

    /// Returns the problem of an object whose own status shows none.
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

    /// Names the cause that the status of a node or a pod hides.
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
            UNAVAILABLE => self.is_recent(warning) || !self.busy.contains(&facts.object),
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
        owner
            .zip(self.inventory.complete(CRON_JOBS))
            .is_some_and(|(owner, all)| {
                let cron = all.within(&owner.namespace).find(|cron| cron.object == *owner);
                cron.is_some_and(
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

    fn service(&self, service: &Reference, selector: &Labels, ports: &[String]) -> Option<Problem> {
        self.inventory.complete(SLICES)?;
        if let Some(served) = self.served.get(&(service.namespace.as_str(), service.name.as_str())) {
            let port = ports.iter().find(|port| !served.contains(port))?;
            let port = if port.is_empty() {
                "its port".to_owned()
            } else {
                format!("its port {port}")
            };
            return Some(Problem::wrong(
                "NoEndpoints",
                &format!("no endpoint has the target of {port}"),
            ));
        }

        if selector.is_empty() {
            return Some(Problem::wrong(
                "NoEndpoints",
                "it has no selector, and no EndpointSlice gives it a ready endpoint",
            ));
        }
        self.without_pods(service, selector)
    }

    /// Returns why the selector of a Service finds no ready pod, unless its workloads want none.
    fn without_pods(&self, service: &Reference, selector: &Labels) -> Option<Problem> {
        let mut is_idle = false;
        let mut is_wanted = false;
        for facts in self
            .inventory
            .lists
            .values()
            .flat_map(|list| list.within(&service.namespace))
        {
            let (labels, wants_pods) = match &facts.detail {
                Detail::Pod { labels, .. } if is_troubled(facts) => (labels, true),
                Detail::Workload { labels, wants_pods } => (labels, *wants_pods),
                Detail::CronJob { labels, .. } => (labels, false),
                _ => continue,
            };
            if !selector.iter().all(|(key, value)| labels.get(key) == Some(value)) {
                continue;
            }

            // The pod or its workload is listed with the cause.
            if wants_pods && is_troubled(facts) {
                return Some(Problem::new(
                    Severity::Waiting,
                    "NoEndpoints",
                    "none of its pods is ready",
                    "",
                ));
            }
            is_idle |= !wants_pods;
            is_wanted |= wants_pods;
        }

        let labels = Vec::from_iter(selector.iter().map(|(key, value)| format!("{key}={value}"))).join(",");
        let message = format!("no ready pod has the labels {labels} and the target port");
        (is_wanted || !is_idle).then(|| Problem::wrong("NoEndpoints", &message))
    }

    /// Returns why the servers cannot call a webhook's Service. Unlike other Services, it needs pods at all times.
    fn webhook(&self, namespace: &str, name: &str) -> Option<Problem> {
        self.inventory.complete(SLICES)?;
        if !["", namespace].contains(&self.namespace) || self.served.contains_key(&(namespace, name)) {
            return None;
        }
        let mut all = self.inventory.complete("services")?.within(namespace);
        let Some(service) = all.find(|known| known.object.name == name) else {
            let message = format!("its webhook's Service {namespace}/{name} does not exist");
            return Some(Problem::wrong("ServiceMissing", &message));
        };
        // An external name has no endpoints.
        let Detail::Service { selector, ports } = &service.detail else {
            return None;
        };
        let severity = self
            .service(&service.object, selector, ports)
            .map_or(Severity::Wrong, |problem| problem.severity);
        let message = format!("its webhook's Service {namespace}/{name} has no ready endpoint");
        Some(Problem::new(severity, "NoEndpoints", &message, ""))
    }

    fn missing_service(&self, ingress: &Reference, services: &[String]) -> Option<Problem> {
        let all = self.inventory.complete("services")?;
        let name = services
            .iter()
            .find(|name| all.within(&ingress.namespace).all(|known| known.object.name != **name))?;
        Some(Problem::wrong(
            "ServiceMissing",
            &format!("Service \"{name}\" not found"),
        ))
    }

    fn missing_filter(&self, filter: &str) -> Option<Problem> {
        let fills = |known: &Facts| matches!(&known.detail, Detail::ActivePlugin { slot } if slot == filter);
        let is_missing = !filter.is_empty() && !self.inventory.complete(plugin::RESOURCE)?.within("").any(fills);
        is_missing.then(|| {
            Problem::wrong(
                "FilterMissing",
                &format!("no filter is active in the slot \"{filter}\""),
            )
        })
    }
}

fn is_troubled(facts: &Facts) -> bool {
    facts
        .problem
        .as_ref()
        .is_some_and(|problem| problem.severity != Severity::Past)
}
