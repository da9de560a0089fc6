//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// The server of one version of an API group; the name is VERSION.GROUP.
    APIService {
        /// The version of the format, apiregistration.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, APIService.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The group and version, and how to reach their server.
        SPEC spec: APIServiceSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: APIServiceStatus<'a> = "status";
    }
}

view! {
    /// A version of an API group, and how to reach its server.
    APIServiceSpec {
        /// The authorities, in PEM, that the certificate of the server is checked against.
        CA_BUNDLE ca_bundle: &'a str = "caBundle";
        /// The API group.
        GROUP group: &'a str = "group";
        /// The least priority of the group in discovery; clients prefer groups with higher ones.
        GROUP_PRIORITY_MINIMUM group_priority_minimum: i64 = "groupPriorityMinimum";
        /// Whether the certificate of the server is accepted without a check.
        INSECURE_SKIP_TLS_VERIFY insecure_skip_tls_verify: bool = "insecureSkipTLSVerify";
        /// The Service of the server; without one, the cluster's own servers answer.
        SERVICE service: APIServiceReference<'a> = "service";
        /// The version, such as v1.
        VERSION version: &'a str = "version";
        /// The priority of the version within its group; clients prefer versions with higher ones.
        VERSION_PRIORITY version_priority: i64 = "versionPriority";
    }
}

view! {
    /// The Service in front of an API server.
    APIServiceReference {
        /// The Service's name.
        NAME name: &'a str = "name";
        /// The Service's namespace.
        NAMESPACE namespace: &'a str = "namespace";
        /// The Service's port, which speaks HTTPS.
        PORT port: i64 = "port" or 443;
    }
}

view! {
    /// The observed state of an APIService.
    APIServiceStatus {
        /// Available says whether the server answers.
        CONDITIONS conditions: List<'a, APIServiceCondition<'a>> = "conditions";
    }
}

builder! {
    APIServiceStatusBuilder of APIServiceStatus {
        conditions: [APIServiceConditionBuilder] = "conditions";
    }
}

view! {
    /// One aspect of the state of an APIService.
    APIServiceCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// Why it has this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as Available.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    APIServiceConditionBuilder of APIServiceCondition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}
