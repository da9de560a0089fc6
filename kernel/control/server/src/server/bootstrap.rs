//! Creates the first objects of a cluster: namespaces, the first member, the Cluster object, PriorityClasses and built-in
//! plugins. The only server of an older cluster first migrates its state.
use crate::{
    ServerConfig, aggregation,
    loops::{flow_control, kept_objects, kube_dns, system_objects},
    membership::{join::spec_of, status::of_settings},
    migrations, new_object,
    own_objects::{
        cluster_object::{self, Build},
        first_classes,
    },
    plugins::builtins,
};
use sampan_api::{ApiError, Key, Operation, Plan, Reason, Write, dual_stack, views::MemberSpec};
use sampan_auth::{authentication::AccountTokens, authorization::roles, keys::SharedKeys};
use sampan_kinds::namespace;
use sampan_replica::{
    ReplicaHandle,
    leader_loop::Changed,
    peers::{self, LocalMember, members},
};
use sampan_state::{features, merge_patch};
use serde_json::json;
use std::time::Duration;

/// Interval between two checks for the cluster's state.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// After this time a server that has joined starts without the cluster's state.
const STATE_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates missing objects.
pub async fn bootstrap(
    replica: &ReplicaHandle,
    config: &ServerConfig,
    own: &LocalMember,
    tokens: &AccountTokens,
    keys: &SharedKeys,
) -> Result<(), ApiError> {
    let precompiled = config.compiler.precompiled();
    let is_new = replica.snapshot().revision() == 0;
    // A repair that has saved nothing leaves such a state, too.
    let is_blank = !sampan_replica::has_cluster(&replica.snapshot());
    if !is_blank {
        migrate(replica, config, own).await?;
    }

    let level = if is_new {
        config.build.level
    } else {
        features::in_force(&replica.snapshot())
    };
    let plugins = builtins::stored_at(level, &config.build, &config.builtin_plugins);
    let digests = builtins::digests(&plugins, precompiled);
    // See `builtins::components`.
    if !is_new || digests.iter().any(|digest| precompiled.wasm(digest).is_none()) {
        builtins::upload(replica, &plugins, &digests).await?;
    }

    let state = replica.snapshot();
    let mut plans = Vec::new();
    for name in [sampan_api::DEFAULT_NAMESPACE, sampan_kinds::namespace::SYSTEM_NAMESPACE] {
        let key = Key::new("namespaces", "", name);
        if state.get(&key).is_none() {
            plans.push(Plan::from(Write::new(key, Operation::Create(namespace::new(name)))));
        }
    }
    plans.extend(first_classes::of_priority(&state)?.into_iter().map(Plan::from));
    if is_blank {
        plans.push(first_member(config, own)?.into());
        plans.push(cluster_object::first(&config.build, &config.ranges.unwrap_or_default())?.into());
        plans.extend(first_classes::of_storage()?.into_iter().map(Plan::from));
    }
    plans.extend(builtins::plans(&state, &plugins, &digests)?);

    for result in replica.commit(plans).await? {
        match result {
            // Another server has created it.
            Err(error) if matches!(error.reason, Reason::AlreadyExists | Reason::Conflict) => {}
            other => drop(other?),
        }
    }

    if let Err(error) = sampan_auth::keys::ensure_token_key(keys, is_new).await {
        tracing::warn!(%error, "cannot create the key of tokens: run `sampan token rotate-key`");
    }
    create_system_objects(replica, tokens).await
}

/// Reports this server's build, and raises the level if no other member is older.
async fn migrate(replica: &ReplicaHandle, config: &ServerConfig, own: &LocalMember) -> Result<(), ApiError> {
    let state = replica.snapshot();
    let report = match peers::member(&state, own.member) {
        // A restored state has no members.
        None if members(&state).is_empty() => Some(first_member(config, own)?),
        Some((key, stored)) if Build::of(&stored) != config.build => {
            let patch = json!({"status": config.build.status()});
            Some(Write::new(key, Operation::MergeStatus(patch)))
        }
        _ => None,
    };

    // The server must start without these writes, as at its quota. The leader's loops repeat them.
    let mut results = replica.commit(report.into_iter().map(Plan::from).collect()).await?;
    let raise = migrations::raise(&replica.snapshot())?;
    results.extend(replica.commit(raise.into_iter().collect()).await?);
    for error in results.into_iter().filter_map(Result::err) {
        tracing::debug!(%error, "cannot raise the feature level at the start");
    }
    Ok(())
}

fn first_member(config: &ServerConfig, own: &LocalMember) -> Result<Write, ApiError> {
    let mut spec = match dual_stack::of_node(&config.pod_cidr) {
        Ok(range) => spec_of(range),
        Err(_) => json!({}),
    };
    spec[MemberSpec::ID] = own.member.into();
    spec[MemberSpec::ADDRESS] = own.address.clone().into();

    let mut status = config.build.status();
    let settings = of_settings("", config.runs_agent, &config.protections);
    merge_patch(&mut status, &settings);

    let member = new_object(peers::RESOURCE, &config.name)?
        .with_field("spec", &spec)
        .with_field("status", &status);
    let key = Key::new(peers::RESOURCE, "", &config.name);
    Ok(Write::new(key, Operation::Create(member)))
}

async fn create_system_objects(replica: &ReplicaHandle, tokens: &AccountTokens) -> Result<(), ApiError> {
    // They depend on the first objects. A server at its quota must start without them; its loop tries again.
    let mut plans = system_objects::plans(&replica.snapshot(), &Changed::All)?;
    // A cluster without a free address must start, too.
    plans.extend(kube_dns::plans(&replica.snapshot(), &Changed::All).unwrap_or_default());
    plans.extend(crate::loops::service_addresses::default_cidr(&replica.snapshot())?);
    plans.extend(roles::plans(&replica.snapshot())?);
    plans.extend(kept_objects::plans(tokens, &replica.snapshot(), &Changed::All)?);
    plans.extend(aggregation::plans(&replica.snapshot())?);
    plans.extend(flow_control::plans(&replica.snapshot(), &Changed::All)?);
    if let Err(error) = replica.commit(plans).await {
        tracing::warn!(%error, "cannot create the system's objects yet");
    }
    Ok(())
}

/// Waits until this server has a state. One that has just joined has none yet, and would answer as a cluster without ranges
/// and namespaces.
pub async fn wait_for_state(replica: &ReplicaHandle) {
    let arriving = async {
        while replica.snapshot().revision() == 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(STATE_TIMEOUT, arriving).await.is_err() {
        tracing::warn!("no cluster state received yet: the leader sends it, once there is one");
    }
}
