//! PriorityClasses, and the feature level from which on the state machine applies them to new pods.
use sampan_api::{Key, Object, views::PriorityClass};

/// The feature level from which on the state machine sets the priority of new pods, marks gated pods as such, and
/// counts extended resources. Builds below it do not, so the replicas would diverge.
pub const LEVEL: u32 = 4;

/// The resource name of PriorityClasses.
pub const CLASSES: &str = "priorityclasses.scheduling.k8s.io";

/// The default `preemptionPolicy`.
pub const PREEMPTS: &str = "PreemptLowerPriority";

/// The priority classes of every cluster: name, value and description.
pub const SYSTEM_CLASSES: [(&str, i32, &str); 2] = [
    (
        "system-cluster-critical",
        2_000_000_000,
        "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
    ),
    (
        "system-node-critical",
        2_000_001_000,
        "Used for system critical pods that must not be moved from their current node.",
    ),
];

/// The fields of a PriorityClass.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class {
    pub value: i32,
    pub name: String,
    pub preemption: String,
}

impl Class {
    /// Reads a class, and whether it is a global default.
    pub fn of(object: &Object) -> (Self, bool) {
        let value = object
            .field_value(PriorityClass::VALUE.name)
            .as_i64()
            .unwrap_or_default();
        let preemption = object.field_value(PriorityClass::PREEMPTION_POLICY.name);
        let class = Class {
            value: i32::try_from(value).unwrap_or_default(),
            name: object.metadata.name.clone(),
            preemption: preemption.as_str().unwrap_or(PREEMPTS).to_owned(),
        };
        (class, object.field_value(PriorityClass::GLOBAL_DEFAULT.name) == true)
    }

    /// Returns a system class, which needs no object.
    pub fn of_system(name: &str) -> Option<Self> {
        let (name, value, _) = SYSTEM_CLASSES.iter().find(|(known, ..)| *known == name)?;
        Some(Class {
            value: *value,
            name: (*name).to_owned(),
            preemption: PREEMPTS.to_owned(),
        })
    }
}

/// Returns the key of a class.
pub fn key(name: &str) -> Key {
    Key::new(CLASSES, "", name)
}
