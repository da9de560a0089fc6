//! Tests of operating a group: upgrades, removed servers, standbys, and many machines that join at once.
use cluster::{TIMEOUT, group::Group};
use sampan_api::{
    Key, Operation, Plan, Write,
    dual_stack::ClusterRanges,
    plugin::{self, BuiltinPlugin, Mode, World},
    rpc::{
        CreateRequest, PromoteMemberRequest, StatusRequest, cluster_client::ClusterClient,
        objects_client::ObjectsClient,
    },
};
use sampan_server::{Quorum, cluster_object::Build, enroll::enrolled};
use sampan_state::features::{self, LEVEL};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::Duration,
};
use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};

fn build(level: u32) -> Build {
    Build {
        version: format!("0.{level}.0"),
        level,
    }
}

/// Returns the servers' answers whether this build's level is in force.
fn open(group: &Group) -> BTreeSet<bool> {
    let enabled = |server: &sampan_server::Server| features::in_force(&server.replica().snapshot()) == LEVEL;
    group.servers().map(enabled).collect()
}

/// Returns all files below a directory with their content.
fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory").flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path))
        } else {
            drop(found.insert(path.display().to_string(), fs::read(&path).expect("a file")))
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feature_is_enabled_after_the_last_upgrade_and_then_refuses_old_builds() {
    let mut group = Group::of_build(3, build(LEVEL - 1)).await;
    let token = group.token("server", true).await;
    for number in 0..3 {
        assert_eq!(open(&group), BTreeSet::from([false]), "before s{number}");
        group.change_build(number, build(LEVEL)).await.expect("it starts");
        // Every server knows of the upgrade by then, and could have raised the level too early.
        group
            .until("the upgrade is known", |group| {
                let name = sampan_api::Key::new("members.sampan.dev", "", &format!("s{number}"));
                let level = |server: &sampan_server::Server| {
                    let state = server.replica().snapshot();
                    state.get(&name).is_some_and(|member| Build::of(&member).level == LEVEL)
                };
                group.servers().all(level)
            })
            .await;
    }
    group
        .until("the feature is enabled", |group| open(group) == BTreeSet::from([true]))
        .await;
    let status = ClusterClient::new(group.channel(0))
        .status(StatusRequest::default())
        .await;
    let status = status.expect("a status").into_inner();
    assert_eq!(status.level, LEVEL);
    assert!(
        status
            .members
            .iter()
            .all(|member| (member.level, &member.version) == (LEVEL, &build(LEVEL).version))
    );

    // An older build may not join, and nothing is written.
    let revision = group.server(0).replica().snapshot().revision();
    let refused = group.refusal_as(&token, false, build(LEVEL - 1)).await;
    assert!(refused.contains(&format!("and level {LEVEL} is in force")), "{refused}");
    assert_eq!(group.server(0).replica().snapshot().revision(), revision);

    // A server with an older build does not start, and changes nothing. The current level is saved in a file for that.
    let noted = group.dir(2).join("server/level");
    test_support::until_async!(fs::read_to_string(&noted).unwrap_or_default() == LEVEL.to_string(),
        within TIMEOUT, every 20 ms, "the level is not saved");
    group.kill(2).await;
    let before = files(&group.dir(2).join("server"));
    let refused = group
        .change_build(2, build(LEVEL - 1))
        .await
        .expect_err("it is too old");
    assert!(refused.contains("install a newer sampan"), "{refused}");
    assert_eq!(files(&group.dir(2).join("server")), before);
    // Without the file it reads the level from its state.
    fs::remove_file(&noted).expect("it is removed");
    let refused = group
        .change_build(2, build(LEVEL - 1))
        .await
        .expect_err("it is too old");
    assert!(refused.contains("install a newer sampan"), "{refused}");
    group.change_build(2, build(LEVEL)).await.expect("it starts");
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_built_in_plugins_are_installed_after_the_last_upgrade() {
    // Stand-ins for two builds of one plugin: any two components of the same world.
    let carried = |which: usize| {
        let bytes = sampan_builtin::PLUGINS[which].1;
        vec![BuiltinPlugin {
            name: "policy",
            world: World::Controller,
            slot: "policy",
            bytes,
            mode: Mode::Standby,
            ..BuiltinPlugin::default()
        }]
    };
    // The installed bytes, as one server has them.
    let in_force = |group: &Group| {
        let state = group.servers().next().expect("a server").replica().snapshot();
        let plugin = state.get(&Key::new(plugin::RESOURCE, "", "policy"))?;
        let digest = plugin.field_value("spec")["digest"].as_str()?.to_owned();
        state.blob(&digest)
    };
    let mut group = Group::of_build(3, build(LEVEL)).await;
    let mut last = None;
    for (version, which) in [("0.3.0", 0), ("0.4.0", 1)] {
        let newer = Build {
            version: version.to_owned(),
            level: LEVEL,
        };
        for number in 0..3 {
            assert!(in_force(&group) == last, "{version} before s{number}");
            let changed = group.change_build_with(number, newer.clone(), carried(which)).await;
            changed.expect("it starts");
        }
        let wanted = Some(sampan_builtin::PLUGINS[which].1.into());
        group
            .until("the newer plugin is installed", |group| in_force(group) == wanted)
            .await;
        last = wanted;
    }
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_an_earlier_level_takes_no_writes_until_all_servers_have_started() {
    let mut group = Group::of_build(3, build(LEVEL - 1)).await;
    group.kill(2).await;
    let lower = |key| {
        Write::new(
            key,
            Operation::MergeStatus(serde_json::json!({"status": {"level": 11}})),
        )
    };
    // The second entry records on both disks that the first is committed. A server that started without it would see the higher
    // level, and take it to hold for good.
    for _ in 0..2 {
        let writes = [features::key(), Key::new("members.sampan.dev", "", "s2")]
            .map(lower)
            .into();
        let lowered = group.server(0).replica().commit_one(Plan { writes }).await;
        lowered.expect("it commits");
    }

    // A majority of the servers returns with this build.
    group.kill(1).await;
    for number in 0..2 {
        group.change_build(number, Build::this()).await.expect("it starts");
    }
    let is_held = |server: &sampan_server::Server| matches!(server.quorum(), Quorum::Migrating(_));
    group
        .until("the servers wait", |group| group.servers().all(is_held))
        .await;
    for number in 0..2 {
        let refused = create_namespace(&group, number)
            .await
            .expect_err("the level is too low");
        assert!(refused.message().contains("has the feature level 11"), "{refused}");
    }

    group.change_build(2, Build::this()).await.expect("it starts");
    group
        .until("the level has risen", |group| open(group) == BTreeSet::from([true]))
        .await;
    create_namespace(&group, 1).await.expect("it is created");
    // A cluster of level 11 has kept all older defaults.
    let configuration = Key::new("networkconfigurations.sampan.dev", "", "default");
    let stored = group.server(1).replica().snapshot().get(&configuration);
    assert_eq!(stored.expect("it exists").field_value("ingressAddresses"), "Node");
    group.end().await;
}

async fn create_namespace(group: &Group, number: usize) -> Result<(), tonic::Status> {
    let request = CreateRequest {
        json: cluster::group::namespace("shop").to_value().to_string().into(),
        ..CreateRequest::default()
    };
    ObjectsClient::new(group.channel(number))
        .create(request)
        .await
        .map(drop)
}

/// Waits until a server answers all requests with its removal, and returns the message.
async fn until_out(group: &Group, number: usize) -> String {
    let asked = test_support::until_async!(
        let asked = ClusterClient::new(group.channel(number)).status(StatusRequest { here: true }).await;
        asked.as_ref().is_err_and(|status| status.message().contains("was removed from the cluster")),
        within TIMEOUT, every 50 ms, "s{number} does not report its removal");
    let status = asked.expect_err("the server refuses");
    assert_eq!(status.code(), tonic::Code::Unavailable);
    status.message().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_server_refuses_requests() {
    let mut group = Group::of(3).await;
    let leader = group.leader().await;
    let follower = (leader + 1) % 3;
    group.until_removed(leader, follower).await;
    let why = until_out(&group, follower).await;
    assert!(why.starts_with(&format!("server \"s{follower}\"")), "{why}");
    assert!(why.contains("join again with an empty --data-dir"), "{why}");
    let request = HealthCheckRequest::default();
    let health = HealthClient::new(group.channel(follower)).check(request.clone()).await;
    assert_eq!(
        health.expect("healthy or not").into_inner().status(),
        ServingStatus::NotServing
    );
    // It still refuses them after a restart, although it may not have applied its own removal.
    group.kill(follower).await;
    group.revive(follower).await;
    until_out(&group, follower).await;
    // Now a server that is down when it is removed, and cannot know of it.
    let (other, last) = ((leader + 2) % 3, leader);
    let health = HealthClient::new(group.channel(last)).check(request).await;
    assert_eq!(health.expect("healthy").into_inner().status(), ServingStatus::Serving);
    group.join().await;
    let three = |group: &Group| group.server(last).replica().status().voters.len() == 3;
    group.until("the new server is a voter", three).await;
    group.kill(other).await;
    group.until_removed(last, other).await;
    group.revive(other).await;
    until_out(&group, other).await;
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_server_is_revoked_after_its_last_vote_and_can_join_again() {
    let mut group = Group::of(2).await;
    let certificate = group.server(1).credentials().certificate();
    let is_refused = |group: &Group| group.server(0).credentials().refuses(&certificate);
    let voters = |group: &Group| group.server(0).replica().status().voters.len();
    group.until_removed(0, 1).await;
    group.until("its certificate is refused", is_refused).await;
    assert_eq!(voters(&group), 1);
    group.join_again(1).await;
    group.until("it votes again", |group| voters(group) == 2).await;
    assert!(is_refused(&group));
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_is_replicated_to_and_votes_after_its_promotion() {
    let mut group = Group::of(1).await;
    group.join_as(true).await;
    let id = group.id(1);
    let caught_up = |group: &Group| {
        let status = group.server(0).replica().status();
        let progress = status.progress.iter().find(|progress| progress.member == id);
        progress.is_some_and(|progress| progress.matched == status.last_index)
    };
    group.until("the standby has caught up", caught_up).await;
    // Other learners are promoted within 0.2 s.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let status = group.server(0).replica().status();
    assert_eq!((status.voters, status.learners), (vec![1], vec![id]));
    group.server(1).replica().barrier().await.expect("it answers reads");

    let promote = async |name: &str| {
        let name = name.to_owned();
        group.membership(0).promote_member(PromoteMemberRequest { name }).await
    };
    promote("s1").await.expect("it is promoted");
    group
        .until("it is a voter", |group| {
            group.server(0).replica().status().voters.contains(&id)
        })
        .await;
    let again = promote("s1").await.expect_err("it is no longer a standby");
    assert!(again.message().contains("is not a standby"), "{again}");
    let nobody = promote("s7").await.expect_err("there is no such member");
    assert!(nobody.message().contains("the members are s0, s1"), "{nobody}");
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_join_at_once_have_different_pod_ranges() {
    const NODES: usize = 24;
    let group = Group::of(3).await;
    let token = group.token("node", false).await;
    let names: Vec<String> = (0..NODES).map(|number| format!("n{number}")).collect();
    let joins = names.iter().enumerate();
    let joins = joins.map(|(number, name)| group.join_node(number % 3, &token, name));
    let ranges = futures::future::join_all(joins).await;
    let different: BTreeSet<&String> = ranges.iter().collect();
    assert_eq!(different.len(), NODES, "{ranges:?}");
    // The nodes and two servers have the first 26 ranges. The next usual one lies before the large one.
    assert_eq!(group.join_node_for(0, &token, "large", 2000).await, "10.42.32.0/21");
    assert_eq!(group.join_node(1, &token, "usual").await, "10.42.26.0/24");
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_a_dual_stack_cluster_have_a_range_of_each_family() {
    let ranges = ClusterRanges::read("10.50.0.0/16,fd42::/62", "10.97.0.0/16,fd96::/112").expect("ranges");
    let group = Group::of_ranges(2, ranges).await;
    let token = group.token("node", false).await;
    // The first server has no pod range because it runs no pods; the second has the first range.
    let second = enrolled(group.dir(1)).expect("readable").expect("it has joined");
    assert_eq!(second.pod_cidr, "10.50.0.0/24,fd42::/64");
    assert_eq!(second.ranges(), Ok(ranges));
    for (by, name, expected) in [
        (0, "a", "10.50.1.0/24,fd42:0:0:1::/64"),
        (1, "b", "10.50.2.0/24,fd42:0:0:2::/64"),
        (1, "c", "10.50.3.0/24,fd42:0:0:3::/64"),
    ] {
        assert_eq!(group.join_node(by, &token, name).await, expected);
    }
    let full = group.refusal(&token, "node", "d").await;
    assert!(full.contains("10.50.0.0/16,fd42::/62 are in use"), "{full}");
    let old = group.refusal_of_node(&token, build(12)).await;
    assert!(old.contains("is older than 0.5"), "{old}");
    group.end().await;
}
