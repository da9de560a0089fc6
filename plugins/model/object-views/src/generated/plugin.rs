//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A WebAssembly component that makes decisions for the cluster.
    Plugin {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Plugin.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: PluginSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: PluginStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a Plugin.
    PluginSpec {
        /// The plugin's configuration, in a format of its own.
        CONFIG config: &'a Value = "config";
        /// The digest of the component (sha256), whose bytes are uploaded with sampan plugin load. With an image, the cluster sets it, and refuses another one.
        DIGEST digest: &'a str = "digest";
        /// What a controller may read and write, or an admission plugin read, as in read:pods; what a storage driver may mount, as in mount:nfs.
        GRANTS grants: List<'a, &'a str> = "grants";
        /// The OCI artifact that has the component, with a tag or a digest. The leader pulls it once.
        IMAGE image: &'a str = "image";
        /// Secrets with credentials for the registry of the image, tried in this order.
        IMAGE_PULL_SECRETS image_pull_secrets: List<'a, PluginPullSecret<'a>> = "imagePullSecrets";
        /// How much a controller may write before it is slowed down.
        LIMITS limits: WriteLimits<'a> = "limits";
        /// Whether the plugin is not called (Standby), decides (Active), is only compared (Shadow), or is the one that a rollback activates (LastGood).
        MODE mode: &'a str = "mode" or "Standby";
        /// Set by the cluster while a plugin with an image stays out of its slot after a rollback.
        ROLLED_BACK rolled_back: Option<bool> = "rolledBack";
        /// The role that the plugin fills: for a scheduler its name in pods, for an IPAM plugin ipam, otherwise the plugin's name.
        SLOT slot: &'a str = "slot";
        /// The plugin's contract, such as scheduler or controller. `sampan plugin load --help` lists all.
        WORLD world: &'a str = "world" or "scheduler";
    }
}

view! {
    /// A Secret of the type kubernetes.io/dockerconfigjson.
    PluginPullSecret {
        /// The name of the Secret.
        NAME name: &'a str = "name";
        /// The namespace of the Secret.
        NAMESPACE namespace: &'a str = "namespace";
    }
}

view! {
    /// How much a controller may write before it is slowed down.
    WriteLimits {
        /// How many objects it may create within ten minutes, less those that it deletes.
        CREATIONS creations: i64 = "creations" or 20000;
        /// How often it may write one object within a minute.
        WRITES_PER_OBJECT writes_per_object: i64 = "writesPerObject" or 1000;
    }
}

view! {
    /// The observed state of a Plugin.
    PluginStatus {
        /// Whether the plugin decides, and which objects it fails on or writes too often.
        CONDITIONS conditions: List<'a, PluginCondition<'a>> = "conditions";
        /// The digest of the manifest that the component was pulled by.
        IMAGE_DIGEST image_digest: &'a str = "imageDigest";
        /// The reason of the phase.
        MESSAGE message: &'a str = "message";
        /// The name that the component gives itself.
        NAME name: &'a str = "name";
        /// The generation of the spec that the cluster uses.
        OBSERVED_GENERATION observed_generation: Option<i64> = "observedGeneration";
        /// Pending until its image is pulled, Ready, or Failed after repeated failures and while it cannot be loaded.
        PHASE phase: &'a str = "phase";
        /// How many of a scheduler's bindings were refused for a reason that it knew.
        REFUSED_BINDINGS refused_bindings: Option<i64> = "refusedBindings";
        /// The size of the component in bytes.
        SIZE size: Option<i64> = "size";
        /// What the component says that it does.
        SUMMARY summary: &'a str = "summary";
        /// The version that the component gives itself.
        VERSION version: &'a str = "version";
        /// The resources that a network or ingress plugin watches, and that all nodes may read while it runs; the resources in the rules of an admission plugin.
        WATCHES watches: List<'a, &'a str> = "watches";
    }
}

builder! {
    PluginStatusBuilder of PluginStatus {
        conditions: [PluginConditionBuilder] = "conditions";
        image_digest: String = "imageDigest";
        message: String = "message";
        name: String = "name";
        observed_generation: i64 = "observedGeneration";
        phase: String = "phase";
        refused_bindings: i64 = "refusedBindings";
        size: i64 = "size";
        summary: String = "summary";
        version: String = "version";
        watches: [String] = "watches";
    }
}

view! {
    /// One aspect of a Plugin's state.
    PluginCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// An explanation for users.
        MESSAGE message: &'a str = "message";
        /// The reason in one word, for programs.
        REASON reason: &'a str = "reason";
        /// True or False.
        STATUS status: &'a str = "status";
        /// AccessDenied, Active, LoadFailed, ObjectsSetAside, PullFailed, RolledBack, TagMoved or Throttled.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    PluginConditionBuilder of PluginCondition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}
