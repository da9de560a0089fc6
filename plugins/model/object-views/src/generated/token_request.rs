//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Asks for a token of a ServiceAccount, as its subresource token. It is answered, and not stored.
    TokenRequest {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The token's audiences, lifetime and object.
        SPEC spec: TokenRequestSpec<'a> = "spec";
        /// The answer.
        STATUS status: TokenRequestStatus<'a> = "status";
    }
}

view! {
    /// A name under which pods run.
    ServiceAccount {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// Whether its pods get a token for the API, unless they say so themselves; without a value, they do.
        AUTOMOUNT_SERVICE_ACCOUNT_TOKEN automount_service_account_token: Option<bool> = "automountServiceAccountToken";
        /// The Secrets with the credentials to pull images, which new pods get unless they name their own.
        IMAGE_PULL_SECRETS image_pull_secrets: List<'a, LocalObjectReference<'a>> = "imagePullSecrets";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The only Secrets that these pods may use, if the annotation kubernetes.io/enforce-mountable-secrets is "true".
        SECRETS secrets: List<'a, ObjectReference<'a>> = "secrets";
    }
}

view! {
    /// The properties of a requested token.
    TokenRequestSpec {
        /// Claims that the server is asked to attest.
        ATTESTATIONS attestations: Map<'a, List<'a, &'a str>> = "attestations";
        /// The recipients that the token is meant for; without any, the cluster's API.
        AUDIENCES audiences: List<'a, &'a str> = "audiences";
        /// The object with whose deletion the token ends.
        BOUND_OBJECT_REF bound_object_ref: BoundObjectReference<'a> = "boundObjectRef";
        /// The token's lifetime, at least 600; without one, an hour.
        EXPIRATION_SECONDS expiration_seconds: Option<i64> = "expirationSeconds";
    }
}

view! {
    /// Names the object that a token is bound to.
    BoundObjectReference {
        /// The object's group and version, v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// Pod, Secret or Node.
        KIND kind: &'a str = "kind";
        /// The object's name.
        NAME name: &'a str = "name";
        /// The uid that the object must have.
        UID uid: &'a str = "uid";
    }
}

view! {
    /// An issued token.
    TokenRequestStatus {
        /// The end of the token's lifetime.
        EXPIRATION_TIMESTAMP expiration_timestamp: Option<&'a str> = "expirationTimestamp";
        /// The bearer token.
        TOKEN token: &'a str = "token";
    }
}
