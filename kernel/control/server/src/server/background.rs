//! Starts the tasks of a server that belong to no service. They run until the server closes.
use super::{repair, services::Parts};
use crate::{
    aggregation,
    credentials::signing_requests,
    loops::{
        flow_control, identity_lease, kept_objects, kube_dns, owned_hosts, quota_status, stale_warnings, system_objects,
    },
    membership, migrations,
    plugins::builtins,
    pod_metrics, rollouts,
};
use sampan_auth::{authorization::roles, revocation};
use sampan_replica::leader_loop::LeaderLoop;
use sampan_tasks::supervision::spawn_loop;
use tokio::task::JoinHandle;

type Tasks = Vec<JoinHandle<()>>;

/// The leader's loops that need nothing but the state.
const LEADER_LOOPS: [LeaderLoop; 8] = [
    sampan_custom::cleanup::LOOP,
    aggregation::LOOP,
    flow_control::LOOP,
    system_objects::LOOP,
    kube_dns::LOOP,
    quota_status::LOOP,
    owned_hosts::LOOP,
    sampan_admission::type_checking::LOOP,
];

pub fn spawn_all(parts: &Parts<'_>) -> Tasks {
    let replica = || parts.replica.clone();
    let closing = || parts.lifecycle.closing.clone();

    let mut tasks = for_machines(parts);
    tasks.extend(for_credentials(parts));
    tasks.extend(for_plugins(parts));

    tasks.push(spawn_loop(migrations::object_defaults::run(replica(), closing())));
    if parts.config.kube_api.is_some() {
        let name = parts.config.name.clone();
        tasks.push(spawn_loop(identity_lease::keep(replica(), name, closing())));
    }
    tasks.extend(LEADER_LOOPS.map(|leader_loop| spawn_loop(leader_loop.run(replica(), closing()))));
    tasks
}

/// Starts the tasks that follow the nodes and the servers.
fn for_machines(parts: &Parts<'_>) -> Tasks {
    let config = parts.config;
    let replica = || parts.replica.clone();
    let closing = || parts.lifecycle.closing.clone();
    let peers = || parts.peers.clone();
    let liveness = || parts.liveness.clone();

    let own = parts.peers.own().member;
    let settings = membership::status::of_settings(&parts.kube_api, config.runs_agent, &config.protections);
    let reporting = membership::status::keep_updated(replica(), peers(), config.build.clone(), settings, closing());
    vec![
        spawn_loop(liveness().mark_silent_nodes(replica(), peers(), closing())),
        spawn_loop(liveness().forward_heartbeats(replica(), peers(), closing())),
        spawn_loop(reporting),
        spawn_loop(membership::availability::run(replica(), closing())),
        spawn_loop(repair::record_members(replica(), own, config.data.clone(), closing())),
    ]
}

/// Starts the tasks that keep keys, roles, tokens and certificates.
fn for_credentials(parts: &Parts<'_>) -> Tasks {
    let replica = || parts.replica.clone();
    let closing = || parts.lifecycle.closing.clone();
    let keys = || parts.keys.clone();

    let tokens = &parts.authenticator.accounts;
    let authority_key = tokens.key_of_authority().ok();
    vec![
        spawn_loop(keys().keep(parts.peers.clone(), closing())),
        spawn_loop(parts.encryption.clone().keep(closing())),
        spawn_loop(roles::keep(replica(), closing())),
        spawn_loop(revocation::token_keys::keep(
            keys(),
            authority_key,
            replica(),
            closing(),
        )),
        spawn_loop(tokens.clone().follow_signer(closing())),
        spawn_loop(kept_objects::keep(tokens.clone(), replica(), closing())),
        spawn_loop(signing_requests::run(parts.authority.clone(), replica(), closing())),
        spawn_loop(stale_warnings::run(replica(), parts.events.clone(), closing())),
        spawn_loop(sampan_acme::run(replica(), parts.events.of("acme"), closing())),
    ]
}

/// Starts the tasks that keep the built-in plugins, and collect the metrics and answers that controllers read.
fn for_plugins(parts: &Parts<'_>) -> Tasks {
    let replica = || parts.replica.clone();
    let closing = || parts.lifecycle.closing.clone();

    let updating = builtins::keep(
        replica(),
        parts.config.builtin_plugins.clone(),
        parts.config.build.clone(),
        parts.engine.clone(),
        parts.events.of("plugins"),
        closing(),
    );
    let storing = builtins::components::store_later(replica(), parts.engine.precompiled(), closing());

    let adapters = aggregation::AdapterClient(parts.admission.webhooks.clone());
    let samples = parts.controllers.samples.clone();
    let sampling = pod_metrics::run(parts.nodes.clone(), adapters, samples, closing());
    let trials = rollouts::follow(parts.controllers.trials.clone(), parts.nodes.clone(), closing());
    vec![
        spawn_loop(updating),
        spawn_loop(storing),
        spawn_loop(sampling),
        spawn_loop(trials),
    ]
}
