//! Judges the objects and settings of the network plugins that Sampan replaces, apart from their policies.
use crate::import::{
    item::{Fate, Item},
    plan::ImportPlan,
    rules::{
        allow_list::{AllowList, arguments},
        components::CILIUM,
    },
};
use sampan_api::views::PodTemplateSpec;

/// Records, addresses, and sets that act only where a policy names them. `balancers` judges pools, announcements and BGP.
const HARMLESS_KINDS: AllowList = AllowList(
    "CiliumNode CiliumIdentity CiliumEndpoint CiliumEndpointSlice CiliumPodIPPool CiliumCIDRGroup CiliumLoadBalancerIPPool \
     CiliumL2AnnouncementPolicy CiliumBGP* CiliumGatewayClassConfig IPPool IPAM* IPReservation BlockAffinity BGP* *NetworkSet \
     Staged* Tier ClusterInformation KubeControllersConfiguration FelixConfiguration CalicoNodeStatus Installation APIServer \
     ImageSet TigeraStatus Goldmane Whisker AntreaAgentInfo AntreaControllerInfo Group ClusterGroup Traceflow",
);

/// Cilium has hundreds of settings for its datapath. Those about who may connect have one of these words.
const WORDS_OF_ACCESS: [&str; 6] = ["policy", "firewall", "auth", "deny", "allow", "hostnetwork"];

/// The settings with such a word that deny no more than the policies say.
const HARMLESS_SETTINGS: AllowList = AllowList(
    "enable-policy=default enable-policy=never enable-k8s-networkpolicy enable-cilium-network-policy \
     enable-cilium-clusterwide-network-policy enable-non-default-deny-policies policy-cidr-match-mode policy-audit-mode \
     policy-secrets-* enable-policy-secrets-sync policy-default-local-cluster policy-deny-response bpf-* mesh-auth-* hubble-* \
     enable-internal-traffic-policy *external-traffic-policy egress-gateway-* *-listener-port enable-local-redirect-policy \
     allow-localhost=auto allow-localhost=always",
);

pub fn is_unknown_kind(item: &Item) -> bool {
    let is_of_plugin = matches!(item.fate, Fate::Replaced(CILIUM | "Calico" | "Antrea"))
        && ["cilium.io", "projectcalico.org", "tigera.io", "antrea.io"]
            .iter()
            .any(|end| item.group().ends_with(end));
    // Cilium makes one for each of its Ingresses and Gateways.
    let is_generated = item.any_kind() == "CiliumEnvoyConfig" && !item.metadata().owner_references().is_empty();
    is_of_plugin && !is_generated && !HARMLESS_KINDS.has(item.any_kind(), "")
}

pub fn cilium_settings(plan: &ImportPlan) -> Vec<usize> {
    plan.select(|item| item.kind() == "ConfigMap" && item.name() == "cilium-config")
}

/// Returns the flags and the variables of Cilium's agent in a workload, under the names that they have in the ConfigMap.
fn agent_settings(workload: &Item) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    for container in workload.pod().spec().containers() {
        let flags = arguments(container.command().iter().chain(container.args()));
        if container.name() != "cilium-agent" && !flags.iter().any(|flag| flag.name.ends_with("cilium-agent")) {
            continue;
        }
        settings.extend(flags.into_iter().map(|flag| (flag.name, flag.value)));

        for variable in container.env() {
            let name = variable.name().strip_prefix("CILIUM_");
            let value = if variable.value_from().is_set() {
                "unknown"
            } else {
                variable.value()
            };
            settings.extend(name.map(|name| (name.to_lowercase().replace('_', "-"), value.to_owned())));
        }
    }
    settings
}

pub fn hold_for_settings(plan: &mut ImportPlan) {
    let is_agent = |item: &Item| item.fate == Fate::Replaced(CILIUM) && item.kind() == "DaemonSet";
    for at in [cilium_settings(plan), plan.select(is_agent)].concat() {
        let holder = &plan.items[at];
        let data = holder.settings();
        let wrong = PodTemplateSpec::checked(holder.pod().json())
            .err()
            .or(data.clone().err());
        let settings = Vec::from_iter(data.unwrap_or_default().into_iter().chain(agent_settings(holder)));
        if let Some(wrong) = wrong {
            plan.hold_unreadable(at, &wrong);
        }

        for (key, value) in settings {
            let is_about_access = WORDS_OF_ACCESS.iter().any(|word| key.contains(word));
            if is_about_access && !["", "false"].contains(&value.as_str()) && !HARMLESS_SETTINGS.has(&key, &value) {
                let message = "With this setting Cilium may deny more than its policies say. In Sampan a pod without a policy is open.";
                let next = "Give each namespace a NetworkPolicy that denies by default.";
                plan.hold_pods(&plan.items[at].setting(&key), "", message, next);
            }
        }
    }
}
