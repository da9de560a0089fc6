//! Translates the forwards, hosts and rewrites of CoreDNS into the ConfigMap `kube-dns`.
use crate::import::{
    item::{Fate, Mode},
    plan::ImportPlan,
};
use sampan_api::views::ConfigMap;
use sampan_corefile::Translation;
use serde_json::json;

pub fn apply(plan: &mut ImportPlan) {
    let mut settings = Translation::default();
    for name in ["coredns", "rke2-coredns-rke2-coredns", "coredns-custom"] {
        let Some(at) = plan.position(&format!("configmap/kube-system/{name}")) else {
            continue;
        };
        if plan.items[at].moves() {
            plan.items[at].fate = Fate::Replaced("CoreDNS");
        }
        if let Err(wrong) = ConfigMap::checked(&plan.items[at].object) {
            plan.hold_unreadable(at, &wrong);
        }

        // Sampan's DNS knows the nodes, whose addresses may change.
        let is_node = |name: &str| plan.find(&format!("node/{name}")).is_some();
        settings.add(ConfigMap::new(&plan.items[at].object).data().json(), is_node);

        let lines = settings.unsupported().join("; ");
        if !lines.is_empty() {
            let message =
                format!("These lines may keep pods from names, and Sampan's DNS has no equivalent of: {lines}.");
            let next = "Run a DNS server for these, and name it in the ConfigMap kube-dns. The cluster's domain is always cluster.local.";
            plan.hold_pods(&plan.items[at].id.clone(), "", &message, next);
        }
        settings.others = Vec::new();
        settings.has_acl = false;
    }

    let data = settings.data();
    if data.is_empty() {
        return;
    }
    if let Some(old) = plan.position("configmap/kube-system/kube-dns") {
        plan.items[old].fate = Fate::Replaced("CoreDNS");
    }
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kube-dns", "namespace": "kube-system"}, "data": data});
    let at = plan.add(map, Mode::Complete);
    plan.translated(
        at,
        "The forwards, hosts and rewrites of CoreDNS become settings of Sampan's DNS.",
        "",
    );
}
