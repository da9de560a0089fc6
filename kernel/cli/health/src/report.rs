//! Groups problems into findings, each workload with the causes that its pods show, and gives the verdict.
use super::{
    Problem, Severity, capacity,
    facts::{Facts, Reference},
    failures,
    inventory::{CUSTOM, Inventory, List, RESOLUTIONS, Scope, State, WARNINGS},
    relations::Relations,
    slots,
};
use sampan_api::{kinds, time::Timestamp};
use sampan_printers::Moment;
use serde::Serialize;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The state of a cluster in a word. The first that applies counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Verdict {
    Unreadable,
    #[default]
    Loading,
    Problems,
    InProgress,
    /// Some lists could not be read.
    Incomplete,
    Healthy,
}

/// The result of a check.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub(super) verdict: Verdict,
    /// Findings for which somebody has to act.
    pub problems: Vec<Finding>,
    pub in_progress: Vec<Finding>,
    /// The errors of reads.
    pub not_checked: BTreeSet<String>,
    /// The lists that the user may not read.
    #[serde(skip)]
    pub forbidden: BTreeSet<&'static str>,
    /// By resource, for complete lists.
    #[serde(skip)]
    pub counts: BTreeMap<&'static str, Count>,
    /// A line for each server that takes snapshots.
    #[serde(skip)]
    pub backups: Vec<String>,
}

/// The objects of one resource.
#[derive(Debug, Serialize)]
pub struct Count {
    all: usize,
    troubled: usize,
    /// The sum for nodes or pods.
    resources: Value,
}

/// An object or a server with its own problem, and those of its pods.
#[derive(Debug, Default, Serialize)]
pub struct Finding {
    #[serde(flatten)]
    object: Reference,
    own: Option<Problem>,
    causes: Vec<Cause>,
}

/// The problem of one of the pods that have its reason.
#[derive(Debug, Serialize)]
struct Cause {
    problem: Problem,
    pod: String,
    pods: usize,
}

impl Finding {
    /// Returns false for a server.
    pub fn is_object(&self) -> bool {
        !self.object.api_version.is_empty()
    }

    pub(super) fn problems_mut(&mut self) -> impl Iterator<Item = &mut Problem> {
        self.causes
            .iter_mut()
            .map(|cause| &mut cause.problem)
            .chain(&mut self.own)
    }

    /// Adds what clients get. It replaces a mere wait, and explains the problem of a node. Other objects know their cause better.
    fn add_failure(&mut self, failure: Problem) {
        match self.own.as_mut().filter(|own| own.severity == Severity::Wrong) {
            Some(own) if self.object.kind == "Node" => own.message = format!("{}; {}", own.message, failure.message),
            Some(_) => {}
            None => self.own = Some(failure),
        }
    }

    fn has(&self, severity: Severity) -> bool {
        let causes = self.causes.iter().map(|cause| &cause.problem);
        causes.chain(&self.own).any(|problem| problem.severity == severity)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Reference {
            namespace, kind, name, ..
        } = &self.object;
        let sentence = |problem: &Problem| {
            format!("{}: {}", problem.reason, problem.message)
                .trim_end_matches([':', ' '])
                .to_owned()
        };
        let causes = self.causes.iter().map(|Cause { problem, pod, pods }| match pods {
            1 => format!("{} (pod {pod})", sentence(problem)),
            _ => format!("{} (pod {pod} and {} more)", sentence(problem), pods - 1),
        });
        let sentences = Vec::from_iter(self.own.iter().map(sentence).chain(causes)).join("; ");
        let slash = if namespace.is_empty() { "" } else { "/" };
        write!(f, "{kind} {namespace}{slash}{name}: {sentences}")
    }
}

#[derive(Default)]
struct Findings(BTreeMap<Reference, Finding>);

impl Findings {
    fn about(&mut self, object: &Reference) -> &mut Finding {
        self.0.entry(object.clone()).or_insert_with(|| Finding {
            object: object.clone(),
            ..Finding::default()
        })
    }

    /// Adds the problems of a list's objects, and counts them.
    fn add_list(&mut self, list: &List, relations: &Relations<'_>) -> Count {
        let mut troubled = 0;
        for facts in list.objects.values() {
            if let Some(problem) = relations.problem(facts) {
                troubled += 1;
                self.add(facts, problem);
            }
        }

        Count {
            all: list.objects.len(),
            troubled,
            resources: capacity::sum(list.objects.values().map(|facts| facts.resources)),
        }
    }

    fn add(&mut self, facts: &Facts, problem: Problem) {
        let Some(owner) = facts.owner.as_ref().filter(|_| facts.object.kind == "Pod") else {
            // Nothing replaces a failed pod without a controller.
            let severity = if problem.severity == Severity::Past {
                Severity::Wrong
            } else {
                problem.severity
            };
            self.about(&facts.object).own = Some(problem.at(severity));
            return;
        };

        let causes = &mut self.about(owner).causes;
        match causes
            .iter_mut()
            .find(|cause| cause.problem.severity == problem.severity && cause.problem.reason == problem.reason)
        {
            Some(cause) => cause.pods += 1,
            None => causes.push(Cause {
                problem,
                pod: facts.object.name.clone(),
                pods: 1,
            }),
        }
    }
}

impl Report {
    pub(super) fn of(inventory: &Inventory, scope: &Scope) -> Self {
        let mut report = Report::default();
        if let Some(outage) = &inventory.outage {
            report.verdict = Verdict::Unreadable;
            report.not_checked.insert(outage.clone());
        } else if inventory.lists.values().all(|list| list.state != State::Loading) {
            report.find(inventory, scope);
            report.note_forbidden(inventory, scope);
            report.backups.clone_from(&inventory.backups);
            report.verdict = if report.counts.is_empty() {
                Verdict::Unreadable
            } else if !report.problems.is_empty() {
                Verdict::Problems
            } else if !report.in_progress.is_empty() {
                Verdict::InProgress
            } else if !report.not_checked.is_empty() {
                Verdict::Incomplete
            } else {
                Verdict::Healthy
            };
        }
        report
    }

    /// Returns whether all that is wanted runs, and all of it could be read.
    pub fn is_healthy(&self) -> bool {
        self.verdict == Verdict::Healthy
    }

    /// Names the missing rights in one line.
    fn note_forbidden(&mut self, inventory: &Inventory, scope: &Scope) {
        let lists = inventory
            .lists
            .iter()
            .filter(|(_, list)| list.state == State::Forbidden);
        let resource = |name: &'static str| match name {
            WARNINGS | RESOLUTIONS => "events",
            _ => name,
        };
        self.forbidden = lists.map(|(name, _)| resource(name)).collect();

        let is_namespaced = |name: &str| name == CUSTOM || kinds::of_resource(name).is_some_and(|kind| kind.namespaced);
        let needed = self.forbidden.iter().filter(|name| scope.needs(is_namespaced(name)));
        let names: Vec<&str> = needed.filter_map(|name| name.split('.').next()).collect();
        if !names.is_empty() {
            self.not_checked
                .insert(format!("You may not list {}.", names.join(", ")));
        }
    }

    fn find(&mut self, inventory: &Inventory, scope: &Scope) {
        let relations = Relations::new(inventory, &scope.namespace, cluster_time(inventory));
        let mut findings = Findings::default();
        for (name, list) in &inventory.lists {
            if let State::Failed(error) = &list.state {
                self.not_checked.insert(error.clone());
            }
            if !scope.shows_list(name) {
                continue;
            }

            let count = findings.add_list(list, &relations);
            if list.state == State::Read {
                self.counts.insert(name, count);
            }
        }

        for (plugin, problem) in slots::empty(inventory).into_iter().filter(|_| scope.only.is_none()) {
            findings.about(&plugin).own.get_or_insert(problem);
        }

        for (object, failure) in failures::of_nodes(inventory) {
            if scope.shows(object) {
                findings.about(object).add_failure(failure);
            }
        }

        if let Some(namespace) = missing_namespace(inventory, scope) {
            findings.about(&namespace).own = Some(Problem::wrong("NotFound", "the namespace does not exist"));
        }

        (self.problems, self.in_progress) = findings
            .0
            .into_values()
            .partition(|finding| finding.has(Severity::Wrong));
        self.in_progress.retain(|finding| finding.has(Severity::Waiting));
    }
}

/// Returns the time that the servers have reported, or else that of this machine.
fn cluster_time(inventory: &Inventory) -> Moment {
    let moment = |millis| Moment::parse(&Timestamp::from_millis(millis).to_string()).ok();
    inventory.time_ms.and_then(moment).unwrap_or_else(Moment::now)
}

/// Returns the namespace that is checked, if it is known not to exist.
///
/// - Problem of any object: The namespace that you chose does not exist (`NotFound`).
fn missing_namespace(inventory: &Inventory, scope: &Scope) -> Option<Reference> {
    let is_missing = !scope.namespace.is_empty() && inventory.complete("namespaces")?.objects.is_empty();
    is_missing.then(|| Reference {
        kind: "Namespace".to_owned(),
        name: scope.namespace.clone(),
        api_version: "v1".to_owned(),
        ..Reference::default()
    })
}
