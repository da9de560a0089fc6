//! An index of roles and bindings by subject and namespace, so that a decision reads only the bindings of its user.
use imbl::{HashMap, OrdMap};
use sampan_api::{
    Key, Object,
    rbac::{self, Rule, Subject},
};
use std::sync::Arc;

/// A subject, with the namespace and the name of a binding that has it. A ClusterRoleBinding has an empty namespace.
pub(crate) type Entry = (Subject, Arc<str>, Arc<str>);

/// The index; cloning it is cheap.
#[derive(Clone, Default)]
pub(crate) struct Grants {
    pub rules: HashMap<Key, Arc<[Rule]>>,
    pub roles: OrdMap<Entry, Key>,
}

/// A role that a subject has.
#[derive(Clone, Copy, Debug)]
pub struct Grant<'a> {
    pub subject: &'a Subject,
    /// The namespace of the binding; empty for a ClusterRoleBinding.
    pub namespace: &'a str,
    /// The name of the binding.
    pub binding: &'a str,
    pub role: &'a Key,
    /// Empty if the role does not exist.
    pub rules: &'a [Rule],
}

impl Grants {
    /// Updates the index after an object was created, changed or deleted.
    pub(crate) fn change(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        match &*key.resource {
            rbac::ROLES | rbac::CLUSTER_ROLES => match after.and_then(|role| rbac::rules_of(role).ok()) {
                Some(rules) => drop(self.rules.insert(key.clone(), rules.into())),
                None => drop(self.rules.remove(key)),
            },
            rbac::ROLE_BINDINGS | rbac::CLUSTER_ROLE_BINDINGS => self.bind(key, before, after),
            _ => {}
        }
    }

    fn bind(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        let entries = |binding: &Object| {
            let subjects = rbac::subjects_of(key, binding).into_iter();
            subjects.map(|subject| (subject, key.namespace.clone(), key.name.clone()))
        };
        for entry in before.into_iter().flat_map(entries) {
            self.roles.remove(&entry);
        }
        if let Some(binding) = after
            && let Ok(role) = rbac::role_of(key, binding)
        {
            self.roles.extend(entries(binding).map(|entry| (entry, role.clone())));
        }
    }
}
