//! Tests of several servers as one group: joining by token, writing at any server, and failures without loss.
use cluster::group::{Group, namespace};
use sampan_api::{
    Key, Object, Operation, Plan, Reason, Write,
    rpc::{
        GetRequest, HeartbeatRequest, TransferLeadershipRequest, nodes_client::NodesClient,
        objects_client::ObjectsClient,
    },
};
use serde_json::json;
use std::time::{Duration, Instant};

/// The longest time without a write after a leader's death on a busy machine.
const MAX_WRITE_GAP: Duration = Duration::from_secs(20);

fn key(name: &str) -> Key {
    Key::new("namespaces", "", name)
}

async fn create(server: &sampan_server::Server, name: &str) {
    let write = Write::new(key(name), Operation::Create(namespace(name)));
    server
        .replica()
        .commit_one(Plan::from(write))
        .await
        .unwrap_or_else(|error| panic!("{name}: {error}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_succeed_at_any_server_and_after_the_leaders_death() {
    let mut group = Group::of(3).await;
    for (number, server) in group.servers().enumerate() {
        create(server, &format!("by-{number}")).await;
    }
    // After a barrier every server has the writes of all.
    for server in group.servers() {
        server.replica().barrier().await.expect("a barrier");
        for number in 0..3 {
            let name = format!("by-{number}");
            assert!(server.replica().snapshot().get(&key(&name)).is_some(), "{name}");
        }
    }
    let leader = group.leader().await;
    group.kill(leader).await;
    let begun = Instant::now();
    let survivor = group.servers().next().expect("a survivor");
    create(survivor, "after").await;
    assert!(begun.elapsed() < MAX_WRITE_GAP);
    println!(
        "the next write took until {:?} after the leader's death",
        begun.elapsed()
    );
    for number in 0..3 {
        assert!(
            survivor
                .replica()
                .snapshot()
                .get(&key(&format!("by-{number}")))
                .is_some()
        );
    }
    // The old leader restarts with its data and catches up.
    group.revive(leader).await;
    let back = group.server(leader);
    back.replica().barrier().await.expect("a barrier");
    assert!(back.replica().snapshot().get(&key("after")).is_some());
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_with_the_same_key_is_applied_once() {
    let group = Group::of(3).await;
    let write = Write::new(key("counter"), Operation::Create(namespace("counter")));
    group
        .server(0)
        .replica()
        .commit_one(write.into())
        .await
        .expect("created");
    let add = || {
        let patch = json!({"metadata": {"labels": {"seen": "once"}}});
        vec![Plan::from(Write::new(key("counter"), Operation::Merge(patch)))]
    };
    let mut revisions = Vec::new();
    for server in group.servers() {
        let answer = server.replica().commit_keyed(add(), "the-same".to_owned()).await;
        let answer = answer.expect("committed").remove(0).expect("committed");
        revisions.push(answer.revision);
    }
    assert!(revisions.windows(2).all(|pair| pair[0] == pair[1]), "{revisions:?}");
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_members_keeps_a_quorum() {
    let mut group = Group::of(3).await;
    let leader = group.leader().await;
    let follower = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    // The leader is removed itself, and transfers leadership first.
    group.until_removed(leader, leader).await;
    group
        .until("two voters are left", |group| {
            let status = group.server(follower).replica().status();
            status.voters.len() == 2 && status.leader != 0 && status.leader != group.id(leader)
        })
        .await;
    group.kill(leader).await;
    create(group.server(follower), "two").await;
    // One of the remaining two is dead, and its removal cannot be committed without a majority.
    let (dead, alive) = if group.leader().await == other {
        (follower, other)
    } else {
        (other, follower)
    };
    group.kill(dead).await;
    let refused = tokio::time::timeout(Duration::from_secs(40), group.remove(alive, dead)).await;
    if let Ok(Ok(())) = refused {
        panic!("a group of two continued with one of them");
    }
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_not_transferred_to_a_dead_server() {
    let mut group = Group::of(3).await;
    // The first of the followers.
    let dead = usize::from(group.leader().await == 0);
    group.kill(dead).await;
    let id = group.id(dead);
    let noticed = |group: &Group| {
        let mut progress = group.servers().flat_map(|server| server.replica().status().progress);
        progress.any(|progress| progress.member == id && !progress.active)
    };
    group.until("the leader has noticed its death", noticed).await;
    let heir = 3 - dead - group.leader().await;
    let request = TransferLeadershipRequest { name: String::new() };
    let answer = group.membership(heir).transfer_leadership(request).await;
    let named = answer.expect("it is transferred").into_inner().name;
    assert_eq!(named, format!("s{heir}"));
    let leads = |group: &Group| group.server(heir).replica().status().leader == group.id(heir);
    group.until("the heir leads", leads).await;
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred_through_any_server() {
    let mut group = Group::of(3).await;
    let leader = group.leader().await;
    let (next, asked) = ((leader + 1) % 3, (leader + 2) % 3);
    let lead = async |group: &Group, asked: usize, server: usize| {
        let name = format!("s{server}");
        let request = TransferLeadershipRequest { name };
        group.membership(asked).transfer_leadership(request).await
    };
    let answer = lead(&group, asked, next).await.expect("it is transferred");
    assert_eq!(answer.into_inner().name, format!("s{next}"));
    let status = group.server(next).replica().status();
    assert_eq!(status.leader, group.id(next), "it leads when the answer comes");

    group.kill(leader).await;
    let id = group.id(leader);
    let noticed = |group: &Group| {
        let progress = group.server(next).replica().status().progress;
        progress
            .iter()
            .any(|progress| progress.member == id && !progress.active)
    };
    group.until("the leader has noticed its death", noticed).await;
    let refused = lead(&group, asked, leader).await.expect_err("it is dead");
    assert!(refused.message().contains("does not answer the leader"), "{refused}");
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_without_a_valid_token_is_refused() {
    let group = Group::of(1).await;
    let good = group.token("server", true).await;
    let refusal = async |token: &str, role: &str, name: &str| group.refusal(token, role, name).await;
    let forged = {
        let mut parts: Vec<&str> = good.split('.').collect();
        let secret = "0".repeat(32);
        parts[2] = &secret;
        parts.join(".")
    };
    assert!(refusal(&forged, "server", "x").await.contains("not known"));
    assert!(refusal(&good, "node", "x").await.contains("as server, not as node"));
    let foreign = good
        .rsplit_once('.')
        .map(|(rest, _)| format!("{rest}.{}", "ab".repeat(32)))
        .expect("a token");
    assert!(
        refusal(&foreign, "server", "x")
            .await
            .contains("does not belong to the token's cluster")
    );
    // The name is in use.
    let taken = refusal(&good, "server", "s0").await;
    assert!(taken.contains("in the cluster already"), "{taken}");
    // No server was added, and the token is still valid.
    assert_eq!(group.server(0).replica().status().voters.len(), 1);
    let revoked = group.token("node", false).await;
    group.revoke(&revoked).await;
    assert!(refusal(&revoked, "node", "n").await.contains("revoked"));
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_resumes_at_another_server_without_gaps_or_repetitions() {
    let mut group = Group::of(3).await;
    let start = group.server(0).replica().snapshot().revision();
    for number in 0..20 {
        create(group.server(number % 3), &format!("w{number}")).await;
    }
    let first = 1;
    let mut changes = group.server(first).replica().watch(start).expect("a watch");
    let mut seen = Vec::new();
    let mut last = start;
    while seen.len() < 8 {
        let batch = changes.next().await.expect("changes");
        for event in batch.events.iter().filter(|event| event.key.name.starts_with('w')) {
            seen.push(event.key.name.to_string());
        }
        last = batch.events.last().map_or(last, |event| event.revision);
    }
    drop(changes);
    group.kill(first).await;
    let mut changes = group.server(2).replica().watch(last).expect("a watch");
    while seen.len() < 20 {
        let batch = tokio::time::timeout(MAX_WRITE_GAP, changes.next())
            .await
            .expect("in time")
            .expect("changes");
        for event in batch.events.iter().filter(|event| event.key.name.starts_with('w')) {
            seen.push(event.key.name.to_string());
        }
    }
    let all: Vec<String> = (0..20).map(|number| format!("w{number}")).collect();
    assert_eq!(seen, all);
    let again = group
        .server(0)
        .replica()
        .commit_one(Plan::from(Write::new(key("w3"), Operation::Create(namespace("w3")))));
    assert_eq!(again.await.expect_err("it is there").reason, Reason::AlreadyExists);
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_surviving_server_forms_a_new_cluster_that_others_join() {
    let mut group = Group::of(3).await;
    for number in 0..9 {
        create(group.server(number % 3), &format!("kept-{number}")).await;
    }
    // Not the cluster's first server, which has the simpler case.
    let survivor = if group.leader().await == 1 { 2 } else { 1 };
    let dead = 3 - survivor;
    let server = group.server(survivor);
    server.replica().barrier().await.expect("a barrier");
    let before = server.replica().snapshot().revision();
    for number in 0..3 {
        group.kill(number).await;
    }
    group.go_on_alone(survivor).await.expect("it starts");
    let id = group.id(survivor);
    let server = group.server(survivor);
    assert_eq!(server.replica().status().voters, [id]);
    create(server, "alone").await;
    let state = server.replica().snapshot();
    for number in 0..9 {
        assert!(state.get(&key(&format!("kept-{number}"))).is_some(), "kept-{number}");
    }
    let named = sampan_replica::peers::members(&state);
    assert!(named.len() == 1 && named[0].id == id, "{named:?}");
    let ahead = server
        .replica()
        .watch(before + 3)
        .err()
        .expect("this revision does not exist in the new cluster");
    assert_eq!(ahead.reason, Reason::Expired);
    // One of the old servers returns with its data, and has no effect.
    group.revive(dead).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(group.server(dead).replica().status().leader, 0);
    let status = group.server(survivor).replica().status();
    assert_eq!((status.voters, status.leader), (vec![id], id));
    create(group.server(survivor), "undisturbed").await;
    group.kill(dead).await;
    // After a restart `--force-new-cluster` is refused, and new servers can join.
    group.kill(survivor).await;
    let again = group
        .go_on_alone(survivor)
        .await
        .expect_err("it is the only member already");
    assert!(again.contains("without --force-new-cluster"), "{again}");
    group.revive(survivor).await;
    group.join().await;
    group
        .until("the new one is a voter", |group| {
            group
                .servers()
                .all(|server| server.replica().status().voters.len() == 2)
        })
        .await;
    create(group.server(3), "by-the-new-one").await;
    let state = group.server(3).replica().snapshot();
    for name in ["kept-0", "kept-8", "alone", "undisturbed", "by-the-new-one"] {
        assert!(state.get(&key(name)).is_some(), "{name}");
    }
    group.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_shows_the_heartbeats_of_other_servers_in_a_nodes_lease() {
    let group = Group::of(2).await;
    let leader = group.leader().await;
    let node = Object::from_value(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}}));
    let write = Write::new(Key::new("nodes", "", "n"), Operation::Create(node.expect("a node")));
    group
        .server(leader)
        .replica()
        .commit_one(write.into())
        .await
        .expect("it is created");
    let heartbeat = async || {
        let beats = futures::stream::iter([HeartbeatRequest { node: "n".to_owned() }]);
        let answers = NodesClient::new(group.channel(leader)).heartbeat(beats).await;
        answers
            .expect("a stream")
            .into_inner()
            .message()
            .await
            .expect("an answer");
    };
    let lease = Key::new("leases.coordination.k8s.io", "kube-node-lease", "n");
    let renew_time = async || {
        let request = GetRequest {
            key: Some((&lease).into()),
            stale: false,
            ..GetRequest::default()
        };
        let found = ObjectsClient::new(group.channel(1 - leader))
            .get(request)
            .await
            .expect("the Lease");
        found.into_inner().object().expect("an object").field_value("spec")["renewTime"].to_string()
    };
    heartbeat().await;
    group
        .until("the Lease exists", |group| {
            group.server(leader).replica().snapshot().get(&lease).is_some()
        })
        .await;
    let before = renew_time().await;
    heartbeat().await;
    assert!(renew_time().await > before);
    group.end().await;
}
