//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A claim that its holder renews, for leader election and for the heartbeats of nodes.
    Lease {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The holder, and how long the claim lasts.
        SPEC spec: LeaseSpec<'a> = "spec";
    }
}

view! {
    /// The holder of a Lease, and how long the claim lasts.
    LeaseSpec {
        /// When the holder took it.
        ACQUIRE_TIME acquire_time: Option<&'a str> = "acquireTime";
        /// The name of the holder.
        HOLDER_IDENTITY holder_identity: Option<&'a str> = "holderIdentity";
        /// How long others wait after the last renewal before they take it.
        LEASE_DURATION_SECONDS lease_duration_seconds: Option<i64> = "leaseDurationSeconds";
        /// How often the holder has changed.
        LEASE_TRANSITIONS lease_transitions: Option<i64> = "leaseTransitions";
        /// The candidate to which the holder should give way.
        PREFERRED_HOLDER preferred_holder: Option<&'a str> = "preferredHolder";
        /// When the holder last renewed it.
        RENEW_TIME renew_time: Option<&'a str> = "renewTime";
        /// How the servers choose the holder.
        STRATEGY strategy: Option<&'a str> = "strategy";
    }
}
