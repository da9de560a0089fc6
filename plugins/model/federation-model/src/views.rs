//! Views of a federation's kinds, and of the lists that Kubernetes' API returns. They have only the fields that are read.
//!
//! The specs have schemas in `kernel/cli/commands/src/federation/definitions.yaml`. The statuses have none.
use crate::object_id;
use object_views::{Condition, List, metadata_of};
use serde_json::Value;

object_views::declare! {
    /// A member of the federation.
    ManagedCluster {
        spec: ManagedClusterSpec<'a>;
        status: ManagedClusterStatus<'a>;
    }

    /// The settings of the member's last join.
    ManagedClusterSpec {
        /// The uid of the member's namespace kube-system.
        id: &'a str;
        api_endpoint: &'a str = "apiEndpoint";
        period_seconds: i64 = "periodSeconds";
        /// Further resources that the hub may write.
        allow: List<'a, &'a str>;
        /// The only namespaces whose objects the member gets; empty for all.
        namespaces: List<'a, &'a str>;
    }

    ManagedClusterStatus {
        conditions: List<'a, Condition<'a>>;
        /// The controller's time in milliseconds, which the worker copies to `pong`.
        ping: i64;
        pong: Option<i64>;
        resource_summary: ResourceSummary<'a> = "resourceSummary";
    }

    /// The sums over a member's nodes and over their pods, as maps of quantities.
    ResourceSummary {
        allocatable: &'a Value;
        allocated: &'a Value;
    }
}

impl ManagedClusterSpec<'_> {
    /// Returns whether the member may get the objects of a namespace.
    pub fn is_joined_for(self, namespace: &str) -> bool {
        self.namespaces().is_empty() || self.namespaces().contains(namespace)
    }
}

object_views::declare! {
    /// Selects objects of its namespace, and says to which members they go.
    PropagationPolicy {
        spec: PropagationPolicySpec<'a>;
        status: PropagationPolicyStatus<'a>;
    }

    /// The part of the spec that also counts for other policies. Only the controller reads the rest.
    PropagationPolicySpec {
        resource_selectors: List<'a, ResourceSelector<'a>> = "resourceSelectors";
    }

    ResourceSelector {
        api_version: &'a str = "apiVersion";
        kind: &'a str;
        name: Option<&'a str>;
        label_selector: &'a Value = "labelSelector";
    }

    PropagationPolicyStatus {
        observed_generation: Option<i64> = "observedGeneration";
        replicas: i64;
        ready_replicas: i64 = "readyReplicas";
        clusters: List<'a, ClusterShare<'a>>;
        conditions: List<'a, Condition<'a>>;
        observed_objects: List<'a, ObservedObject<'a>> = "observedObjects";
        placed_replicas: List<'a, PlacedReplicas<'a>> = "placedReplicas";
    }

    /// A member's part in a policy.
    ClusterShare {
        name: &'a str;
        state: &'a str;
        replicas: i64;
        ready_replicas: i64 = "readyReplicas";
    }

    /// The version of an object that the status of a policy is about.
    ObservedObject {
        resource: &'a str;
        name: &'a str;
        generation: &'a Value;
    }

    /// The replicas that a workload had when its Works were written.
    PlacedReplicas {
        /// The [`object_id`] of the workload.
        object: &'a str;
        replicas: i64;
    }
}

object_views::declare! {
    /// The objects of one policy for one member. The controller writes the spec, and the worker the status.
    Work {
        spec: WorkSpec<'a>;
        status: WorkStatus<'a>;
    }

    WorkSpec {
        manifests: List<'a, &'a Value>;
        objects: WorkObjects<'a>;
        /// The names of all members that the policy selects.
        selected_members: List<'a, &'a str> = "selectedMembers";
        /// Other members run all or some of the replicas of this one.
        evicted: bool;
    }

    /// Why a Work has its objects, which are named by their [`object_id`].
    WorkObjects {
        /// A selector has matched them.
        selected: List<'a, &'a str>;
        /// Selected objects need them.
        dependencies: List<'a, &'a str>;
        /// Dependencies that the member may have itself.
        optional: List<'a, &'a str>;
        /// They stay until they are replaced and unused.
        retained: List<'a, &'a str>;
        /// Pods of this Work may use them.
        in_use: List<'a, &'a str> = "inUse";
    }

    WorkStatus {
        observed_generation: Option<i64> = "observedGeneration";
        manifests: List<'a, ObjectReport<'a>>;
    }

    /// The worker's report on one object. It also names the object as a manifest does, and has the conditions of a workload.
    ObjectReport {
        /// The counts in the object's status; null until the worker has read the object.
        status: &'a Value;
        /// The member's controller has seen the manifest.
        current: bool;
    }
}

impl<'a> WorkSpec<'a> {
    /// Returns the manifest with an [`object_id`]; null if there is none.
    pub fn manifest(self, id: &str) -> &'a Value {
        find(self.manifests().as_slice(), id)
    }
}

impl<'a> WorkStatus<'a> {
    /// Returns the report on the object with an [`object_id`], which is not set if there is none.
    pub fn report(self, id: &str) -> ObjectReport<'a> {
        ObjectReport::new(find(self.manifests().as_slice(), id))
    }
}

fn find<'a>(objects: &'a [Value], id: &str) -> &'a Value {
    // The name rules most objects out without an allocation.
    let has_id = |object: &&Value| id.ends_with(metadata_of(object).name()) && object_id(object) == id;
    objects.iter().find(has_id).unwrap_or(&Value::Null)
}

object_views::declare! {
    /// One page of the objects of any kind.
    ObjectList {
        metadata: ListMeta<'a>;
        items: List<'a, &'a Value>;
    }

    ListMeta {
        resource_version: &'a str = "resourceVersion";
        /// Empty on the last page.
        continue_token: &'a str = "continue";
    }
}
