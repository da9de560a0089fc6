//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Asks which user a bearer token stands for. It is answered, and not stored.
    TokenReview {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The token.
        SPEC spec: TokenReviewSpec<'a> = "spec";
        /// The answer.
        STATUS status: TokenReviewStatus<'a> = "status";
    }
}

view! {
    /// Asks who the caller is. It is answered, and not stored.
    SelfSubjectReview {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The answer.
        STATUS status: SelfSubjectReviewStatus<'a> = "status";
    }
}

view! {
    /// Asks whether a user may do an action. It is answered, and not stored.
    SubjectAccessReview {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The user and the action.
        SPEC spec: SubjectAccessReviewSpec<'a> = "spec";
        /// The answer.
        STATUS status: SubjectAccessReviewStatus<'a> = "status";
    }
}

view! {
    /// Asks whether a user may do an action in the review's namespace. It is answered, and not stored.
    LocalSubjectAccessReview {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The user and the action.
        SPEC spec: SubjectAccessReviewSpec<'a> = "spec";
        /// The answer.
        STATUS status: SubjectAccessReviewStatus<'a> = "status";
    }
}

view! {
    /// Asks whether the caller may do an action. It is answered, and not stored.
    SelfSubjectAccessReview {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The action.
        SPEC spec: SelfSubjectAccessReviewSpec<'a> = "spec";
        /// The answer.
        STATUS status: SubjectAccessReviewStatus<'a> = "status";
    }
}

view! {
    /// Asks what the caller may do in a namespace. It is answered, and not stored.
    SelfSubjectRulesReview {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The namespace.
        SPEC spec: SelfSubjectRulesReviewSpec<'a> = "spec";
        /// The answer.
        STATUS status: SubjectRulesReviewStatus<'a> = "status";
    }
}

view! {
    /// A token to verify.
    TokenReviewSpec {
        /// The token must be meant for one of these; without any, for the cluster's API.
        AUDIENCES audiences: List<'a, &'a str> = "audiences";
        /// The bearer token.
        TOKEN token: &'a str = "token";
    }
}

view! {
    /// The result of verifying a token.
    TokenReviewStatus {
        /// The requested audiences that the token is meant for.
        AUDIENCES audiences: List<'a, &'a str> = "audiences";
        /// Whether the token is valid.
        AUTHENTICATED authenticated: bool = "authenticated";
        /// Why the token is not valid.
        ERROR error: &'a str = "error";
        /// The token's user.
        USER user: UserInfo<'a> = "user";
    }
}

view! {
    /// An authenticated user.
    UserInfo {
        /// Further facts about the credential, such as the pod that a token is bound to.
        EXTRA extra: Map<'a, List<'a, &'a str>> = "extra";
        /// The user's groups.
        GROUPS groups: List<'a, &'a str> = "groups";
        /// Tells the user from an earlier one of the same name.
        UID uid: &'a str = "uid";
        /// The user's name.
        USERNAME username: &'a str = "username";
    }
}

view! {
    /// The caller as the servers see it.
    SelfSubjectReviewStatus {
        /// The caller.
        USER_INFO user_info: UserInfo<'a> = "userInfo";
    }
}

view! {
    /// A user and an action.
    SubjectAccessReviewSpec {
        /// Further facts about the user's credential.
        EXTRA extra: Map<'a, List<'a, &'a str>> = "extra";
        /// The user's groups.
        GROUPS groups: List<'a, &'a str> = "groups";
        /// A request for a URL that is no resource.
        NON_RESOURCE_ATTRIBUTES non_resource_attributes: NonResourceAttributes<'a> = "nonResourceAttributes";
        /// An action on objects.
        RESOURCE_ATTRIBUTES resource_attributes: ResourceAttributes<'a> = "resourceAttributes";
        /// The user's uid.
        UID uid: &'a str = "uid";
        /// The user's name.
        USER user: &'a str = "user";
    }
}

view! {
    /// An action of the caller.
    SelfSubjectAccessReviewSpec {
        /// A request for a URL that is no resource.
        NON_RESOURCE_ATTRIBUTES non_resource_attributes: NonResourceAttributes<'a> = "nonResourceAttributes";
        /// An action on objects.
        RESOURCE_ATTRIBUTES resource_attributes: ResourceAttributes<'a> = "resourceAttributes";
    }
}

view! {
    /// A request for a URL that is no resource.
    NonResourceAttributes {
        /// The URL's path.
        PATH path: &'a str = "path";
        /// The HTTP method in lower case.
        VERB verb: &'a str = "verb";
    }
}

view! {
    /// An action on objects.
    ResourceAttributes {
        /// Narrows the action to objects with certain fields; only the right of a node to its pods depends on it.
        FIELD_SELECTOR field_selector: &'a Value = "fieldSelector";
        /// The API group; * stands for all.
        GROUP group: &'a str = "group";
        /// Narrows the action to objects with certain labels.
        LABEL_SELECTOR label_selector: &'a Value = "labelSelector";
        /// The object's name; all objects if it is empty.
        NAME name: &'a str = "name";
        /// The namespace; all namespaces if it is empty.
        NAMESPACE namespace: &'a str = "namespace";
        /// The resource's plural; * stands for all.
        RESOURCE resource: &'a str = "resource";
        /// The subresource, such as log.
        SUBRESOURCE subresource: &'a str = "subresource";
        /// The verb; * stands for all.
        VERB verb: &'a str = "verb";
        /// The version of the API group.
        VERSION version: &'a str = "version";
    }
}

view! {
    /// Whether an action is allowed.
    SubjectAccessReviewStatus {
        /// Whether the action is allowed.
        ALLOWED allowed: bool = "allowed";
        /// Whether the action is denied whatever roles allow.
        DENIED denied: bool = "denied";
        /// Why the answer may be incomplete.
        EVALUATION_ERROR evaluation_error: &'a str = "evaluationError";
        /// The binding that allows the action, or why it is not allowed.
        REASON reason: &'a str = "reason";
    }
}

view! {
    /// The namespace of a review of rules.
    SelfSubjectRulesReviewSpec {
        /// The namespace.
        NAMESPACE namespace: &'a str = "namespace";
    }
}

view! {
    /// The rules that apply to a user.
    SubjectRulesReviewStatus {
        /// Why the lists are incomplete.
        EVALUATION_ERROR evaluation_error: &'a str = "evaluationError";
        /// Whether the user has further rights.
        INCOMPLETE incomplete: bool = "incomplete";
        /// The rules for URLs that are no resources.
        NON_RESOURCE_RULES non_resource_rules: List<'a, NonResourceRule<'a>> = "nonResourceRules";
        /// The rules for objects.
        RESOURCE_RULES resource_rules: List<'a, ResourceRule<'a>> = "resourceRules";
    }
}

view! {
    /// Verbs that a user may use on URLs that are no resources.
    NonResourceRule {
        /// The paths, which may end with *.
        NON_RESOURCE_URLS non_resource_urls: List<'a, &'a str> = "nonResourceURLs";
        /// The HTTP methods in lower case.
        VERBS verbs: List<'a, &'a str> = "verbs";
    }
}

view! {
    /// Verbs that a user may use on resources.
    ResourceRule {
        /// The API groups of the resources.
        API_GROUPS api_groups: List<'a, &'a str> = "apiGroups";
        /// The names of the objects; all objects if there are none.
        RESOURCE_NAMES resource_names: List<'a, &'a str> = "resourceNames";
        /// The resources and subresources.
        RESOURCES resources: List<'a, &'a str> = "resources";
        /// The verbs.
        VERBS verbs: List<'a, &'a str> = "verbs";
    }
}
