//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A way to run pods, which they choose with runtimeClassName.
    RuntimeClass {
        /// The version of the format, node.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The runtime on the nodes: runc for containers; crun, wasm, wasmtime, wasmedge, wasmer, spin or spin-v2 for containers and Wasm modules; nvidia for both with NVIDIA's GPUs; wasm-dormant for one HTTP component that sleeps while it is idle.
        HANDLER handler: &'a str = "handler";
        /// The kind, RuntimeClass.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Resources that each pod of the class needs in addition to those of its containers.
        OVERHEAD overhead: Overhead<'a> = "overhead";
        /// The nodes that pods of the class run on.
        SCHEDULING scheduling: Scheduling<'a> = "scheduling";
    }
}

view! {
    /// Resources that a runtime needs for a pod.
    Overhead {
        /// The amounts for each pod; they become its spec.overhead.
        POD_FIXED pod_fixed: Map<'a, &'a Value> = "podFixed";
    }
}

view! {
    /// Constraints that are added to the pods of a RuntimeClass.
    Scheduling {
        /// Labels that the node must have; a pod that selects another value for one of them is refused.
        NODE_SELECTOR node_selector: Map<'a, &'a str> = "nodeSelector";
        /// Tolerations that are added to those of the pod.
        TOLERATIONS tolerations: List<'a, Toleration<'a>> = "tolerations";
    }
}
