//! Changes for servers and nodes: their versions, flags and snapshots.
use super::check::{Check, Finding, agent_level, described, joined, those, unfinished_pods};
use crate::{
    any_object::metadata_of,
    commands::upgrade::inventory::{Inventory, MEMBERS},
};
use sampan_api::{
    plugin, rpc,
    version::OLDEST_PEER_LEVEL,
    views::{Member, Pod},
};
use sampan_manifests::doc::Doc;

pub const CHECKS: &[Check] = &[
    Check {
        name: "OldServer",
        is_harmful: true,
        change: "Upgraded servers will accept no write while a server is older than 0.5.",
        step: "Upgrade these servers to 0.5 first, or stop all servers for the upgrade.",
        find: |all| {
            let level = |member: &Doc| Member::new(&member.value).status().level().unwrap_or(0);
            let is_old = |member: &Doc| level(member) < OLDEST_PEER_LEVEL.into();
            those(all.all(MEMBERS), is_old)
        },
    },
    Check {
        name: "OldAgent",
        is_harmful: true,
        change: "The servers will refuse agents that are older than 0.5.",
        step: "Upgrade these nodes to 0.5 first.",
        find: |all| {
            let is_old = |node: &Doc| agent_level(node).is_some_and(|level| level < OLDEST_PEER_LEVEL);
            those(all.all("nodes"), is_old)
        },
    },
    Check {
        name: "OldPod",
        is_harmful: true,
        change: "Agents will not work with the shims of pods that started before 0.5.",
        step: "Recreate these pods first, as with `sampan rollout restart`.",
        find: old_pods,
    },
    Check {
        name: "RemovedFlag",
        is_harmful: false,
        change: "These flags go, since their behaviour is the only one. A command line with one of them will be refused.",
        step: "Remove them from your own units and scripts, also for nodes. The settings of `sampan install` need no change.",
        find: |all| with_flags(all, &["strict-validation", "ingress-defaults"]),
    },
    Check {
        name: "RememberedFlags",
        is_harmful: false,
        change: "A machine will remember its flags, so leaving one out will not turn it off.",
        step: "If you start a machine by hand, give all its flags at the first start. Later, end one with --unset FLAG.",
        find: |all| {
            with_flags(
                all,
                &[
                    "plugin-key",
                    "audit-log",
                    "audit-policy-file",
                    "authentication-config",
                    "snapshot-dir",
                    "snapshot-recipient",
                    "ingress-trusted-proxies",
                    "ingress-proxy-protocol",
                    "pod-max-pids",
                ],
            )
        },
    },
    Check {
        name: "PlainSnapshots",
        is_harmful: false,
        change: "Scheduled snapshots will be encrypted.",
        step: "Set --snapshot-recipient, or copy the server's snapshot.key. Delete the older files, whose Secrets are readable.",
        find: |all| {
            let location = |member: &Doc| {
                schedule(all, member)
                    .filter(|it| !it.encrypted)
                    .map(|it| it.location.clone())
            };
            described(all.all(MEMBERS), location)
        },
    },
    Check {
        name: "NewSnapshots",
        is_harmful: false,
        change: "These servers will keep five encrypted snapshots in their data directories.",
        step: "Leave room on their disks, and copy the snapshot.key of each to another machine.",
        find: |all| those(all.all(MEMBERS), |member| schedule(all, member).is_none()),
    },
];

/// The plugin `csr-expiry` was created when the last server got 0.5. Nodes get a version after the servers, so a pod that is
/// older has a shim of an earlier version.
fn old_pods(inventory: &Inventory) -> Vec<Finding> {
    let marker = inventory
        .all(plugin::RESOURCE)
        .find(|plugin| plugin.name() == "csr-expiry");
    let upgraded = marker.and_then(|plugin| metadata_of(&plugin.value).creation_timestamp());
    let mut clusters = inventory.all("clusters.sampan.dev");
    // Only the last release has this field, so the schema lacks it.
    let is_from_earlier = clusters.any(|cluster| matches!(cluster.text("/status/defaultsVersion"), "0.3" | "0.4"));

    // Times in RFC 3339 and UTC compare as texts.
    let is_old = |pod: &Doc| {
        let started = Pod::new(&pod.value).status().start_time();
        is_from_earlier
            && started
                .zip(upgraded)
                .is_some_and(|(started, upgraded)| started < upgraded)
    };
    those(unfinished_pods(inventory), is_old)
}

/// Returns the servers that have some of these flags.
fn with_flags(inventory: &Inventory, names: &[&str]) -> Vec<Finding> {
    described(inventory.all(MEMBERS), |member| {
        let flags = inventory.flags.get(member.name())?;
        let is_set = |name: &&&str| flags[**name].as_str().is_some_and(|value| value != "false");
        joined(names.iter().filter(is_set).map(|name| format!("--{name}")))
    })
}

fn schedule<'a>(inventory: &'a Inventory, member: &Doc) -> Option<&'a rpc::ScheduledSnapshots> {
    let mut reports = inventory.status.members.iter();
    reports.find(|report| report.name == member.name())?.snapshots.as_ref()
}
