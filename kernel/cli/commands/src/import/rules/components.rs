//! Leaves out the add-ons whose work Sampan does itself, such as CoreDNS and the network plugin.
use super::{
    clean::defined_kind,
    programs::{INGRESS_NGINX, TRAEFIK, program},
};
use crate::import::{
    guard::GATEWAY_API,
    item::{Fate, Item},
    plan::{ImportPlan, Keep, Section},
};
use sampan_api::views::{PodSpec, ServiceSpec};
use std::collections::{BTreeMap, HashMap, HashSet};

pub const K3S: &str = "k3s";
pub const CILIUM: &str = "Cilium";

struct Component {
    name: &'static str,
    /// The beginnings of the names, and of the values of `LABELS`, by which its objects are known.
    marks: &'static [&'static str],
    /// Its groups of custom kinds.
    groups: &'static [&'static str],
    /// Whether an installation outside `kube-system` is an application like any other.
    is_only_of_system: bool,
    instead: &'static str,
}

const fn component(
    name: &'static str,
    marks: &'static [&'static str],
    groups: &'static [&'static str],
    is_only_of_system: bool,
    instead: &'static str,
) -> Component {
    Component {
        name,
        marks,
        groups,
        is_only_of_system,
        instead,
    }
}

const NETWORK: &str = "Sampan has its own encrypted network, with NetworkPolicies";
const PROXY: &str = "every node serves Ingresses";

#[rustfmt::skip]
static COMPONENTS: [Component; 14] = [
    component("CoreDNS", &["coredns", "kube-dns", "node-local-dns"], &[], true, "every node serves DNS"),
    component("kube-proxy", &["kube-proxy"], &[], true, "every node serves Services"),
    component("metrics-server", &["metrics-server"], &[], false, "the servers have the metrics of pods and nodes"),
    component("local-path-provisioner", &["local-path-provisioner", "local-path-config"], &[], false, "the storage plugin `local` provisions directories"),
    component("ServiceLB", &["svclb"], &[], true, "Services of the type LoadBalancer get the nodes' addresses"),
    component("Flannel", &["flannel", "kube-flannel"], &[], false, NETWORK),
    component(CILIUM, &["cilium", "hubble"], &["cilium.io"], false, NETWORK),
    component("Calico", &["calico", "tigera-operator"], &["projectcalico.org", "operator.tigera.io"], false, NETWORK),
    component("Antrea", &["antrea"], &["antrea.io"], true, NETWORK),
    component("Multus", &["multus", "kube-multus"], &[], false, "pods have one interface, and Sampan runs no CNI plugins"),
    component("system-upgrade-controller", &["system-upgrade"], &["upgrade.cattle.io"], false, "it would install k3s on the nodes"),
    component(TRAEFIK, &["traefik"], &["traefik.io", "traefik.containo.us"], true, PROXY),
    component(INGRESS_NGINX, &["ingress-nginx"], &[], false, PROXY),
    component(K3S, &[], &["k3s.cattle.io", "helm.cattle.io"], true, "Sampan needs none of its add-ons, roles and records"),
];

const LABELS: [&str; 4] = ["app.kubernetes.io/name", "app.kubernetes.io/part-of", "k8s-app", "app"];

/// The manifests that k3s brings. A user's own files in that directory get the same marks.
const K3S_ADDONS: [&str; 15] = [
    "ccm",
    "coredns",
    "local-storage",
    "rolebindings",
    "runtimes",
    "traefik",
    "aggregated-metrics-reader",
    "auth-delegator",
    "auth-reader",
    "metrics-apiservice",
    "metrics-server-deployment",
    "metrics-server-service",
    "resource-reader",
    "cloud-controller",
    "servicelb",
];

/// The kinds that an installation consists of. Objects of other kinds are the user's, whatever their labels.
fn is_installed(item: &Item) -> bool {
    const KINDS: [&str; 13] = [
        "Service",
        "ServiceAccount",
        "ConfigMap",
        "Role",
        "RoleBinding",
        "ClusterRole",
        "ClusterRoleBinding",
        "APIService",
        "PodDisruptionBudget",
        "HorizontalPodAutoscaler",
        "ValidatingWebhookConfiguration",
        "MutatingWebhookConfiguration",
        "Job",
    ];
    item.is_workload() || KINDS.contains(&item.kind())
}

/// Returns whether the ingress controllers move. One that does needs the proxy's ports, so the proxy can replace no other.
fn keeps_controllers(plan: &ImportPlan) -> bool {
    let mut controllers = plan
        .items
        .iter()
        .filter_map(|item| Some((program(item)?, item.namespace())));
    controllers.any(|(program, namespace)| match program {
        TRAEFIK => plan.options.kept.contains(&Keep::Traefik) || namespace != "kube-system",
        _ => plan.options.kept.contains(&Keep::IngressNginx),
    })
}

impl Component {
    fn has_group(&self, group: &str) -> bool {
        self.groups
            .iter()
            .any(|own| group == *own || group.strip_suffix(own).is_some_and(|rest| rest.ends_with('.')))
    }

    fn is_marked(&self, value: &str) -> bool {
        // A chart for monitoring has objects such as `coredns-dashboard`, so a label must name a program of the add-on.
        const PARTS: [&str; 11] = [
            "",
            "-agent",
            "-operator",
            "-envoy",
            "-relay",
            "-ui",
            "-node",
            "-typha",
            "-kube-controllers",
            "-controller",
            "-ds",
        ];
        self.marks
            .iter()
            .filter_map(|mark| value.strip_prefix(mark))
            .any(|rest| PARTS.contains(&rest))
    }

    /// Returns whether a workload has the add-on's marks and its image. An application may have the same name.
    fn runs_in(&self, workload: &Item) -> bool {
        let is_own = |image: &str| {
            self.marks
                .iter()
                .any(|mark| mark.split('-').all(|word| image.contains(word)))
        };
        program(workload) == Some(self.name)
            || (self.has(workload) && workload.containers().any(|container| is_own(container.image())))
    }

    fn has(&self, item: &Item) -> bool {
        let is_system = ["kube-system", ""].contains(&item.namespace());
        let is_named = item.namespace() == "kube-system" && item.release().is_none() && self.is_marked(item.name());
        let is_labelled = LABELS.iter().any(|key| self.is_marked(item.label(key)))
            || (self.name == "ServiceLB" && !item.label("svccontroller.k3s.cattle.io/svcname").is_empty());
        let is_marked = is_named || is_labelled || program(item) == Some(self.name);
        is_installed(item) && (is_system || !self.is_only_of_system) && is_marked
    }
}

fn is_of_k3s(item: &Item) -> bool {
    let owner = |field: &str| item.annotation(&format!("objectset.rio.cattle.io/owner-{field}"));
    let is_bundled = owner("gvk").ends_with("Kind=Addon") && K3S_ADDONS.contains(&owner("name"));
    let is_helper =
        owner("gvk").ends_with("Kind=HelmChart") || !item.label("helmcharts.helm.cattle.io/chart").is_empty();
    (is_bundled && item.kind() != "StorageClass") || is_helper
}

/// Returns the component of each Helm release that has only workloads of that component, or none but its kinds.
fn releases<'a>(
    plan: &'a ImportPlan,
    direct: &[Option<&'static Component>],
) -> HashMap<(&'a str, &'a str), Option<&'static Component>> {
    let mut releases = HashMap::new();
    let with_component = || {
        plan.items
            .iter()
            .zip(direct)
            .filter_map(|(item, component)| Some((item, item.release()?, *component)))
    };
    for (_, release, component) in
        with_component().filter(|(item, ..)| item.is_workload() && item.controller().is_none())
    {
        let known: &mut Option<_> = releases.entry(release).or_insert(component);
        *known = known.and(component);
    }
    for (_, release, component) in
        with_component().filter(|(item, _, component)| item.kind() == "CustomResourceDefinition" && component.is_some())
    {
        // Only the release `traefik-crd` is known to have nothing else.
        if release.1.ends_with("-crd") {
            releases.entry(release).or_insert(component);
        }
    }
    releases
}

fn direct(plan: &ImportPlan) -> Vec<Option<&'static Component>> {
    let keeps_controllers = keeps_controllers(plan);
    let is_kept = |component: &Component| keeps_controllers && [TRAEFIK, INGRESS_NGINX].contains(&component.name);
    let mut replaced = Vec::from_iter(COMPONENTS.iter().filter(|component| !is_kept(component)));

    // The roles of a CoreDNS that is an application look like those of the system's.
    let is_application = |component: &Component| {
        let workloads = || {
            plan.items
                .iter()
                .filter(|item| item.is_workload() && LABELS.iter().any(|key| component.is_marked(item.label(key))))
        };
        component.is_only_of_system
            && workloads().next().is_some()
            && workloads().all(|item| item.namespace() != "kube-system")
    };
    replaced.retain(|component| !is_application(component));

    let mut homes = HashSet::new();
    for item in plan.items.iter().filter(|item| item.is_workload()) {
        let own = replaced.iter().filter(|component| component.runs_in(item));
        homes.extend(own.flat_map(|component| [(component.name, item.namespace()), (component.name, "")]));
    }

    let of = |item: &Item| {
        let [group, kind] = match item.kind() {
            "CustomResourceDefinition" => defined_kind(&item.object),
            _ => [item.group(), item.any_kind()],
        };
        // Tetragon has kinds in Cilium's group.
        let has_kind =
            |component: &Component| component.has_group(group) && (group != "cilium.io" || kind.starts_with("Cilium"));
        let is_at_home = |component: &Component| {
            item.namespace() == "kube-system" || homes.contains(&(component.name, item.namespace()))
        };
        let found = replaced
            .iter()
            .find(|component| has_kind(component) || (is_at_home(component) && component.has(item)));
        found
            .copied()
            .or_else(|| is_of_k3s(item).then_some(&COMPONENTS[COMPONENTS.len() - 1]))
    };
    plan.items.iter().map(of).collect()
}

pub fn leave_out(plan: &mut ImportPlan) {
    let mut components = direct(plan);
    let needed_kinds = follow_releases(plan, &mut components);

    let pods = plan.items.iter().map(|item| item.pod().spec());
    let used_classes = HashSet::<_>::from_iter(pods.filter_map(PodSpec::runtime_class_name));
    let is_needed = |item: &Item| match item.kind() {
        "CustomResourceDefinition" => needed_kinds.contains(&defined_kind(&item.object)),
        "RuntimeClass" => used_classes.contains(item.name()),
        _ => false,
    };

    let mut found = BTreeMap::new();
    for at in plan.select(|item| item.moves() && !is_needed(item)) {
        let item = &plan.items[at];
        let of_owner = || components[plan.owner(item.controller())?].filter(|_| is_installed(item));
        found.extend(components[at].or_else(of_owner).map(|component| (at, component)));
    }

    for (at, component) in found {
        replace(plan, at, component);
    }
}

/// Gives the objects of a Helm release the component of the whole release. Returns the groups and kinds that the releases which
/// move have objects of: Helm cannot upgrade a release whose manifest has an unknown kind.
fn follow_releases<'a>(plan: &'a ImportPlan, components: &mut [Option<&'static Component>]) -> HashSet<[&'a str; 2]> {
    let releases = releases(plan, components);

    let mut needed = HashSet::new();
    for (item, component) in plan.items.iter().zip(components) {
        let Some(release) = item.release() else { continue };
        match releases.get(&release).copied().flatten() {
            Some(own) if !is_shared(item) => *component = Some(own),
            None if item.is_custom() => needed.extend(component.map(|_| [item.group(), item.any_kind()])),
            None if item.kind() != "CustomResourceDefinition"
                && releases.contains_key(&release)
                && !item.is_workload() =>
            {
                *component = None
            }
            _ => {}
        }
    }
    needed
}

/// Returns whether others may rely on an object, even if the release of a component has brought it.
fn is_shared(item: &Item) -> bool {
    const KINDS: [&str; 7] = [
        "Namespace",
        "IngressClass",
        "StorageClass",
        "PersistentVolumeClaim",
        "PersistentVolume",
        "NetworkPolicy",
        "Ingress",
    ];
    let [defined_group, _] = defined_kind(&item.object);
    KINDS.contains(&item.kind()) || defined_group == GATEWAY_API || item.group() == GATEWAY_API
}

fn replace(plan: &mut ImportPlan, at: usize, component: &Component) {
    let is_exposed = ["LoadBalancer", "NodePort"].contains(&ServiceSpec::new(plan.items[at].spec()).type_());
    if is_exposed && ![TRAEFIK, INGRESS_NGINX].contains(&component.name) {
        let message = format!(
            "This Service publishes {}, which does not move. Its address goes away.",
            component.name
        );
        plan.note(Section::WillNotWork, at, &message, "Give its clients another server.");
    }
    plan.items[at].fate = Fate::Replaced(component.name);
    plan.note(
        Section::Replaced,
        at,
        &format!("{}: {}.", component.name, component.instead),
        "",
    );
}
