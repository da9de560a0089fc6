//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A request for a certificate, which a signer issues after it has been approved.
    CertificateSigningRequest {
        /// The version of the format, certificates.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, CertificateSigningRequest.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The request; it cannot be changed.
        SPEC spec: CertificateSigningRequestSpec<'a> = "spec";
        /// The decision and the certificate.
        STATUS status: CertificateSigningRequestStatus<'a> = "status";
    }
}

view! {
    /// A request for a certificate, and the user who made it.
    CertificateSigningRequestSpec {
        /// The wanted lifetime of the certificate, 600 or more; the signer may choose another.
        EXPIRATION_SECONDS expiration_seconds: Option<i64> = "expirationSeconds";
        /// Further attributes of the user; the server sets them.
        EXTRA extra: Map<'a, List<'a, &'a str>> = "extra";
        /// The groups of the user; the server sets them.
        GROUPS groups: List<'a, &'a str> = "groups";
        /// A PKCS#10 request in a PEM block of the type CERTIFICATE REQUEST.
        REQUEST request: &'a str = "request";
        /// The signer that is asked, such as kubernetes.io/kube-apiserver-client.
        SIGNER_NAME signer_name: &'a str = "signerName";
        /// The id of the user; the server sets it.
        UID uid: &'a str = "uid";
        /// The wanted key usages, such as digital signature and client auth.
        USAGES usages: List<'a, &'a str> = "usages";
        /// The name of the user; the server sets it.
        USERNAME username: &'a str = "username";
    }
}

view! {
    /// The decision on a request, and its result.
    CertificateSigningRequestStatus {
        /// The issued certificate and its intermediates in PEM; the signer sets it once.
        CERTIFICATE certificate: &'a str = "certificate";
        /// Approved, Denied or Failed.
        CONDITIONS conditions: List<'a, CertificateSigningRequestCondition<'a>> = "conditions";
    }
}

builder! {
    CertificateSigningRequestStatusBuilder of CertificateSigningRequestStatus {
        certificate: String = "certificate";
        conditions: [CertificateSigningRequestConditionBuilder] = "conditions";
    }
}

view! {
    /// One aspect of the state of a request for a certificate.
    CertificateSigningRequestCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// When the condition was last written.
        LAST_UPDATE_TIME last_update_time: Option<&'a str> = "lastUpdateTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// Why it has this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as Approved.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    CertificateSigningRequestConditionBuilder of CertificateSigningRequestCondition {
        last_transition_time: String = "lastTransitionTime";
        last_update_time: String = "lastUpdateTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}
