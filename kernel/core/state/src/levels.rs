//! The features, and the level of each. [`features`](crate::features) says how to add one, and checks them against a state.
use crate::{names, priority};
use sampan_api::plugin::World;

/// Features that older servers would get wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Members that stay learners until they are promoted. A leader of level 1 makes every learner a voter.
    Standbys,
    /// Roles, bindings and tokens of ServiceAccounts. A server of level 8 refuses such objects when it applies them, and accepts
    /// no token.
    Access,
    /// Endpoints, and `healthCheckNodePort` of Services. A server of level 7 refuses both.
    Endpoints,
    /// PriorityClasses, PodDisruptionBudgets and PodGroups; priorities and scheduling gates of new pods, and extended
    /// resources when a pod is bound. A server of level 3 refuses such objects when it applies them, and accepts bindings
    /// that others refuse.
    Scheduling,
    /// The rollback of schedulers that leave pods waiting. A server of level 10 lets a scheduler hold pods back without saying
    /// so, and the plan that raises the level says it for those that exist.
    StarvationCheck,
    /// The digest of the scheduler in a bound pod's status. A server of level 10 writes an annotation, so its state would diverge.
    PolicyInStatus,
    /// A binding removes `status.nominatedNodeName`. A server of level 11 keeps it, so its state would diverge.
    ClearedNominations,
    /// The zone and region of a node in the labels of its pods. A server of level 10 copies none, so its state would diverge.
    TopologyLabels,
    /// The scope `VolumeAttributesClass` of quotas. A server of level 10 counts no claim in it, so its state would diverge.
    ClaimScopes,
    /// Ranges of pod and Service addresses other than the default ones, IPv6 included. A server of level 4 assigns addresses
    /// of the default ranges, and an agent takes those for the cluster's.
    Ranges,
    /// Leases, and the other objects that the servers keep in each cluster. A server of level 7 refuses Leases when it applies
    /// them, so its state would diverge.
    SystemObjects,
    /// PersistentVolumes, claims, StorageClasses, VolumeSnapshots, and plugins of the world `storage`. A server of level 7
    /// refuses such objects when it applies them, and schedules pods without regard to their volumes.
    Storage,
    /// VolumeAttributesClasses, and claims that name one. A server of level 8 refuses such classes when it applies them.
    VolumeAttributes,
    /// Moves of volumes between nodes. A server of level 8 schedules pods to a volume that is moving, and never finishes the move.
    VolumeMoves,
    /// Claims whose data source is of any kind. The binder of level 11 takes such a source for a claim, and copies that.
    Populators,
    /// Volumes of the type `image`. A server of level 8 refuses them in the pods that controllers create.
    ImageVolumes,
    /// Volumes of the type `nfs`. An agent of level 10 cannot mount them.
    NfsVolumes,
    /// Block volumes. The binder of level 10 binds them to claims of file systems, and an agent gives containers no devices.
    BlockVolumes,
    /// Plugins of the world `conversion`, and the strategy `Plugin` of definitions. A server of level 9 cannot read such plugins,
    /// and converts by the strategy `None`.
    ConversionPlugins,
    /// Webhook configurations, admission policies, plugins of the world `admission`, and Pod Security levels. A server of level 8
    /// refuses such objects when it applies them, and admits writes without regard to them.
    Admission,
    /// APIServices. A server of level 9 refuses them when it applies them.
    Aggregation,
    /// FlowSchemas and PriorityLevelConfigurations. A server of level 9 refuses them when it applies them.
    FlowControl,
    /// RuntimeClasses, and pods that name one. A server of level 9 refuses such classes when it applies them.
    RuntimeClasses,
    /// Pods that sleep while they are idle. A server of level 11 admits fields that they cannot have.
    DormantPods,
    /// ServiceCIDRs and IPAddresses. A server of level 9 refuses them when it applies them.
    ServiceRanges,
    /// ServiceCIDRs beyond the cluster's ranges. An agent of level 11 refuses the plan for a Service with such an address.
    FurtherServiceRanges,
    /// Snapshots of CSI drivers, and the definition of VolumeSnapshot. A server of level 10 takes that for a custom kind, so its
    /// state would diverge.
    CsiSnapshots,
    /// Ephemeral containers. A server of level 7 neither checks them nor gives their Secrets to the node.
    EphemeralContainers,
    /// Generated names of at most 63 characters. A server of level 6 generates longer ones, so its state would diverge.
    GeneratedNames,
    /// Selectors of Jobs. A server of level 9 generates none, so its state would diverge.
    JobSelectors,
    /// Events keep their generation. A server of level 9 raises it, so its state would diverge.
    EventGenerations,
    /// Pods beyond their grace period hold no quota. A server of level 9 counts them, so its state would diverge.
    OverduePods,
    /// Finalizers keep a pod that its node has ended. A server of level 6 removes it, so its state would diverge.
    PodFinalizers,
    /// `metadata.managedFields`. A server of level 7 drops them, so its state would diverge.
    ManagedFields,
    /// Managers of the status in `metadata.managedFields`. A server of level 8 drops their subresource.
    StatusManagers,
    /// Other finalizers than `kubernetes` in the spec of a namespace. The garbage collector of level 9 does not wait for them.
    NamespaceFinalizers,
    /// Writes of a ResourceQuota's `status.hard`. A server of level 9 ignores them, so its state would diverge.
    QuotaStatus,
    /// `minReplicas: 0`. A server of level 8 does not wake a workload.
    ScaleToZero,
    /// Autoscalers of custom objects. A server of level 9 does not scale them.
    CustomScaleTargets,
    /// Changes of a bound pod's resources. A server of level 8 does not check them against the node when it applies them, so
    /// its state would diverge.
    Resize,
    /// `spec.resources`, resizes that wait for room, and the generation of a pod that fails at its binding. A server of level 11
    /// counts or refuses these differently, so its state would diverge.
    PodResources,
    /// Requests of pods with sidecars as in Kubernetes. A server of level 6 adds them up differently, and accepts bindings that
    /// others refuse.
    Sidecars,
    /// Defaults in stored objects. To a controller of level 6, a template with defaults differs from the same without them.
    Defaults,
    /// StatefulSets, DaemonSets, ControllerRevisions, CronJobs, ReplicationControllers, LimitRanges and ResourceQuotas, and
    /// bindings of pods that tolerate a cordon. A server of level 7 refuses them when it applies them.
    Workloads,
    /// A bound in bytes for the stored results of commands, and the removal of unused blobs. A server of level 10 remembers more
    /// results, and removes a blob that a plugin names, so its state would diverge.
    Retention,
    /// Plugin objects of the built-in plugins whose slots are never empty. A server of level 10 has their policies in native code,
    /// and would run them twice.
    DefaultPlugins,
    /// Plugins that name an image. A server of level 10 pulls none, and calls one that is pending or was rolled back.
    PluginImages,
    /// The import `logging` in plugins other than controllers. A server of level 10 cannot load such a plugin.
    PluginLogging,
    /// The admission contract 0.2, and grants for a group. A server of level 11 cannot load such a plugin, or allows it nothing.
    PluginReads,
    /// The ingress contract 0.2. A server or an agent of level 11 cannot load such a plugin.
    IngressRoutes,
    /// Objects without the zeros that Go leaves out. To a server of level 11 the same manifest changes such an object, which
    /// replaces its pods or is refused.
    OmittedZeros,
    /// Selectors with the values of `matchLabelKeys`. A server of level 11 refuses the same manifest as a change of such a pod.
    MergedLabelKeys,
    /// `observedGeneration` in the conditions of definitions. A server of level 11 writes none, so its state would diverge.
    ConditionGenerations,
    /// Keys that the servers share, and encrypted files. A server of level 11 takes no key, and refuses the tokens that it signs.
    Keys,
    /// Controllers that import the interface `planning` of contract 0.3. A server of level 12 cannot load them.
    ControllerPlanning,
    /// `status.watches` of plugins. A server of level 12 would leave it in place when it stores another component.
    PluginWatches,
}

impl Feature {
    /// The lowest level with this feature.
    pub fn level(self) -> u32 {
        match self {
            Feature::Standbys => 2,
            Feature::Access => 9,
            Feature::Endpoints => 8,
            Feature::Scheduling => priority::LEVEL,
            Feature::StarvationCheck | Feature::PolicyInStatus => 11,
            Feature::TopologyLabels | Feature::ClaimScopes => 11,
            Feature::Ranges => 5,
            Feature::Admission => World::Admission.level(),
            Feature::ConversionPlugins => World::Conversion.level(),
            Feature::SystemObjects => 8,
            Feature::Storage => World::Storage.level(),
            Feature::VolumeAttributes | Feature::VolumeMoves | Feature::ImageVolumes => 9,
            Feature::NfsVolumes | Feature::BlockVolumes => 11,
            Feature::DormantPods => 12,
            Feature::Aggregation | Feature::FlowControl | Feature::RuntimeClasses | Feature::ServiceRanges => 10,
            Feature::CsiSnapshots => 11,
            Feature::FurtherServiceRanges | Feature::Populators | Feature::ClearedNominations => 12,
            Feature::EphemeralContainers => 8,
            Feature::GeneratedNames => names::LEVEL,
            Feature::ManagedFields => MANAGED_FIELDS_LEVEL,
            Feature::StatusManagers => 9,
            Feature::NamespaceFinalizers => 10,
            Feature::JobSelectors => JOB_SELECTORS_LEVEL,
            Feature::EventGenerations => EVENT_GENERATION_LEVEL,
            Feature::OverduePods => OVERDUE_LEVEL,
            Feature::QuotaStatus => QUOTA_STATUS_LEVEL,
            Feature::PodFinalizers => FINALIZERS_LEVEL,
            Feature::ScaleToZero => 9,
            Feature::CustomScaleTargets => 10,
            Feature::PodResources => 12,
            Feature::Resize => RESIZE_LEVEL,
            Feature::Sidecars => SIDECARS_LEVEL,
            Feature::Defaults => 7,
            Feature::Keys | Feature::PluginReads | Feature::IngressRoutes => 12,
            Feature::Workloads => CORDON_LEVEL,
            Feature::Retention => RETENTION_LEVEL,
            Feature::DefaultPlugins | Feature::PluginImages | Feature::PluginLogging => 11,
            Feature::OmittedZeros | Feature::MergedLabelKeys | Feature::ConditionGenerations => 12,
            Feature::ControllerPlanning | Feature::PluginWatches => 13,
        }
    }
}

/// The feature level from which on each object that a plan changes gets a revision of its own. Builds below it give all of them
/// one revision, so the replicas would diverge.
pub const OWN_REVISIONS_LEVEL: u32 = 14;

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
