//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// The processor time and the memory that a pod uses now; measured for each request, and not stored.
    PodMetrics {
        /// The version of the format, metrics.k8s.io/v1beta1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The containers that run.
        CONTAINERS containers: List<'a, ContainerMetrics<'a>> = "containers";
        /// The kind, PodMetrics.
        KIND kind: &'a str = "kind";
        /// Name, namespace and labels of the pod.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The end of the measurement.
        TIMESTAMP timestamp: Option<&'a str> = "timestamp";
        /// The duration of the measurement, as 500ms.
        WINDOW window: &'a str = "window";
    }
}

view! {
    /// The processor time and the memory that a node's machine uses now; measured for each request, and not stored.
    NodeMetrics {
        /// The version of the format, metrics.k8s.io/v1beta1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, NodeMetrics.
        KIND kind: &'a str = "kind";
        /// Name and labels of the node.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The end of the measurement.
        TIMESTAMP timestamp: Option<&'a str> = "timestamp";
        /// Cores as cpu, and the memory in use as memory.
        USAGE usage: Map<'a, &'a Value> = "usage";
        /// The duration of the measurement, as 500ms.
        WINDOW window: &'a str = "window";
    }
}

view! {
    /// The processor time and the memory that a container uses.
    ContainerMetrics {
        /// The container's name.
        NAME name: &'a str = "name";
        /// Cores as cpu, and the working set as memory.
        USAGE usage: Map<'a, &'a Value> = "usage";
    }
}
