//! Changes for the plugins of users.
use super::check::{Check, Finding, described, joined, those};
use crate::commands::upgrade::inventory::{Inventory, is_builtin};
use sampan_api::{
    Object,
    plugin::{RESOURCE, node_reads},
    views::{Plugin, PluginSpec},
};
use sampan_manifests::doc::Doc;

const SCHEDULER: &str = "sampan:scheduler/policy@0.1.0";
const INGRESS: &str = "sampan:ingress/policy@0.1.0";

pub const CHECKS: &[Check] = &[
    Check {
        name: "OldScheduler",
        is_harmful: true,
        change: "Schedulers of the contract 0.1 will not run. The built-in scheduler will take over, without their rules.",
        step: "Port them to sampan_sdk::scheduler, and run `sampan plugin load --replace`.",
        find: |all| {
            those(plugins(all), |plugin| {
                is_active(plugin) && exports(all, plugin, SCHEDULER)
            })
        },
    },
    Check {
        name: "OldIngressPlugin",
        is_harmful: true,
        change: "Ingress plugins of the contract 0.1 will not run. Ingresses will answer 503 until another plugin is active.",
        step: "Port them to sampan_sdk::ingress_02, and run `sampan plugin load --replace`. Or activate the plugin ingress.",
        find: |all| {
            those(plugins(all), |plugin| {
                is_active(plugin) && exports(all, plugin, INGRESS)
            })
        },
    },
    Check {
        name: "OldInactivePlugin",
        is_harmful: false,
        change: "Plugins of the contracts 0.1 of schedulers and Ingresses will stay stored, but cannot be activated.",
        step: "Port them, or run `sampan plugin remove`.",
        find: |all| {
            let is_old = |plugin: &Doc| exports(all, plugin, SCHEDULER) || exports(all, plugin, INGRESS);
            those(plugins(all), |plugin| !is_active(plugin) && is_old(plugin))
        },
    },
    Check {
        name: "OwnEndpointsPlugin",
        is_harmful: false,
        change: "The servers will no longer adapt EndpointSlices for the plugin endpoints of 0.1.",
        step: "If this plugin is a copy of that one, run `sampan plugin activate endpoints`.",
        find: |all| {
            those(plugins(all), |plugin| {
                is_active(plugin) && spec(plugin).slot() == "endpoints"
            })
        },
    },
    Check {
        name: "FailedAdmissionPlugin",
        is_harmful: false,
        change: "An admission plugin that cannot be loaded will refuse writes. These have failed, and may have checked none since.",
        step: "Mend and activate them, and check the stored objects with `sampan plugin audit`.",
        find: |all| {
            let has_failed = |plugin: &Doc| Plugin::new(&plugin.value).status().phase() == "Failed";
            those(all.all(RESOURCE), |plugin| {
                spec(plugin).world() == "admission" && has_failed(plugin)
            })
        },
    },
    Check {
        name: "StandbyReads",
        is_harmful: false,
        change: "A network or ingress plugin on standby will no longer let nodes read the resources that it watches.",
        step: "To compare it with the active one, run `sampan plugin shadow` before `sampan plugin diff`.",
        find: |all| described(plugins(all), lost_reads),
    },
    Check {
        name: "MovedSettings",
        is_harmful: false,
        change: "trustedNetworks will move to the NetworkConfiguration, and evictionSeconds to the EvictionConfiguration.",
        step: "The upgrade moves the values. Change the scripts and manifests that set them on these plugins.",
        find: |all| described(all.all(RESOURCE), moved_setting),
    },
    Check {
        name: "WildcardGrants",
        is_harmful: false,
        change: "A new controller without grants will have no rights. Stored ones keep theirs, and these may reach everything.",
        step: "Name the grants that these plugins need in their manifests.",
        find: wildcard_grants,
    },
];

fn plugins(inventory: &Inventory) -> impl Iterator<Item = &Doc> {
    inventory.all(RESOURCE).filter(|plugin| !is_builtin(plugin))
}

fn spec(plugin: &Doc) -> PluginSpec<'_> {
    Plugin::new(&plugin.value).spec()
}

fn is_active(plugin: &Doc) -> bool {
    spec(plugin).mode() == "Active" && spec(plugin).rolled_back() != Some(true)
}

fn exports(inventory: &Inventory, plugin: &Doc, interface: &str) -> bool {
    let mut exports = inventory.exports.get(plugin.name()).into_iter().flatten();
    exports.any(|export| export == interface)
}

fn moved_setting(plugin: &Doc) -> Option<String> {
    let spec = spec(plugin);
    let key = match spec.slot() {
        "routes" => "trustedNetworks",
        "node-lifecycle" => "evictionSeconds",
        _ => return None,
    };
    spec.config().get(key).map(|_| key.to_owned())
}

fn lost_reads(plugin: &Doc) -> Option<String> {
    let plugin = Object::from_value(&plugin.value).ok()?;
    joined(node_reads::needed_by(&plugin)).filter(|_| node_reads::of(&plugin).is_empty())
}

fn wildcard_grants(inventory: &Inventory) -> Vec<Finding> {
    let controllers = plugins(inventory).filter(|plugin| spec(plugin).world() == "controller");
    described(controllers, |plugin| {
        let grants = spec(plugin).grants();
        let without_any = grants.is_empty().then_some("read:*, write:*");
        joined(grants.iter().filter(|grant| grant.ends_with(":*")).chain(without_any))
    })
}
