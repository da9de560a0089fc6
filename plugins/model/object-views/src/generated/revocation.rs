//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Makes the cluster refuse certificates; `sampan certificate revoke` creates one.
    Revocation {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Revocation.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Which certificates are refused, and why.
        SPEC spec: RevocationSpec<'a> = "spec";
    }
}

view! {
    /// The certificates that are refused.
    RevocationSpec {
        /// When all of the certificates have ended, and the object may be removed.
        EXPIRATION_TIMESTAMP expiration_timestamp: Option<&'a str> = "expirationTimestamp";
        /// Only certificates of a lower generation are refused; those without a lineage have the generation 0.
        GENERATION generation: i64 = "generation";
        /// If set, only the certificates of this lineage are refused.
        LINEAGE lineage: &'a str = "lineage";
        /// The number in Raft of a removed server, which is refused once Raft has removed it, too.
        MEMBER member: Option<i64> = "member";
        /// A text for users.
        REASON reason: &'a str = "reason";
        /// The user that the certificates name.
        USER user: &'a str = "user";
    }
}
