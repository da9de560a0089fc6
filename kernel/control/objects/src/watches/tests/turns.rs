//! Tests of the watches that all nodes have: their turns, their differences, and the lists that they share.
use super::{
    super::{
        filter::Filter,
        groups::{Groups, WatchMember},
        inbox::Inbox,
        turns,
    },
    *,
};
use futures::FutureExt;
use sampan_api::watch_delay;
use sampan_state::{Event, EventKind};
use std::sync::Arc;

const SLICES: &str = turns::RESOURCES[1];

fn client(resource: &str, number: usize) -> Client {
    let paths = ["metadata.labels", "endpoints", "status.phase"];
    let mut client = Client::new(&format!("n{number}"), ["", "", ""], &paths);
    client.selection = Selection::of(resource);
    client.request.patches = resource == SLICES;
    client.request.batches = !number.is_multiple_of(3);
    client
}

fn node(name: &str) -> Write {
    create(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}))
}

fn slice(name: &str) -> Write {
    let metadata = json!({"name": name, "namespace": "a"});
    create(&json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata}))
}

/// Creates, deletes or changes an object. Only a Node's own agent sees its phase, and nobody sees annotations.
fn random_write(resource: &str, state: &Snapshot, random: &mut Random) -> Write {
    let name = format!("n{}", random.below(4));
    let created = if resource == SLICES { slice(&name) } else { node(&name) };
    let value = random.pick(&["x", "y"]);
    let operation = match random.below(6) {
        _ if state.get(&created.key).is_none() => return created,
        0 => Operation::Delete(Deletion::default()),
        1 => Operation::MergeStatus(json!({"status": {"phase": value}})),
        2 => Operation::Merge(json!({"metadata": {"annotations": {"a": value}}})),
        _ => Operation::Merge(json!({"metadata": {"labels": {"a": value}}})),
    };
    Write::new(created.key, operation)
}

#[tokio::test]
async fn nodes_that_join_and_resume_at_any_time_see_only_states_of_the_cluster() {
    let mut server = Server::start().await;
    let mut random = Random::new(94);
    for resource in turns::RESOURCES {
        let mut clients = Vec::new();
        for _ in 0..12 {
            for _ in 0..8 {
                let write = random_write(resource, &server.replica.snapshot(), &mut random);
                server.commit(write).await;

                clients.push(client(resource, clients.len()));
                clients.last_mut().unwrap().open(&server).await;
            }
            let resuming = random.index(clients.len());
            assert!(clients[resuming].open(&server).await);
            for client in &mut clients {
                client.catch_up(&server).await;
            }
        }
        assert!(clients.iter().all(|one| one.request.batches || one.batches.is_empty()));
    }
    server.replica.shutdown().await;
}

#[tokio::test]
async fn a_node_that_overflows_its_inbox_misses_nothing() {
    let mut server = Server::start().await;
    let mut client = client(SLICES, 1);
    server.commit(slice("s")).await;
    client.open(&server).await;
    for number in 0..20 {
        let patch = json!({"metadata": {"labels": {"a": number.to_string()}}, "unseen": "x".repeat(500_000)});
        server
            .commit(Write::new(Key::new(SLICES, "a", "s"), Operation::Merge(patch)))
            .await;
    }
    client.catch_up(&server).await;
}

#[tokio::test]
async fn a_list_is_encoded_once_but_for_the_pages_that_differ() {
    let mut server = Server::start().await;
    let nodes = (0..2000).map(|number| node(&format!("n{number}")));
    for some in Vec::from_iter(nodes).chunks(100) {
        server.commit(some.to_vec()).await;
    }

    let mut clients = [0, 1, 2].map(|number| client("nodes", number));
    clients[0].open(&server).await;
    for (number, client) in clients[1..].iter_mut().enumerate() {
        server.commit(node(&format!("new{number}"))).await;
        client.open(&server).await;
        client.catch_up(&server).await;
    }

    let [_, earlier, later] = clients.map(|client| client.batches);
    let is_new = |batch: &&bytes::Bytes| earlier.iter().all(|known| known.as_ptr() != batch.as_ptr());
    // The page of the earlier node, and that of the new Node, which may have become two.
    assert!(later.len() > 6 && later.iter().filter(is_new).count() <= 3);
    assert!(later.iter().map(bytes::Bytes::len).sum::<usize>() < 2000 * 60);
}

#[tokio::test]
async fn a_round_is_short_while_an_agent_does_not_allow_for_a_long_one() {
    let mut server = Server::start().await;
    let status = json!({"level": sampan_api::FEATURE_LEVEL});
    let metadata = json!({"name": sampan_state::features::NAME});
    let cluster = json!({"apiVersion": "sampan.dev/v1", "kind": "Cluster", "metadata": metadata, "status": status});
    server.commit(create(&cluster)).await;

    for (level, expected_ms) in [(14, 1000), (13, 200)] {
        let status = json!({"nodeInfo": {"containerRuntimeVersion": format!("sampan://0.6.0+level.{level}")}});
        let metadata = json!({"name": format!("n{level}")});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status});
        server.commit(create(&node)).await;
        assert_eq!(
            turns::longest_round(&server.replica.snapshot()).as_millis(),
            expected_ms
        );
    }
}

/// Returns the inboxes of a group that has been given a Node and a change of it.
fn group_after_two_changes(watches: usize) -> (Groups, Vec<Arc<Inbox>>) {
    let filter = Arc::new(Filter {
        selection: Selection::of("nodes"),
        takes_turns: true,
        ..Filter::default()
    });
    let mut groups = Groups::default();
    let inboxes = Vec::from_iter((0..watches).map(|_| Arc::<Inbox>::default()));
    for inbox in &inboxes {
        let (filter, node, inbox) = (filter.clone(), "n".into(), inbox.clone());
        groups.add(&WatchMember { filter, node, inbox }, 0);
    }

    let mut object = Object::default();
    object.metadata.resource_version = 1;
    let object = Arc::new(object);
    for (revision, kind) in [(1, EventKind::Added), (2, EventKind::Modified)] {
        let event = Event {
            cause: Default::default(),
            previous: (kind == EventKind::Modified).then(|| object.clone()),
            kind,
            revision,
            key: Key::new("nodes", "", "a"),
            object: object.clone(),
        };
        groups.deliver(&[Arc::new(event)], revision);
    }
    (groups, inboxes)
}

/// Empties the inboxes, and returns the number of events with an object for each that was woken.
fn woken(inboxes: &[Arc<Inbox>]) -> Vec<usize> {
    let unread = inboxes.iter().filter_map(|inbox| inbox.take().now_or_never());
    let events = unread.map(|unread| {
        let batches = unread.differences.iter().flat_map(|difference| &difference.batches);
        let events = batches.flat_map(|batch| &batch.events);
        events.filter(|event| event.item.is_some()).count()
    });
    events.collect()
}

#[test]
fn few_nodes_get_each_change_at_once_and_many_get_the_difference_in_turns() {
    let (groups, inboxes) = group_after_two_changes(63);
    assert_eq!(woken(&inboxes), [2; 63]);
    assert!(!groups.has_backlog);

    let (mut groups, inboxes) = group_after_two_changes(100);
    assert_eq!(woken(&inboxes), [0; 0]);
    for _ in 0..4 {
        assert!(groups.has_backlog);
        groups.take_turns(2, watch_delay::LONGEST);
        assert_eq!(woken(&inboxes), [1; 25]);
    }
    assert!(!groups.has_backlog);
}
