//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Assigns the requests that match its rules to a priority level.
    FlowSchema {
        /// The version of the format, flowcontrol.apiserver.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, FlowSchema.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: FlowSchemaSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: FlowSchemaStatus<'a> = "status";
    }
}

view! {
    /// A share of the requests that a server handles at once.
    PriorityLevelConfiguration {
        /// The version of the format, flowcontrol.apiserver.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, PriorityLevelConfiguration.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: PriorityLevelConfigurationSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: PriorityLevelConfigurationStatus<'a> = "status";
    }
}

view! {
    /// The requests of a FlowSchema, and their priority level.
    FlowSchemaSpec {
        /// How the requests are divided into flows; without it, they are one flow.
        DISTINGUISHER_METHOD distinguisher_method: FlowDistinguisherMethod<'a> = "distinguisherMethod";
        /// From 1 to 10000; of the schemas that match a request, the one with the lowest number applies.
        MATCHING_PRECEDENCE matching_precedence: i64 = "matchingPrecedence" or 1000;
        /// The priority level of the requests.
        PRIORITY_LEVEL_CONFIGURATION priority_level_configuration: PriorityLevelConfigurationReference<'a> = "priorityLevelConfiguration";
        /// A request matches the schema if it matches one of these.
        RULES rules: List<'a, PolicyRulesWithSubjects<'a>> = "rules";
    }
}

view! {
    /// How requests are divided into flows.
    FlowDistinguisherMethod {
        /// ByUser or ByNamespace.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// Names a priority level.
    PriorityLevelConfigurationReference {
        /// The name of the PriorityLevelConfiguration.
        NAME name: &'a str = "name";
    }
}

view! {
    /// Matches the requests of one of the subjects that match one of the rules.
    PolicyRulesWithSubjects {
        /// Rules for paths that are no resources.
        NON_RESOURCE_RULES non_resource_rules: List<'a, NonResourcePolicyRule<'a>> = "nonResourceRules";
        /// Rules for resources.
        RESOURCE_RULES resource_rules: List<'a, ResourcePolicyRule<'a>> = "resourceRules";
        /// The users, groups and ServiceAccounts.
        SUBJECTS subjects: List<'a, FlowSubject<'a>> = "subjects";
    }
}

view! {
    /// Matches requests for paths that are no resources.
    NonResourcePolicyRule {
        /// Paths, which may end with /*; * alone matches all.
        NON_RESOURCE_URLS non_resource_urls: List<'a, &'a str> = "nonResourceURLs";
        /// Verbs; * alone matches all.
        VERBS verbs: List<'a, &'a str> = "verbs";
    }
}

view! {
    /// Matches requests for resources.
    ResourcePolicyRule {
        /// API groups; * alone matches all.
        API_GROUPS api_groups: List<'a, &'a str> = "apiGroups";
        /// Whether requests without a namespace match.
        CLUSTER_SCOPE cluster_scope: bool = "clusterScope";
        /// Namespaces; * matches all, but no request without one.
        NAMESPACES namespaces: List<'a, &'a str> = "namespaces";
        /// Resources, such as pods or pods/log; * alone matches all.
        RESOURCES resources: List<'a, &'a str> = "resources";
        /// Verbs; * alone matches all.
        VERBS verbs: List<'a, &'a str> = "verbs";
    }
}

view! {
    /// The sender of a request.
    FlowSubject {
        /// The group, for the kind Group.
        GROUP group: GroupSubject<'a> = "group";
        /// User, Group or ServiceAccount.
        KIND kind: &'a str = "kind";
        /// The account, for the kind ServiceAccount.
        SERVICE_ACCOUNT service_account: ServiceAccountSubject<'a> = "serviceAccount";
        /// The user, for the kind User.
        USER user: UserSubject<'a> = "user";
    }
}

view! {
    /// A group of users.
    GroupSubject {
        /// The group's name; * matches all.
        NAME name: &'a str = "name";
    }
}

view! {
    /// ServiceAccounts of a namespace.
    ServiceAccountSubject {
        /// The account's name; * matches all.
        NAME name: &'a str = "name";
        /// The account's namespace.
        NAMESPACE namespace: &'a str = "namespace";
    }
}

view! {
    /// A user.
    UserSubject {
        /// The user's name; * matches all.
        NAME name: &'a str = "name";
    }
}

view! {
    /// The observed state of a FlowSchema.
    FlowSchemaStatus {
        /// Dangling is True while the priority level does not exist.
        CONDITIONS conditions: List<'a, FlowSchemaCondition<'a>> = "conditions";
    }
}

view! {
    /// One aspect of the state of a FlowSchema.
    FlowSchemaCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// Why it has this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as Dangling.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// The limits of a priority level.
    PriorityLevelConfigurationSpec {
        /// The settings for the type Exempt.
        EXEMPT exempt: ExemptPriorityLevelConfiguration<'a> = "exempt";
        /// The settings for the type Limited.
        LIMITED limited: LimitedPriorityLevelConfiguration<'a> = "limited";
        /// Exempt, whose requests never wait, or Limited.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// The share of a level whose requests never wait.
    ExemptPriorityLevelConfiguration {
        /// The part of its seats that other levels may borrow, from 0 to 100.
        LENDABLE_PERCENT lendable_percent: i64 = "lendablePercent" or 0;
        /// Its share of the server's seats, which the other levels do not get.
        NOMINAL_CONCURRENCY_SHARES nominal_concurrency_shares: i64 = "nominalConcurrencyShares" or 0;
    }
}

view! {
    /// The share of a level, and the handling of requests beyond it.
    LimitedPriorityLevelConfiguration {
        /// The seats that it may borrow, in percent of its own; without it, there is no limit.
        BORROWING_LIMIT_PERCENT borrowing_limit_percent: Option<i64> = "borrowingLimitPercent";
        /// The part of its seats that other levels may borrow, from 0 to 100.
        LENDABLE_PERCENT lendable_percent: i64 = "lendablePercent" or 0;
        /// The handling of requests that find no free seat.
        LIMIT_RESPONSE limit_response: LimitResponse<'a> = "limitResponse";
        /// Its share of the server's seats, relative to the sum of all levels.
        NOMINAL_CONCURRENCY_SHARES nominal_concurrency_shares: i64 = "nominalConcurrencyShares" or 30;
    }
}

view! {
    /// The handling of requests that find no free seat.
    LimitResponse {
        /// The queues, for the type Queue.
        QUEUING queuing: QueuingConfiguration<'a> = "queuing";
        /// Queue or Reject.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// The queues of a priority level.
    QueuingConfiguration {
        /// The number of queues that each flow may use; a request joins the shortest.
        HAND_SIZE hand_size: i64 = "handSize" or 8;
        /// The most requests that wait in one queue; further ones are rejected.
        QUEUE_LENGTH_LIMIT queue_length_limit: i64 = "queueLengthLimit" or 50;
        /// The number of queues.
        QUEUES queues: i64 = "queues" or 64;
    }
}

view! {
    /// The observed state of a priority level.
    PriorityLevelConfigurationStatus {
        /// Aspects of its state.
        CONDITIONS conditions: List<'a, PriorityLevelConfigurationCondition<'a>> = "conditions";
    }
}

view! {
    /// One aspect of the state of a priority level.
    PriorityLevelConfigurationCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// Why it has this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as ConcurrencyShared.
        TYPE type_: &'a str = "type";
    }
}
