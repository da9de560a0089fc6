//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Rights in one namespace, which RoleBindings grant.
    Role {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The actions that the role allows.
        RULES rules: List<'a, PolicyRule<'a>> = "rules";
    }
}

view! {
    /// Rights that a ClusterRoleBinding grants in the whole cluster, and a RoleBinding in its namespace.
    ClusterRole {
        /// Selects the ClusterRoles whose rules the servers copy into this one, in place of its own.
        AGGREGATION_RULE aggregation_rule: AggregationRule<'a> = "aggregationRule";
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The actions that the role allows.
        RULES rules: List<'a, PolicyRule<'a>> = "rules";
    }
}

view! {
    /// Grants a Role or a ClusterRole in one namespace.
    RoleBinding {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The role, which cannot change.
        ROLE_REF role_ref: RoleRef<'a> = "roleRef";
        /// The users, groups and ServiceAccounts that get the role.
        SUBJECTS subjects: List<'a, Subject<'a>> = "subjects";
    }
}

view! {
    /// Grants a ClusterRole in the whole cluster.
    ClusterRoleBinding {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The ClusterRole, which cannot change.
        ROLE_REF role_ref: RoleRef<'a> = "roleRef";
        /// The users, groups and ServiceAccounts that get the role.
        SUBJECTS subjects: List<'a, Subject<'a>> = "subjects";
    }
}

view! {
    /// The ClusterRoles that make up another one.
    AggregationRule {
        /// A ClusterRole is included if one of these selects it.
        CLUSTER_ROLE_SELECTORS cluster_role_selectors: List<'a, LabelSelector<'a>> = "clusterRoleSelectors";
    }
}

view! {
    /// Allows verbs on resources, or on URLs that are no resources.
    PolicyRule {
        /// The API groups of the resources; "" is the core group, and * stands for all.
        API_GROUPS api_groups: List<'a, &'a str> = "apiGroups";
        /// Paths such as /metrics, which may end with *; only a ClusterRoleBinding grants them.
        NON_RESOURCE_URLS non_resource_urls: List<'a, &'a str> = "nonResourceURLs";
        /// The names of the objects; all objects if there are none.
        RESOURCE_NAMES resource_names: List<'a, &'a str> = "resourceNames";
        /// Plurals such as pods, or subresources such as pods/log and */scale; * stands for all.
        RESOURCES resources: List<'a, &'a str> = "resources";
        /// Verbs such as get, list, watch, create, update, patch and delete; * stands for all.
        VERBS verbs: List<'a, &'a str> = "verbs";
    }
}

view! {
    /// Names the role of a binding.
    RoleRef {
        /// The API group of roles.
        API_GROUP api_group: &'a str = "apiGroup" or "rbac.authorization.k8s.io";
        /// Role or ClusterRole.
        KIND kind: &'a str = "kind";
        /// The role's name.
        NAME name: &'a str = "name";
    }
}

view! {
    /// A user, a group or a ServiceAccount.
    Subject {
        /// Empty for a ServiceAccount, else rbac.authorization.k8s.io.
        API_GROUP api_group: &'a str = "apiGroup";
        /// User, Group or ServiceAccount.
        KIND kind: &'a str = "kind";
        /// The subject's name.
        NAME name: &'a str = "name";
        /// The namespace of a ServiceAccount; without one, that of the RoleBinding.
        NAMESPACE namespace: &'a str = "namespace";
    }
}
