//! CustomResourceDefinitions and their objects. A definition gets its names and conditions in the write that stores it, so its
//! kind is served from that revision on. No object outlives its definition.
use super::Draft;
use crate::{custom_kinds::CustomKind, levels::CONDITION_GENERATIONS_LEVEL};
use sampan_api::{
    ApiError, Key, Object, Reason,
    definition::{self, Definition, FINALIZER, Names},
    pod_model::conditions::is_true,
    views::{CustomResourceDefinitionCondition, CustomResourceDefinitionStatus},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The status, reason and message of a condition.
type Finding = (bool, &'static str, String);

impl Draft<'_> {
    /// Sets the status of a definition that is about to be stored. Conditions of other types stay. Without a spec, it
    /// defines no kind.
    pub(super) fn settle_definition(&self, key: &Key, object: &mut Object) {
        let Some(spec) = Definition::of(object) else { return };
        let before = self.now(key).map(|before| before.field_value("status"));
        let before = before.unwrap_or_default();
        let before = CustomResourceDefinitionStatus::new(&before);
        let given = object.field_value("status");
        let given = CustomResourceDefinitionStatus::new(&given);

        let held = serde_json::from_value(before.accepted_names().json().clone()).unwrap_or_default();
        let (accepted, conflict) = accept(&spec.names, held, &self.names_of_others(key, &spec.group, &spec.names));

        let mut conditions = given.conditions().as_slice().to_vec();
        for (name, finding) in findings(object, before, conflict) {
            let condition = self.definition_condition(name, finding, before, object.metadata.generation);
            match conditions
                .iter_mut()
                .find(|one| CustomResourceDefinitionCondition::new(one).type_() == name)
            {
                Some(place) => *place = condition,
                None => conditions.push(condition),
            }
        }

        let mut versions = given.stored_versions().as_slice().to_vec();
        let storage = spec.storage().map(|version| json!(version.name));
        let new = storage.filter(|name| !versions.contains(name));
        versions.extend(new);

        let status = json!({"acceptedNames": accepted, "conditions": conditions, "storedVersions": versions,
            "observedGeneration": object.metadata.generation});
        object.set_field("status", &status);
    }

    /// Returns the condition of a finding. It keeps its time if it had the same status `before`.
    fn definition_condition(
        &self,
        name: &str,
        finding: Finding,
        before: CustomResourceDefinitionStatus<'_>,
        generation: i64,
    ) -> Value {
        let (holds, reason, message) = finding;
        let status = if holds { "True" } else { "False" };

        let same = before
            .conditions()
            .iter()
            .find(|one| one.type_() == name && one.status() == status);
        let since = match same {
            Some(same) => same.json()[CustomResourceDefinitionCondition::LAST_TRANSITION_TIME].clone(),
            None => json!(self.now),
        };

        let mut condition =
            json!({"type": name, "status": status, "reason": reason, "message": message, "lastTransitionTime": since});
        if self.level() >= u64::from(CONDITION_GENERATIONS_LEVEL) {
            condition[CustomResourceDefinitionCondition::OBSERVED_GENERATION] = generation.into();
        }
        condition
    }

    /// Returns the accepted names of the other definitions in a group that may conflict with `wanted`, including this plan's
    /// earlier writes.
    fn names_of_others(&self, key: &Key, group: &str, wanted: &Names) -> Taken {
        let mut taken = Taken::default();
        for kind in self.state.index.custom_kinds.sharing(group, wanted) {
            if kind.resource != key.name && !self.changes.contains_key(&kind.key()) {
                taken.add(&kind.definition.names);
            }
        }

        let written = self.changes.iter();
        let written = written.filter(|(other, _)| other.resource == definition::RESOURCE && *other != key);
        for kind in written.filter_map(|(_, change)| CustomKind::of(change.now()?)) {
            if kind.definition.group == group {
                taken.add(&kind.definition.names);
            }
        }
        taken
    }

    /// Checks that a new object fits its custom kind. Returns false if the key has no such kind.
    pub(super) fn check_custom_kind(&self, key: &Key, object: &Object) -> Result<bool, ApiError> {
        let Some(kind) = self.state.custom_kind(&key.resource) else {
            return Ok(false);
        };

        let is_ending = |definition: &Object| definition.metadata.deletion_timestamp.is_some();
        if self.now(&kind.key()).is_none_or(is_ending) {
            let message =
                format!("{key} is forbidden: create not allowed while custom resource definition is terminating");
            return Err(ApiError::new(Reason::Forbidden, message));
        }

        let spec = &kind.definition;
        let fits = object.kind == spec.names.kind
            && spec.version(&object.api_version).is_some()
            && spec.is_namespaced() != key.namespace.is_empty();
        if fits {
            return Ok(true);
        }
        let message = format!("{key} does not fit its definition, which has changed meanwhile: try again");
        Err(ApiError::new(Reason::Conflict, message))
    }

    /// Returns whether a replacement sets the status of an object, too: one of its versions lacks the subresource `status`,
    /// or it moves to another version.
    pub(super) fn replaces_status(&self, key: &Key, stored: &Object, next: &Object) -> bool {
        self.state.custom_kind(&key.resource).is_some_and(|kind| {
            let mut served = kind.definition.versions.iter().filter(|version| version.served);
            stored.api_version != next.api_version || served.any(|version| version.subresources.status.is_none())
        })
    }

    /// Returns whether a write stores a custom object in another version of its kind.
    pub(super) fn changes_version(&self, key: &Key, stored: &Object, next: &Object) -> bool {
        let has_version = |kind: &CustomKind| kind.definition.version(&next.api_version).is_some();
        stored.api_version != next.api_version
            && self
                .state
                .custom_kind(&key.resource)
                .is_some_and(|kind| has_version(kind))
    }

    /// Adds the finalizer to a definition that is deleted while it has objects. Removes it from a definition without objects: a
    /// manifest may have set it, and no removal of an object would ever clear it.
    pub(super) fn hold_definition(&self, key: &Key, object: &mut Object) {
        let finalizers = &mut object.metadata.finalizers;
        if self.objects_of(&key.name).next().is_none() {
            finalizers.retain(|name| name != FINALIZER);
        } else if !finalizers.iter().any(|name| name == FINALIZER) {
            finalizers.push(FINALIZER.to_owned());
        }
    }

    /// Follows the removal of an object: a definition takes its objects with it, and the last object of a deleted definition
    /// ends its finalizer.
    pub(super) fn follow_removal(&mut self, key: &Key) {
        if key.resource == definition::RESOURCE {
            let left: BTreeSet<Key> = self.objects_of(&key.name).cloned().collect();
            return left.iter().for_each(|key| self.set(key, None));
        }
        let Some(kind) = self.state.custom_kind(&key.resource) else {
            return;
        };
        let key = kind.key();
        let ending = self
            .now(&key)
            .filter(|object| object.metadata.deletion_timestamp.is_some());
        let Some(ending) = ending.filter(|_| self.objects_of(&key.name).next().is_none()) else {
            return;
        };

        let mut ending = ending.clone();
        ending.metadata.finalizers.retain(|name| name != FINALIZER);
        self.settle_definition(&key, &mut ending);
        let stays = !ending.metadata.finalizers.is_empty();
        self.set(&key, stays.then_some(ending));
    }

    /// Returns the keys of a custom kind's objects, including this plan's earlier writes. A key may come twice.
    fn objects_of<'a>(&'a self, resource: &'a str) -> impl Iterator<Item = &'a Key> {
        let is_custom = self.state.custom_kind(resource).is_some();
        let is_within = move |key: &&Key| is_custom && key.resource == resource;
        let first = Key::new(resource, "", "");
        let stored = self.state.objects.range(first.clone()..).map(|(key, _)| key);
        let written = self.changes.range(first..).map(|(key, _)| key);
        let keys = stored.take_while(is_within).chain(written.take_while(is_within));
        keys.filter(|key| self.now(key).is_some())
    }
}

/// Returns the findings about a definition, by the types of their conditions.
fn findings(
    definition: &Object,
    before: CustomResourceDefinitionStatus<'_>,
    conflict: Option<Finding>,
) -> Vec<(&'static str, Finding)> {
    let established = if conflict.is_none() || is_true(before.json(), "Established") {
        let message = "the initial names have been accepted";
        (true, "InitialNamesAccepted", message.into())
    } else {
        (false, "NotAccepted", "not all names are accepted".into())
    };
    let names = conflict.unwrap_or((true, "NoConflicts", "no conflicts found".into()));
    let mut findings = vec![("NamesAccepted", names), ("Established", established)];

    if definition.metadata.deletion_timestamp.is_some() {
        let finding = if definition.metadata.finalizers.iter().any(|name| name == FINALIZER) {
            let message = "CustomResource deletion is in progress";
            (true, "InstanceDeletionInProgress", message.into())
        } else {
            (false, "InstanceDeletionCompleted", "removed all instances".into())
        };
        findings.push(("Terminating", finding));
    }
    findings
}

/// The names that are in use in a group.
#[derive(Default)]
struct Taken {
    resources: BTreeSet<String>,
    kinds: BTreeSet<String>,
}

impl Taken {
    fn add(&mut self, names: &Names) {
        let resources = [&names.plural, &names.singular].into_iter().chain(&names.short_names);
        self.resources.extend(resources.cloned());
        self.kinds.extend([names.kind.clone(), names.list_kind.clone()]);
    }
}

/// Returns the names that a definition has now: the requested ones that are free, else those that it `held`. Also returns
/// the last conflict.
fn accept(wanted: &Names, mut held: Names, taken: &Taken) -> (Names, Option<Finding>) {
    let mut conflict = None;
    let mut is_free = |name: &String, taken: &BTreeSet<String>, reason: &'static str| {
        let is_taken = !name.is_empty() && taken.contains(name);
        if is_taken {
            conflict = Some((false, reason, format!("\"{name}\" is already in use")));
        }
        !is_taken
    };

    let mut short_names = wanted.short_names.iter();
    if short_names.all(|name| is_free(name, &taken.resources, "ShortNamesConflict")) {
        held.short_names.clone_from(&wanted.short_names);
    }

    for (name, place, taken, reason) in [
        (&wanted.plural, &mut held.plural, &taken.resources, "PluralConflict"),
        (
            &wanted.singular,
            &mut held.singular,
            &taken.resources,
            "SingularConflict",
        ),
        (&wanted.kind, &mut held.kind, &taken.kinds, "KindConflict"),
        (&wanted.list_kind, &mut held.list_kind, &taken.kinds, "ListKindConflict"),
    ] {
        if is_free(name, taken, reason) {
            place.clone_from(name);
        }
    }

    held.categories.clone_from(&wanted.categories);
    (held, conflict)
}
