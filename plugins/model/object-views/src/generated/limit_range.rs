//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Defaults and bounds for the resources of single containers, pods and claims in a namespace.
    LimitRange {
        /// The version of the format, v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, LimitRange.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: LimitRangeSpec<'a> = "spec";
    }
}

view! {
    /// The desired state of a LimitRange.
    LimitRangeSpec {
        /// The defaults and bounds, with at most one item for each type.
        LIMITS limits: List<'a, LimitRangeItem<'a>> = "limits";
    }
}

view! {
    /// Defaults and bounds for one type.
    LimitRangeItem {
        /// The limits of a container that has none; without it, max.
        DEFAULT default: Map<'a, &'a Value> = "default";
        /// The requests of a container that has none; without it, default or else min.
        DEFAULT_REQUEST default_request: Map<'a, &'a Value> = "defaultRequest";
        /// The highest limits; for a claim, the highest request.
        MAX max: Map<'a, &'a Value> = "max";
        /// How many times its request a limit may be.
        MAX_LIMIT_REQUEST_RATIO max_limit_request_ratio: Map<'a, &'a Value> = "maxLimitRequestRatio";
        /// The lowest requests.
        MIN min: Map<'a, &'a Value> = "min";
        /// Container, Pod or PersistentVolumeClaim.
        TYPE type_: &'a str = "type";
    }
    TYPE_CONTAINER = "Container";
    TYPE_PERSISTENT_VOLUME_CLAIM = "PersistentVolumeClaim";
    TYPE_POD = "Pod";
}
