//! The roles and bindings that every cluster has, as far as Kubernetes' own are of use here.
use sampan_api::{ApiError, Object, rbac::Rule};
use serde_json::{Value, json};

/// The annotation of a default object. With the value `false`, the servers leave the object as it is.
pub const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

const AGGREGATE_TO: &str = "rbac.authorization.k8s.io/aggregate-to-";

/// Verbs, API groups, and resources or paths. Spaces separate the entries. Resources may end with `=NAME` for one object.
type Row = (&'static str, &'static str, &'static str);

/// In place of the API group: the row is about paths.
const PATHS: &str = "/";

const READ: &str = "get list watch";
const WRITE: &str = "create delete deletecollection patch update";
const READ_WRITE: &str = "create delete deletecollection get list patch update watch";
const READ_UPDATE: &str = "get list patch update watch";

/// The first of the two groups is the one without a name.
const EVENTS: Row = ("create patch update", " events.k8s.io", "events");

const VIEW: &[Row] = &[
    (
        READ,
        "",
        "configmaps endpoints events limitranges namespaces namespaces/status serviceaccounts",
    ),
    (
        READ,
        "",
        "bindings pods pods/log pods/status resourcequotas resourcequotas/status services services/status",
    ),
    (READ, "", "persistentvolumeclaims persistentvolumeclaims/status"),
    (
        READ,
        "",
        "replicationcontrollers replicationcontrollers/scale replicationcontrollers/status",
    ),
    (
        READ,
        "apps",
        "controllerrevisions daemonsets daemonsets/status deployments deployments/scale deployments/status",
    ),
    (
        READ,
        "apps",
        "replicasets replicasets/scale replicasets/status statefulsets statefulsets/scale statefulsets/status",
    ),
    (
        READ,
        "autoscaling",
        "horizontalpodautoscalers horizontalpodautoscalers/status",
    ),
    (READ, "batch", "cronjobs cronjobs/status jobs jobs/status"),
    (READ, "discovery.k8s.io", "endpointslices"),
    (READ, "events.k8s.io", "events"),
    // The group is gone, but the Roles of charts still name it, and an admin can only grant what it has.
    (
        READ,
        "extensions",
        "daemonsets deployments ingresses ingresses/status networkpolicies replicasets",
    ),
    (READ, "metrics.k8s.io", "nodes pods"),
    (READ, "networking.k8s.io", "ingresses ingresses/status networkpolicies"),
    (READ, "policy", "poddisruptionbudgets poddisruptionbudgets/status"),
    (
        READ,
        "resource.k8s.io",
        "resourceclaims resourceclaims/status resourceclaimtemplates",
    ),
    (READ, "scheduling.x-k8s.io", "podgroups"),
    (READ, "snapshot.storage.k8s.io", "volumesnapshots"),
];

const EDIT: &[Row] = &[
    (
        READ_WRITE,
        "",
        "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy",
    ),
    (
        WRITE,
        "",
        "configmaps events persistentvolumeclaims pods serviceaccounts services",
    ),
    (WRITE, "", "replicationcontrollers replicationcontrollers/scale"),
    ("create", "", "pods/eviction serviceaccounts/token"),
    ("impersonate", "", "serviceaccounts"),
    (
        WRITE,
        "apps",
        "daemonsets deployments deployments/scale replicasets replicasets/scale",
    ),
    (WRITE, "apps", "statefulsets statefulsets/scale"),
    (WRITE, "autoscaling", "horizontalpodautoscalers"),
    (WRITE, "batch", "cronjobs jobs"),
    (READ_WRITE, "coordination.k8s.io", "leases"),
    (WRITE, "events.k8s.io", "events"),
    (
        WRITE,
        "extensions",
        "daemonsets deployments ingresses networkpolicies replicasets",
    ),
    (WRITE, "networking.k8s.io", "ingresses networkpolicies"),
    (WRITE, "policy", "poddisruptionbudgets"),
    (WRITE, "resource.k8s.io", "resourceclaims resourceclaimtemplates"),
    (WRITE, "scheduling.x-k8s.io", "podgroups"),
    (WRITE, "snapshot.storage.k8s.io", "volumesnapshots"),
];

const ADMIN: &[Row] = &[
    ("create", "authorization.k8s.io", "localsubjectaccessreviews"),
    (READ_WRITE, "rbac.authorization.k8s.io", "rolebindings roles"),
];

/// For programs that act as a kubelet. Agents have their own, narrower rights.
const NODE: &[Row] = &[
    ("create", "authentication.k8s.io", "tokenreviews"),
    (
        "create",
        "authorization.k8s.io",
        "localsubjectaccessreviews subjectaccessreviews",
    ),
    (READ, "", "configmaps nodes pods secrets services"),
    (
        "get",
        "",
        "endpoints persistentvolumeclaims persistentvolumes serviceaccounts",
    ),
    ("create patch update", "", "events nodes"),
    (
        "patch update",
        "",
        "nodes/status persistentvolumeclaims/status pods/status",
    ),
    ("create delete", "", "pods"),
    ("create", "", "pods/eviction serviceaccounts/token"),
    ("create delete get patch update", "coordination.k8s.io", "leases"),
    (READ, "node.k8s.io", "runtimeclasses"),
    ("get", "resource.k8s.io", "resourceclaims"),
    ("deletecollection", "resource.k8s.io", "resourceslices"),
    (READ, "storage.k8s.io", "csidrivers"),
    ("create delete get patch update", "storage.k8s.io", "csinodes"),
    ("get", "storage.k8s.io", "volumeattachments"),
];

const SCHEDULER: &[Row] = &[
    (READ, "", "namespaces nodes persistentvolumeclaims persistentvolumes"),
    (READ, "", "pods replicationcontrollers services"),
    ("create", "", "bindings pods/binding"),
    ("delete", "", "pods"),
    ("patch update", "", "pods/status"),
    ("update", "", "pods/finalizers"),
    EVENTS,
    (READ, "apps", "replicasets statefulsets"),
    ("create", "authentication.k8s.io", "tokenreviews"),
    ("create", "authorization.k8s.io", "subjectaccessreviews"),
    ("create", "coordination.k8s.io", "leases"),
    ("get list update watch", "coordination.k8s.io", "leases=kube-scheduler"),
    (READ, "policy", "poddisruptionbudgets"),
    (READ, "resource.k8s.io", "deviceclasses resourceslices"),
    (READ_UPDATE, "resource.k8s.io", "resourceclaims resourceclaims/status"),
    ("create delete", "resource.k8s.io", "resourceclaims"),
    (READ, "storage.k8s.io", "csidrivers csinodes csistoragecapacities"),
    (READ, "storage.k8s.io", "volumeattachments"),
];

/// ClusterRoles without a binding, which the manifests of add-ons bind to their own accounts.
const FOR_ADD_ONS: &[(&str, &[Row])] = &[
    (
        "system:certificates.k8s.io:kube-apiserver-client-approver",
        &[(
            "approve",
            "certificates.k8s.io",
            "signers=kubernetes.io/kube-apiserver-client",
        )],
    ),
    ("system:heapster", &[(READ, "", "events namespaces nodes pods")]),
    ("system:kube-aggregator", &[(READ, "", "endpoints services")]),
    ("system:kube-dns", &[("list watch", "", "endpoints services")]),
    ("system:kube-scheduler", SCHEDULER),
    (
        "system:kubelet-api-admin",
        &[
            ("get list proxy watch", "", "nodes"),
            ("*", "", "nodes/configz nodes/healthz nodes/log nodes/metrics"),
            ("*", "", "nodes/pods nodes/proxy nodes/stats"),
        ],
    ),
    (
        "system:node-bootstrapper",
        &[(
            "create get list watch",
            "certificates.k8s.io",
            "certificatesigningrequests",
        )],
    ),
    (
        "system:node-proxier",
        &[
            ("list watch", "", "endpoints services"),
            (READ, "", "nodes"),
            EVENTS,
            ("list watch", "discovery.k8s.io", "endpointslices"),
            ("list watch", "networking.k8s.io", "servicecidrs"),
        ],
    ),
    (
        "system:volume-scheduler",
        &[
            (READ_UPDATE, "", "persistentvolumeclaims persistentvolumes"),
            (READ, "storage.k8s.io", "storageclasses"),
        ],
    ),
];

/// ClusterRoles with their rules, and the groups that a ClusterRoleBinding of the same name gives them to.
const CLUSTER_ROLES: &[(&str, &[Row], &[&str])] = &[
    (
        "cluster-admin",
        &[("*", "*", "*"), ("*", PATHS, "*")],
        &["system:masters"],
    ),
    (
        "system:auth-delegator",
        &[
            ("create", "authentication.k8s.io", "tokenreviews"),
            ("create", "authorization.k8s.io", "subjectaccessreviews"),
        ],
        &[],
    ),
    (
        "system:basic-user",
        &[
            (
                "create",
                "authorization.k8s.io",
                "selfsubjectaccessreviews selfsubjectrulesreviews",
            ),
            ("create", "authentication.k8s.io", "selfsubjectreviews"),
        ],
        &["system:authenticated"],
    ),
    (
        "system:discovery",
        &[(
            "get",
            PATHS,
            "/api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version /version/",
        )],
        &["system:authenticated"],
    ),
    (
        "system:monitoring",
        &[
            (
                "get",
                PATHS,
                "/flagz /healthz /healthz/* /livez /livez/* /metrics /metrics/slis /readyz /readyz/* /statusz",
            ),
            ("get", "", "nodes/metrics"),
        ],
        &["system:monitoring"],
    ),
    ("system:node", NODE, &[]),
    (
        "system:node-problem-detector",
        &[
            ("get", "", "nodes"),
            ("patch", "", "nodes/status"),
            ("create patch update", "", "events"),
            ("create patch update", "events.k8s.io", "events"),
        ],
        &[],
    ),
    (
        "system:persistent-volume-provisioner",
        &[
            ("create delete get list watch", "", "persistentvolumes"),
            ("get list update watch", "", "persistentvolumeclaims"),
            (READ, "storage.k8s.io", "storageclasses"),
            ("create patch update watch", "", "events"),
            ("create patch update", "events.k8s.io", "events"),
        ],
        &[],
    ),
    (
        "system:public-info-viewer",
        &[("get", PATHS, "/healthz /livez /readyz /version /version/")],
        &["system:authenticated", "system:unauthenticated"],
    ),
    (
        "system:service-account-issuer-discovery",
        &[
            (
                "get",
                PATHS,
                "/.well-known/openid-configuration /.well-known/openid-configuration/",
            ),
            ("get", PATHS, "/openid/v1/jwks /openid/v1/jwks/"),
        ],
        &["system:serviceaccounts"],
    ),
];

/// The roles for people, their own rules, and the role that includes each.
const AGGREGATED: [(&str, &[Row], Option<&str>); 3] = [
    ("view", VIEW, Some("edit")),
    ("edit", EDIT, Some("admin")),
    ("admin", ADMIN, None),
];

fn rules(rows: &[Row]) -> Vec<Rule> {
    let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
    let rule = |(verbs, group, targets): &Row| {
        let mut rule = Rule {
            verbs: words(verbs),
            ..Rule::default()
        };
        if *group == PATHS {
            rule.paths = words(targets);
        } else {
            let mut parts = targets.split('=').map(words);
            (rule.api_groups, rule.resources) = (words(group), parts.next().unwrap_or_default());
            rule.resource_names = parts.next().unwrap_or_default();
        }
        rule
    };
    rows.iter().map(rule).collect()
}

fn object(kind: &str, name: &str, part_of: Option<&str>) -> Result<Object, ApiError> {
    let mut object = Object::new(
        sampan_api::kinds::of_manifest("rbac.authorization.k8s.io/v1", kind)?,
        "",
        name,
    );
    let labels = &mut object.metadata.labels;
    labels.insert("kubernetes.io/bootstrapping".to_owned(), "rbac-defaults".to_owned());
    labels.extend(part_of.map(|role| (format!("{AGGREGATE_TO}{role}"), "true".to_owned())));
    object
        .metadata
        .annotations
        .insert(AUTOUPDATE.to_owned(), "true".to_owned());
    Ok(object)
}

/// Returns all default objects. With `fills_aggregated`, the aggregated roles have the rules of their default parts, in the
/// order in which the controller `role-aggregation` would write them. Otherwise they have none.
///
/// # Errors
/// None that a user could cause.
pub fn objects(fills_aggregated: bool) -> Result<Vec<Object>, ApiError> {
    let mut all = Vec::new();
    for (name, rows, groups) in CLUSTER_ROLES {
        all.push(object("ClusterRole", name, None)?.with_field("rules", &rules(rows)));
        let reference =
            |kind: &str, name: &str| json!({"apiGroup": sampan_api::rbac::GROUP, "kind": kind, "name": name});
        let subjects: Vec<Value> = groups.iter().map(|group| reference("Group", group)).collect();
        if !subjects.is_empty() {
            let binding = object("ClusterRoleBinding", name, None)?.with_field("subjects", &subjects);
            all.push(binding.with_field("roleRef", &reference("ClusterRole", name)));
        }
    }

    for (name, rows) in FOR_ADD_ONS {
        all.push(object("ClusterRole", name, None)?.with_field("rules", &rules(rows)));
    }

    let mut included: Vec<Row> = Vec::new();
    for (name, rows, part_of) in AGGREGATED {
        let part = object("ClusterRole", &format!("system:aggregate-to-{name}"), Some(name))?;
        all.push(part.with_field("rules", &rules(rows)));
        let selectors = json!({"clusterRoleSelectors": [{"matchLabels": {format!("{AGGREGATE_TO}{name}"): "true"}}]});
        let mut role = object("ClusterRole", name, part_of)?.with_field("aggregationRule", &selectors);
        if fills_aggregated {
            included = [rows, included.as_slice()].concat();
            role.set_field("rules", &rules(&included));
        }
        all.push(role);
    }

    let mut reader = object("Role", "extension-apiserver-authentication-reader", None)?;
    "kube-system".clone_into(&mut reader.metadata.namespace);
    let rules = rules(&[(READ, "", "configmaps=extension-apiserver-authentication")]);
    all.push(reader.with_field("rules", &rules));
    Ok(all)
}
