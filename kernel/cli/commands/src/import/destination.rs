//! Copies the objects of a plan into a Sampan cluster.
//!
//! It keeps no record: each run compares with what the cluster has, so an interrupted one is simply repeated. An object is held
//! back by not being created.
mod addresses;
mod guards;
mod stages;
mod write;

use super::{
    item::{Fate, Item, Mode, Outcome},
    plan::{ImportPlan, Options, Section},
    rules::{self, ClaimUsers},
};
use anyhow::{Result, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use ipnet::IpNet;
use network_annotations::backends::SHARE_SERVICE;
use sampan_api::{
    Key,
    dual_stack::ClusterRanges,
    rpc::Selection,
    views::{Cluster, DeploymentSpec, EndpointSlice, OwnerReference, ReplicaSet},
};
use sampan_manifests::{custom_kinds, doc::Doc};
use sampan_output::{progress, terminal};
use sampan_session::{Session, failure};
use serde_json::Value;
use stages::Stage;
use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

/// The objects that are written at a time.
const CONCURRENT_WRITES: usize = 16;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The Sampan cluster.
pub struct Destination {
    session: Session,
    nodes: Vec<Doc>,
    consenting: Vec<Item>,
    pod_ranges: Vec<IpNet>,
    /// The causes of its guards.
    guarded: BTreeSet<String>,
    /// The uid of the namespace `kube-system`, which tells clusters apart.
    id: String,
}

/// One run of [`Destination::copy`].
struct Run<'a> {
    session: &'a Session,
    plan: &'a mut ImportPlan,
    claim_users: ClaimUsers,
    overwrites: bool,
    /// The uids in the new cluster, by the positions of the items.
    uids: HashMap<usize, String>,
    /// The items whose owners did not all exist when they were written.
    orphans: Vec<usize>,
    bar: ProgressBar,
}

impl Destination {
    /// # Errors
    /// If the cluster does not answer.
    pub async fn open(session: Session) -> Result<Self> {
        let system = session.get(&Key::new("namespaces", "", "kube-system")).await?;
        let nodes = session.list(&Selection::of("nodes")).await?.objects;

        let services = session.list(&Selection::of("services")).await?.objects;
        let services = services.into_iter().map(|service| Item::new(service.value));
        let consenting = services.filter(|service| !service.annotation(SHARE_SERVICE).is_empty());

        let guards = guards::stored(&session).await?;

        let cluster = session.get(&Key::new("clusters.sampan.dev", "", "cluster")).await?;
        let ranges = Cluster::new(&cluster.value).status().ranges();
        let ranges = ClusterRanges::read(ranges.pods(), ranges.services())?;

        Ok(Destination {
            session,
            nodes,
            consenting: consenting.collect(),
            pod_ranges: ranges.pods.iter().collect(),
            guarded: guards.iter().map(|guard| guards::cause(guard).to_owned()).collect(),
            id: system.uid().to_owned(),
        })
    }

    /// Returns what the rules must know of the cluster.
    pub fn options(&self) -> Options {
        Options {
            new_nodes: self.nodes.iter().map(|node| node.value.clone()).collect(),
            consenting: self.consenting.clone(),
            new_pod_ranges: self.pod_ranges.clone(),
            guarded: self.guarded.clone(),
            ..Options::default()
        }
    }

    /// Copies all objects that move and are not held back, and notes the outcomes in the plan.
    ///
    /// # Errors
    /// If the source is this cluster, the cluster stops answering, or it has refused objects.
    pub async fn copy(&self, plan: &mut ImportPlan, holds: bool, overwrites: bool, timeout: Duration) -> Result<()> {
        let is_source = plan
            .find("namespace/kube-system")
            .is_some_and(|own| own.metadata().uid() == self.id);
        ensure!(
            !is_source,
            "the current context is the source itself: select the new cluster with --context"
        );

        addresses::keep(plan, &self.session).await?;
        rules::check_nodes(plan);
        for item in plan.items.iter().filter(|item| item.moves()) {
            custom_kinds::register_definition(&item.object);
        }
        plan.is_applied = true;

        let stages = stages::of(plan);
        let total = stages.values().map(Vec::len).sum::<usize>();
        let mut run = Run {
            session: &self.session,
            claim_users: ClaimUsers::new(plan),
            plan,
            overwrites,
            uids: HashMap::new(),
            orphans: Vec::new(),
            bar: progress::items("copying", total as u64),
        };

        let mut copied = Ok(());
        for (stage, items) in &stages {
            copied = run.stage(*stage, items, holds, timeout).await;
            if copied.is_err() {
                break;
            }
        }
        if copied.is_ok() {
            copied = run.finish(stages.get(&Stage::Custom).filter(|_| !holds)).await;
        }
        run.bar.finish_and_clear();
        if let Err(error) = copied {
            plan.tell(
                Section::Failed,
                "",
                "The import has stopped before its end.",
                "Repeat the command.",
            );
            return Err(error);
        }

        let is_refused = |item: &Item| item.outcome == Some(Outcome::Failed) || item.fate == Fate::Refused;
        match plan
            .select(|item| is_refused(item) && !plan.is_accepted(&item.id))
            .len()
        {
            0 => Ok(()),
            count => bail!("Sampan has refused {count} of the objects: correct or accept them, and repeat the command"),
        }
    }
}

impl Run<'_> {
    async fn stage(&mut self, stage: Stage, all: &[usize], holds: bool, timeout: Duration) -> Result<()> {
        if stage == Stage::Guards {
            return guards::update(self.plan, self.session).await;
        }

        let mut items = Vec::new();
        for at in all {
            items.extend(self.is_due(*at).await?.then_some(*at));
        }

        let runs_pods = stage >= Stage::WebhookReplicaSets;
        if runs_pods && !holds {
            // An operator must find its objects with their owners.
            self.adopt().await?;
        }
        if stage == Stage::Webhooks && !holds {
            let named = items.iter().flat_map(|at| stages::services_of(&self.plan.items[*at]));
            let services = Vec::from_iter(named.map(|(namespace, name)| Key::new("services", &namespace, &name)));
            sampan_health::explain(&services, self.session, self.await_webhooks(&items, timeout)).await?;
        }

        let known_guards = self.plan.guards.len();
        self.write(&items, holds && runs_pods, stage == Stage::Routes).await?;
        // A route that the cluster refuses closes those that would get its requests.
        if stage == Stage::Routes && self.plan.guards.len() > known_guards {
            guards::update(self.plan, self.session).await?;
        }
        Ok(())
    }

    /// Returns whether an item is to be written: it is not held back, and no controller in the cluster is in charge of it.
    async fn is_due(&mut self, at: usize) -> Result<bool> {
        let is_free = |item: &Item| item.moves() && item.held_by.is_empty();
        let item = &self.plan.items[at];
        let owner = self.plan.owner(item.controller()).map(|at| &self.plan.items[at]);
        let Some(owner) = owner.filter(|_| item.mode == Mode::BeforeOwner) else {
            return Ok(is_free(item));
        };
        if !is_free(item) || !is_free(owner) {
            return Ok(false);
        }
        if self.session.find(&write::key(owner)?).await?.is_none() {
            return Ok(true);
        }

        // A rollout that is not paused may have gone on since an earlier run.
        let is_paused = DeploymentSpec::new(owner.spec()).paused();
        let stored = self.session.find(&write::key(item)?).await?;
        if stored.is_none_or(|set| is_paused && ReplicaSet::new(&set.value).spec().replicas() == 0) {
            let message = "The version of this ReplicaSet does not run, since the cluster has its Deployment already.";
            let next = "Delete the Deployment in the new cluster, and repeat the command.";
            self.plan.note(Section::WillNotWork, at, message, next);
        }
        Ok(false)
    }

    /// Writes some items. A dry run only asks whether the cluster would take them.
    async fn write(&mut self, items: &[usize], is_dry: bool, is_ordered: bool) -> Result<()> {
        let writes = stream::iter(items).map(async |at| {
            let (owners, lacks_owners) = self.owners(&self.plan.items[*at]);
            let overwrites = self.overwrites && !self.plan.is_accepted(&self.plan.items[*at].id);
            let written = write::item(&self.plan.items[*at], owners, is_dry, overwrites, self.session).await;
            self.bar.inc(1);
            (*at, lacks_owners, written)
        });
        let mut writes = writes.buffered(if is_ordered { 1 } else { CONCURRENT_WRITES });
        let mut results = Vec::new();
        while let Some((at, lacks_owners, written)) = writes.next().await {
            match written {
                Err(error) if failure::is_unreachable(&error) => {
                    return Err(error.context("the import is incomplete: repeat the command"));
                }
                written => results.push((at, lacks_owners, written)),
            }
        }
        drop(writes);
        for (at, lacks_owners, written) in results {
            self.record(at, lacks_owners, written);
        }
        Ok(())
    }

    fn record(&mut self, at: usize, lacks_owners: bool, written: Result<write::Written>) {
        let (outcome, refusal) = match written {
            Ok(written) => {
                let is_own = written.outcome != Outcome::Differs;
                // Its controller adopts such an object, and may delete it at any time.
                let is_own = is_own && self.plan.items[at].mode != Mode::BeforeOwner;
                self.orphans.extend(
                    (is_own && !written.uid.is_empty() && (lacks_owners || written.lacks_owners)).then_some(at),
                );
                self.uids.extend((!written.uid.is_empty()).then_some((at, written.uid)));
                for warning in written.warnings {
                    rules::note_warning(self.plan, at, &warning);
                }
                (written.outcome, String::new())
            }
            Err(error) => (Outcome::Failed, failure::words(&error)),
        };
        self.plan.items[at].outcome = Some(outcome);
        if outcome == Outcome::Failed {
            self.plan.note(Section::Failed, at, &refusal, "");
        }
        if matches!(outcome, Outcome::Failed | Outcome::Differs) {
            rules::not_copied(self.plan, at, outcome, &self.claim_users);
        }
    }

    /// Returns an item's owners with their new uids, and whether some that move do not exist yet. Other owners are dropped, or the
    /// garbage collector would delete the object.
    fn owners(&self, item: &Item) -> (Vec<Value>, bool) {
        let mut owners = Vec::new();
        let mut lacks_owners = false;
        for reference in item.metadata().owner_references() {
            let Some(owner) = self
                .plan
                .owner(Some(reference))
                .filter(|at| self.plan.items[*at].moves())
            else {
                continue;
            };
            let Some(uid) = self.uids.get(&owner) else {
                lacks_owners = true;
                continue;
            };

            let mut reference = reference.json().clone();
            reference[OwnerReference::UID] = uid.as_str().into();
            owners.push(reference);
        }
        (owners, lacks_owners)
    }

    /// Gives objects the owners that were created after them.
    async fn adopt(&mut self) -> Result<()> {
        for at in std::mem::take(&mut self.orphans) {
            let (owners, lacks_owners) = self.owners(&self.plan.items[at]);
            match write::owners(&self.plan.items[at], owners, self.session).await {
                Err(error) if failure::is_unreachable(&error) => return Err(error),
                Err(error) => self.plan.note(
                    Section::Attention,
                    at,
                    &format!("It has not got its owners: {}", failure::words(&error)),
                    "Repeat the command.",
                ),
                Ok(()) => self.orphans.extend(lacks_owners.then_some(at)),
            }
        }
        Ok(())
    }

    /// Waits until the Services of webhooks have endpoints, since the webhooks are to see the creation of the other workloads.
    async fn await_webhooks(&mut self, webhooks: &[usize], timeout: Duration) -> Result<()> {
        let began = Instant::now();
        for at in webhooks {
            for (namespace, name) in stages::services_of(&self.plan.items[*at]) {
                let slices = Selection::within("endpointslices.discovery.k8s.io", &namespace);
                let slices = slices.with_labels(format!("kubernetes.io/service-name={name}"));
                let is_ready = |slice: &Doc| {
                    let mut endpoints = EndpointSlice::new(&slice.value).endpoints().iter();
                    endpoints.any(|endpoint| endpoint.conditions().ready() != Some(false))
                };

                let mut is_told = false;
                while !self.session.list(&slices).await?.objects.iter().any(is_ready) {
                    if began.elapsed() >= timeout {
                        let message = format!(
                            "The Service {namespace}/{name} of this webhook has no ready pod, so the webhook may not have seen the workloads."
                        );
                        self.plan.note(Section::Attention, *at, &message, "See `sampan status`. Once the pod runs, repeat the command, and restart the workloads that the webhook changes.");
                        break;
                    }
                    if !std::mem::replace(&mut is_told, true) {
                        self.bar.suspend(|| {
                            terminal::note(&format!(
                                "waiting for a pod of the webhook's Service {namespace}/{name}"
                            ))
                        });
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
        Ok(())
    }

    /// Repeats the custom objects that have failed, as their conversion webhook may run by now, and sets the last owners.
    async fn finish(&mut self, custom: Option<&Vec<usize>>) -> Result<()> {
        let has_failed = |at: &usize| self.plan.items[*at].outcome == Some(Outcome::Failed);
        let failed = Vec::from_iter(custom.into_iter().flatten().copied().filter(has_failed));
        let ids = Vec::from_iter(failed.iter().map(|at| self.plan.items[*at].id.clone()));
        self.plan.findings.retain(|finding, about| {
            about.retain(|id| finding.section != Section::Failed || !ids.contains(id));
            finding.section != Section::Failed || !about.is_empty()
        });
        self.write(&failed, false, false).await?;
        self.adopt().await?;
        self.verify().await
    }

    /// Compares the cluster with what was written, since a schema, a webhook or a controller may have changed or deleted it.
    async fn verify(&mut self) -> Result<()> {
        let is_written = |item: &Item| matches!(item.outcome, Some(Outcome::Created | Outcome::Changed));
        let written = self
            .plan
            .select(|item| is_written(item) && item.mode != Mode::BeforeOwner);
        let checks = stream::iter(&written).map(|at| write::has_arrived(&self.plan.items[*at], self.session));
        let arrived: Vec<bool> = checks.buffered(CONCURRENT_WRITES).try_collect().await?;

        for (at, _) in written.into_iter().zip(arrived).filter(|(_, has_arrived)| !has_arrived) {
            self.plan.items[at].outcome = Some(Outcome::Differs);
            let message = "These objects were written, but the cluster has since lost them or some of their fields.";
            self.plan.note(
                Section::Differs,
                at,
                message,
                "Look for a definition, a webhook or a controller that changes them.",
            );
        }
        Ok(())
    }
}
