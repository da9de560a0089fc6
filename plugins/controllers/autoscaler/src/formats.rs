//! Views of what the servers tell the controller, and of its own history. `docs/internals/autoscaling.md` has the formats.
use sampan_sdk::{
    Value,
    views::{List, Map},
};

sampan_sdk::views::declare! {
    /// The leader's latest measurement of an autoscaler's metrics.
    Sample {
        since_ms: i64 = "sinceMs";
        at_ms: i64 = "atMs";
        next_ms: i64 = "nextMs";
        /// Another autoscaler that selects the same pods.
        shared_with: Option<&'a str> = "sharedWith";
        /// In the order of `spec.metrics`.
        metrics: List<'a, Measured<'a>>;
    }

    Measured {
        /// The values in thousandths, by the uid of their pod.
        pods: Map<'a, &'a Value>;
        /// The reason for the first missing value.
        problem: Option<&'a str>;
    }

    /// The subresource `scale` of a custom object.
    Scale {
        resource: &'a str;
        replicas_path: &'a str = "replicasPath";
        problem: Option<&'a str>;
    }

    StoredHistory {
        recommended: Option<i64>;
        replaced: List<'a, StoredEntry<'a>>;
        changes: List<'a, StoredEntry<'a>>;
        written_ms: i64 = "writtenMs";
    }

    StoredEntry {
        replicas: Option<i64>;
        at_ms: Option<i64> = "atMs";
    }
}

/// Returns a time of these formats. A negative one counts as absent.
pub fn millis(time: i64) -> u64 {
    time.try_into().unwrap_or_default()
}
