//! The webhooks, policies and bindings of a state, compiled. They are read from the state of each request, so a change is in
//! force at once; an object is compiled once for each of its revisions.
use super::{
    causes::Causes,
    matching::ALL,
    mutating_policies::Mutations,
    pod_security,
    policies::{Binding, BoundPolicy, Policy},
    request::Request,
    validating_policies::Validations,
    webhooks::{self, Webhook},
};
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Object, Revision, Selection};
use sampan_kinds::validate;
use sampan_state::Snapshot;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

const MUTATING_WEBHOOKS: &str = "mutatingwebhookconfigurations.admissionregistration.k8s.io";
const VALIDATING_WEBHOOKS: &str = "validatingwebhookconfigurations.admissionregistration.k8s.io";
const MUTATING_POLICIES: &str = "mutatingadmissionpolicies.admissionregistration.k8s.io";
pub const VALIDATING_POLICIES: &str = "validatingadmissionpolicies.admissionregistration.k8s.io";
const MUTATING_BINDINGS: &str = "mutatingadmissionpolicybindings.admissionregistration.k8s.io";
const VALIDATING_BINDINGS: &str = "validatingadmissionpolicybindings.admissionregistration.k8s.io";

/// Each list is in the order of the objects' names.
pub struct Configuration {
    pub mutating_webhooks: Vec<Arc<Vec<Webhook>>>,
    pub validating_webhooks: Vec<Arc<Vec<Webhook>>>,
    pub mutating_policies: Vec<BoundPolicy<Mutations>>,
    pub validating_policies: Vec<BoundPolicy<Validations>>,
    /// The resources that any rule names, so that requests for others are compared with no rule.
    resources: HashSet<String>,
}

impl Configuration {
    fn webhooks(&self) -> impl Iterator<Item = &Webhook> {
        let configurations = self.mutating_webhooks.iter().chain(&self.validating_webhooks);
        configurations.flat_map(|hooks| hooks.iter())
    }

    pub fn may_match(&self, request: &Request<'_>) -> bool {
        if !self.resources.contains(request.resource().0) && !self.resources.contains(ALL) {
            return false;
        }
        self.webhooks().any(|webhook| webhook.matcher.may_match(request))
            || self.mutating_policies.iter().any(|bound| bound.may_match(request))
            || self.validating_policies.iter().any(|bound| bound.may_match(request))
    }
}

/// A configuration with the marker of the states that have it.
type Marked = (Arc<()>, Arc<Configuration>);

type AtRevision<T> = (Revision, Arc<T>);

/// The compiled objects of one resource by name.
struct Compiled<T>(Mutex<HashMap<Arc<str>, AtRevision<T>>>);

impl<T> Default for Compiled<T> {
    fn default() -> Self {
        Compiled(Mutex::default())
    }
}

impl<T> Compiled<T> {
    fn current(&self, state: &Snapshot, resource: &str, compile: fn(&Object, &mut Causes) -> T) -> Vec<Arc<T>> {
        let mut known = self.0.lock();
        let mut current = Vec::new();
        for (key, object) in state.list(&Selection::of(resource)) {
            let revision = object.metadata.resource_version;
            if let Some((_, compiled)) = known.get(&*key.name).filter(|(known, _)| *known == revision) {
                current.push(compiled.clone());
                continue;
            }
            // It was checked when it was written.
            let compiled = Arc::new(compile(&object, &mut Causes::default()));
            known.insert(key.name, (revision, compiled.clone()));
            current.push(compiled);
        }
        if known.len() > current.len() {
            known.retain(|name, _| state.get(&Key::new(resource, "", name)).is_some());
        }
        current
    }
}

#[derive(Default)]
pub struct ConfigurationCache {
    mutating_webhooks: Compiled<Vec<Webhook>>,
    validating_webhooks: Compiled<Vec<Webhook>>,
    mutating_policies: Compiled<Policy<Mutations>>,
    validating_policies: Compiled<Policy<Validations>>,
    mutating_bindings: Compiled<Binding>,
    validating_bindings: Compiled<Binding>,
    last: Mutex<Option<Marked>>,
    /// The real state, if the cache is that of a fork.
    forked_from: Option<Snapshot>,
}

impl ConfigurationCache {
    /// Returns the cache for a fork of this state. Its webhooks get only dry runs. Those that the fork adds or changes are left
    /// out, since their programs may not run yet.
    pub fn for_fork(state: Snapshot) -> Self {
        ConfigurationCache {
            forked_from: Some(state),
            ..ConfigurationCache::default()
        }
    }

    fn webhooks(&self, compiled: &Compiled<Vec<Webhook>>, state: &Snapshot, resource: &str) -> Vec<Arc<Vec<Webhook>>> {
        let Some(real) = &self.forked_from else {
            return compiled.current(state, resource, webhooks::compile);
        };
        let selection = Selection::of(resource);
        let is_unchanged = |(key, object): &(Key, Arc<Object>)| {
            state
                .get(key)
                .is_some_and(|now| now.fields.same(&object.fields, |_| true))
        };
        let kept = real.list(&selection).filter(is_unchanged);
        kept.map(|(_, object)| Arc::new(webhooks::compile_for_fork(&object, &mut Causes::default())))
            .collect()
    }

    pub(super) fn current(&self, state: &Snapshot) -> Arc<Configuration> {
        let marker = state.admission_marker();
        if let Some((known, configuration)) = &*self.last.lock()
            && Arc::ptr_eq(known, marker)
        {
            return configuration.clone();
        }
        let configuration = Arc::new(self.read(state));
        *self.last.lock() = Some((marker.clone(), configuration.clone()));
        configuration
    }

    fn read(&self, state: &Snapshot) -> Configuration {
        let mut read = Configuration {
            mutating_webhooks: self.webhooks(&self.mutating_webhooks, state, MUTATING_WEBHOOKS),
            validating_webhooks: self.webhooks(&self.validating_webhooks, state, VALIDATING_WEBHOOKS),
            mutating_policies: BoundPolicy::all(
                &self
                    .mutating_policies
                    .current(state, MUTATING_POLICIES, Policy::compile),
                &self
                    .mutating_bindings
                    .current(state, MUTATING_BINDINGS, Binding::compile),
            ),
            validating_policies: BoundPolicy::all(
                &self
                    .validating_policies
                    .current(state, VALIDATING_POLICIES, Policy::compile),
                &self
                    .validating_bindings
                    .current(state, VALIDATING_BINDINGS, Binding::compile),
            ),
            resources: HashSet::new(),
        };

        let resources = read
            .webhooks()
            .map(|webhook| &webhook.matcher)
            .chain(read.mutating_policies.iter().map(|bound| &bound.policy.matcher))
            .chain(read.validating_policies.iter().map(|bound| &bound.policy.matcher))
            .flat_map(|matcher| matcher.resources())
            .map(str::to_owned)
            .collect();
        read.resources = resources;
        read
    }
}

/// Validates an object that configures the chain, by compiling it. Other objects pass.
///
/// # Errors
/// `Invalid` with every wrong field.
pub fn check(key: &Key, stored: Option<&Object>, next: &Object) -> Result<(), ApiError> {
    let mut causes = Causes::default();
    match &*key.resource {
        MUTATING_WEBHOOKS | VALIDATING_WEBHOOKS => drop(webhooks::compile(next, &mut causes)),
        MUTATING_POLICIES => drop(Policy::<Mutations>::compile(next, &mut causes)),
        VALIDATING_POLICIES => drop(Policy::<Validations>::compile(next, &mut causes)),
        MUTATING_BINDINGS | VALIDATING_BINDINGS => drop(Binding::compile(next, &mut causes)),
        "namespaces" => pod_security::check_labels(stored, next, &mut causes),
        _ => {}
    }
    validate::conclude(next, causes.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Operation, Write, kinds};
    use serde_json::json;

    #[test]
    fn the_configuration_is_read_again_only_after_it_has_changed() {
        let create = |state: &Snapshot, resource: &str| {
            let webhooks = json!([{"rules": [{"resources": ["pods/exec"]}]}]);
            let object = Object::new(kinds::of_resource(resource).unwrap(), "", "a").with_field("webhooks", &webhooks);
            let plan = Write::new(Key::new(resource, "", "a"), Operation::Create(object)).into();
            state.after(&plan, 0).unwrap()
        };
        let (cache, empty) = (ConfigurationCache::default(), Snapshot::default());
        let first = cache.current(&empty);
        assert!(Arc::ptr_eq(&first, &cache.current(&create(&empty, "namespaces"))));
        let changed = cache.current(&create(&empty, VALIDATING_WEBHOOKS));
        assert_eq!(changed.resources, HashSet::from(["pods".to_owned()]));
        assert!(cache.current(&empty).resources.is_empty());
    }
}
