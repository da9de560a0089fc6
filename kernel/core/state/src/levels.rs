//! The levels at which the state machine changes. [`features`](crate::features) says how to add one.

/// The feature level from which on each object that a plan changes gets a revision of its own. Builds below it give all of them
/// one revision, so the replicas would diverge.
pub const OWN_REVISIONS_LEVEL: u32 = 14;

/// The feature level from which on a new custom object keeps the generation that an undo gives it. Builds below it begin at 1, so
/// the replicas would diverge.
pub const RESTORED_GENERATION_LEVEL: u32 = 14;

/// The feature level from which objects keep `metadata.managedFields`.
pub const MANAGED_FIELDS_LEVEL: u32 = 8;

/// The feature level from which on the generation of an event stays 1. Clients compare an event that they have changed with the
/// stored one, and Kubernetes' events have no generation.
pub const EVENT_GENERATION_LEVEL: u32 = 10;

/// The feature level from which on a pod that tolerates a cordon can be bound to the node, as DaemonSets need.
pub const CORDON_LEVEL: u32 = 8;

/// The feature level from which on a bound pod can request more only if its node has it.
pub const RESIZE_LEVEL: u32 = 9;

/// The feature level from which on a pod that its node has ended stays until its finalizers are removed. Builds below
/// it remove it at once, so the replicas would diverge.
pub const FINALIZERS_LEVEL: u32 = 7;

/// The feature level from which on new Jobs get a selector. Builds below it add none, so the replicas would diverge.
pub const JOB_SELECTORS_LEVEL: u32 = 10;

/// The feature level from which a quota keeps the `status.hard` that a writer of its status gives it.
pub const QUOTA_STATUS_LEVEL: u32 = 10;

/// The feature level from which on stored results are bounded in bytes, and a blob that a plugin names is not removed.
pub const RETENTION_LEVEL: u32 = 11;

/// The feature level from which on a pod with sidecars requests what it does in Kubernetes. Builds below it add the requests up
/// differently, and so refuse or accept other bindings: the replicas would diverge.
pub const SIDECARS_LEVEL: u32 = 7;

/// The feature level from which on a pod with the condition `TerminationOverdue` holds no quota.
pub const OVERDUE_LEVEL: u32 = 10;

/// The feature level from which on the digest of the scheduler is in a bound pod's status, and not in an annotation.
pub const POLICY_IN_STATUS_LEVEL: u32 = 11;

/// The feature level from which on a pod gets the zone and region of its node as labels.
pub const TOPOLOGY_LABELS_LEVEL: u32 = 11;

/// The feature level from which on a binding removes `status.nominatedNodeName`.
pub const CLEARED_NOMINATIONS_LEVEL: u32 = 12;

/// The feature level from which on the conditions of definitions have an `observedGeneration`.
pub const CONDITION_GENERATIONS_LEVEL: u32 = 12;

/// The feature level from which on `spec.resources` of a pod counts, and a resize can wait for room.
pub const POD_RESOURCES_LEVEL: u32 = 12;
