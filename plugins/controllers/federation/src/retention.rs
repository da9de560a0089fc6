//! Decides which objects stay in a Work although the policy no longer gives them to the member.
//!
//! An object stays until its replacement is ready, and while pods may use it. It stays as it is, since the overrides that made
//! it may no longer match. Only its deletion in the hub removes it at once.
use crate::{
    binding::is_orphaning,
    dependencies,
    members::{self, MemberCluster},
    policy::Policy,
    templates::{self, Template},
    work_writes::{self, Content},
    workload_status,
    works::{self, Item, Role},
};
use federation_model::{is_workload, needs_replacement, views::WorkSpec};
use sampan_sdk::{
    controller::{Key, Object, Plan, Query, Snapshot},
    metadata_of,
    views::{Deployment, DeploymentSpec, kind_of},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const AWAITS_REPLACEMENT: &str = "its replacement is not ready";

/// The state of the policy.
#[derive(Clone, Copy)]
pub enum Phase<'a> {
    Active {
        policy: &'a Object,
        templates: &'a [Template],
        /// The selected members have all that they get now, and it is ready.
        is_ready: bool,
        /// A selector matches nothing, as after a typing error.
        has_empty_selector: bool,
    },
    Orphaned,
    Deleted,
}

/// An object that some member no longer gets.
#[derive(Default)]
pub struct Former {
    /// `None` if it is deleted in the hub.
    original: Option<Object>,
    /// The other policy that selects it.
    successor: Option<Key>,
    /// Why it stays if it was selected, apart from its use by pods.
    reason: Option<String>,
    /// It is a DaemonSet that matches no node in the members of its successor.
    lacks_nodes: bool,
    /// The members in which it stays.
    members: Vec<String>,
}

pub struct Retention<'a> {
    pub policy: &'a Key,
    pub phase: Phase<'a>,
    pub snapshot: &'a dyn Snapshot,
    pub now_ms: u64,
    /// By their ids. Each is examined once for all members.
    pub formers: BTreeMap<String, Former>,
}

impl Retention<'_> {
    /// Returns the content of a member's Work: `wanted`, and the objects that stay. `shares` has its divided replicas.
    pub fn complete(&mut self, member: &MemberCluster, mut wanted: Vec<Item>, shares: &BTreeMap<&str, u64>) -> Content {
        let cluster = member.cluster.name();
        let mut formers = works::others_than(member.spec(), &wanted);
        for item in &mut formers {
            item.retained = self.why_awaited(item, member);
            if let Some(&replicas) = shares.get(&*item.id) {
                item.manifest[Deployment::SPEC][DeploymentSpec::REPLICAS] = json!(replicas);
                if replicas > 0 {
                    item.retained = Some(AWAITS_REPLACEMENT.to_owned());
                }
            }
        }

        let delays_leaving = |item: &Item| item.retained.is_some() && needs_replacement(&item.manifest);
        if member.cluster.is_deleting() && !formers.iter().any(delays_leaving) {
            formers.iter_mut().for_each(|item| item.retained = None);
        }

        let in_use = self.retain_used(member, &wanted, &mut formers);
        for item in formers.into_iter().filter(|item| item.retained.is_some()) {
            self.formers
                .entry(item.id.clone())
                .or_default()
                .members
                .push(cluster.to_owned());
            wanted.push(item);
        }
        // Workloads come last, so that their pods find what they need.
        wanted.sort_by_key(|item| is_workload(&item.manifest));
        Content { items: wanted, in_use }
    }

    pub fn retains_any(&self) -> bool {
        self.formers.values().any(|former| !former.members.is_empty())
    }

    /// Writes the status of the workloads that no policy selects any more, and lets the successors of the others sum them up.
    pub fn report(&self, members: &[MemberCluster], plan: &mut Plan) {
        for (id, former) in &self.formers {
            if let Some(successor) = former.successor.as_ref().filter(|_| work_writes::are_written(plan)) {
                plan.requeue_after(successor, 0);
            }
            // Two policies that retain a workload must not undo each other's sums.
            let is_first = || {
                let others = works::of_others(self.policy, None, works::SELECTED, id, self.snapshot);
                others.iter().all(|(_, other)| self.policy < other)
            };
            if let Some(original) = &former.original
                && is_workload(&original.json)
                && former.successor.is_none()
                && self.template(id).is_none()
                && is_first()
            {
                let retains = |member: &&MemberCluster| former.members.iter().any(|name| name == member.cluster.name());
                let retaining: Vec<&MemberCluster> = members.iter().filter(retains).collect();
                workload_status::report(original, &retaining, false, self.now_ms, plan);
            }
        }
    }

    fn template(&self, id: &str) -> Option<&Template> {
        let Phase::Active { templates, .. } = self.phase else {
            return None;
        };
        templates.iter().find(|template| template.id == id)
    }

    /// Returns why an object stays in a member for its own sake.
    fn why_awaited(&mut self, item: &Item, member: &MemberCluster) -> Option<String> {
        let cluster = member.cluster.name();
        if !self.formers.contains_key(&item.id) {
            self.formers.insert(item.id.clone(), self.examine(item));
        }
        let former = self.formers.get(&item.id).filter(|_| item.role == Role::Selected)?;
        let is_taken_over = former.successor.as_ref().is_some_and(|successor| {
            let others = works::of_others(self.policy, Some(cluster), works::SELECTED, &item.id, self.snapshot);
            others.iter().any(|(_, other)| other == successor)
        });
        let loses_pods = former.lacks_nodes && member.rollout(&item.id).may_have_daemons();
        let without_nodes = loses_pods.then(|| "it matches no node in the members of its new policy".to_owned());
        former.reason.clone().or(without_nodes).filter(|_| !is_taken_over)
    }

    fn examine(&self, item: &Item) -> Former {
        let template = self.template(&item.id);
        let stored = template.map(|template| template.object.clone());
        let original = match stored.or_else(|| templates::original(&item.manifest, self.snapshot)) {
            Some(original) if !original.is_deleting() => original,
            deleted => {
                let is_orphaned =
                    deleted.as_ref().is_some_and(is_orphaning) || self.has_orphaned_history(&item.manifest);
                let reason = is_orphaned.then(|| "it was deleted with --cascade=orphan".to_owned());
                return Former {
                    reason,
                    ..Former::default()
                };
            }
        };

        let mut policies = templates::policies(&self.policy.namespace, self.snapshot).into_iter();
        let successor = policies.find(|other| template.is_none() && templates::is_selected_by(other, &original));
        let successor = successor.map(|other| other.key);
        let next = successor
            .as_ref()
            .map(|other| self.members_of(other))
            .unwrap_or_default();
        let reason = match &successor {
            Some(_) if is_ready_in(&next, &item.id) => None,
            Some(other) => Some(format!("it is not ready in the members of the policy {}", other.name)),
            None => self.why_without_successor(item, template.is_some()).map(str::to_owned),
        };
        Former {
            original: Some(original),
            successor,
            reason,
            lacks_nodes: members::have_no_nodes(&next, &item.id),
            members: Vec::new(),
        }
    }

    fn why_without_successor(&self, item: &Item, is_selected: bool) -> Option<&'static str> {
        match self.phase {
            Phase::Deleted => None,
            Phase::Orphaned => Some("its policy was deleted with --cascade=orphan"),
            Phase::Active { is_ready: false, .. } => Some(AWAITS_REPLACEMENT),
            Phase::Active {
                policy,
                has_empty_selector,
                ..
            } => {
                // If the former labels still match, the object has changed and the selector is right.
                let key = Key::new("", "", metadata_of(&item.manifest).name());
                let matched =
                    is_selected || templates::is_selected_by(policy, &Object::new(key, 0, item.manifest.clone()));
                (has_empty_selector && !matched).then_some("a selector of the policy matches nothing")
            }
        }
    }

    /// An unreadable policy has no members, so it replaces nothing.
    fn members_of(&self, policy: &Key) -> Vec<MemberCluster> {
        let classify = |policy: Policy| members::classify(&policy, self.snapshot, self.now_ms, &mut Plan::default());
        let policy = self.snapshot.get(policy).and_then(|one| Policy::new(one).ok());
        policy.map(classify).unwrap_or_default()
    }

    /// Returns whether a deleted workload has left its ReplicaSets or ControllerRevisions in the hub.
    fn has_orphaned_history(&self, manifest: &Value) -> bool {
        let resource = match kind_of(manifest) {
            "Deployment" => "replicasets.apps",
            "StatefulSet" | "DaemonSet" => "controllerrevisions.apps",
            _ => return false,
        };
        let selector = Deployment::new(manifest).spec().selector();
        let query =
            Query::in_namespace(resource, &self.policy.namespace).matching_labels(selector.match_labels().json());
        let history = self.snapshot.list(&query.only(&["metadata"]));
        history
            .iter()
            .any(|one| one.owners().is_empty() && one.matches(selector.json()))
    }

    /// Retains the objects that pods in a member may use, and returns the ids of all that this Work's pods may.
    fn retain_used(&self, member: &MemberCluster, wanted: &[Item], formers: &mut [Item]) -> BTreeSet<String> {
        let staying = || {
            wanted
                .iter()
                .chain(formers.iter().filter(|item| item.retained.is_some()))
        };
        let workloads = || staying().filter(|item| is_workload(&item.manifest));
        let has_old_pods = workloads().any(|item| member.rollout(&item.id).may_have_old_pods(&item.manifest));
        let keeps_services = has_old_pods || workloads().any(|item| item.retained.is_some());
        let mut in_use: BTreeSet<String> = staying().flat_map(|item| dependencies::ids(&item.manifest)).collect();
        for spec in member.specs().filter(|_| has_old_pods) {
            in_use.extend(spec.objects().in_use().iter().map(str::to_owned));
            in_use.extend(spec.manifests().iter().flat_map(dependencies::ids));
        }

        let exists = |item: &Item| {
            self.formers
                .get(&item.id)
                .is_some_and(|former| former.original.is_some())
        };
        let mut open: Vec<&mut Item> = formers
            .iter_mut()
            .filter(|item| item.retained.is_none() && exists(item))
            .collect();
        // An account that stays needs its Secrets.
        open.sort_by_key(|item| kind_of(&item.manifest) != "ServiceAccount");
        for item in open {
            let is_service = item.role == Role::Dependency && kind_of(&item.manifest) == "Service";
            if in_use.contains(&item.id) || (is_service && keeps_services) || self.is_used_by_others(&item.id, member) {
                in_use.extend(dependencies::ids(&item.manifest));
                item.retained = Some("pods in the member may use it".to_owned());
            }
        }
        in_use
    }

    /// Returns whether another Work of a member uses an object without having it.
    fn is_used_by_others(&self, id: &str, member: &MemberCluster) -> bool {
        let has_it = |work: &Object| {
            let objects = WorkSpec::new(work.spec()).objects();
            objects.selected().contains(id) || objects.dependencies().contains(id) || objects.optional().contains(id)
        };
        let users = works::of_others(
            self.policy,
            Some(member.cluster.name()),
            works::IN_USE,
            id,
            self.snapshot,
        );
        users.iter().any(|(work, _)| !has_it(work))
    }
}

fn is_ready_in(members: &[MemberCluster], id: &str) -> bool {
    let is_ready = |member: &MemberCluster| member.rollout(id).is_ready() && !member.retains(id);
    members::any_ready(members) && members.iter().filter(|member| member.counts()).all(is_ready)
}
