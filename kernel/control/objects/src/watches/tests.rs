//! Tests of watches on a replica: a client's objects equal the state after any cuts and restarts.
mod turns;

use super::{Watches, projection::Projection};
use futures::{StreamExt, stream::BoxStream};
use prost::Message;
use sampan_api::{
    Key, Object, Operation, Plan, Reason, Revision, Selection, Write,
    plan::Deletion,
    rpc::{self, EventType},
    uid_digest::{self, UidDigest},
    watch_patch,
};
use sampan_auth::{
    authorization::Visibility,
    pki::{Identity, NODES},
};
use sampan_replica::{CHECKPOINTS, ReplicaConfig, ReplicaHandle, write_checkpoint};
use sampan_state::{Header, Snapshot, Store, skip_used_revisions};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};
use test_support::seeded::Random;

struct Server {
    replica: ReplicaHandle,
    watches: Watches,
    states: BTreeMap<Revision, Snapshot>,
    config: ReplicaConfig,
    _dir: tempfile::TempDir,
}

impl Server {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = ReplicaConfig::first_member(dir.path(), "test");
        let replica = ReplicaHandle::open(&config).unwrap();
        let watches = Watches::new(replica.clone(), Default::default());
        let mut server = Server {
            replica,
            watches,
            states: BTreeMap::new(),
            config,
            _dir: dir,
        };
        server
            .commit(create(
                &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}}),
            ))
            .await;
        server
    }

    async fn commit(&mut self, plan: impl Into<Plan>) {
        self.replica.commit_one(plan.into()).await.unwrap();
        let state = self.replica.snapshot();
        self.states.insert(state.revision(), state);
    }

    /// Restarts just after a checkpoint, and so without a history.
    async fn restart(&mut self) {
        self.restart_as(|_, _| {}).await;
    }

    async fn restart_as(&mut self, change: fn(&mut Store, &mut Header)) {
        let (mut header, mut store) = self.replica.state().await.unwrap();
        change(&mut store, &mut header);
        self.replica.shutdown().await;
        write_checkpoint(&self.config.dir.join(CHECKPOINTS), &header, &store, &self.config.keys).unwrap();
        self.replica = ReplicaHandle::open(&self.config).unwrap();
        self.watches = Watches::new(self.replica.clone(), Default::default());
        let state = self.replica.snapshot();
        assert_eq!(state.compacted(), state.revision());
        self.states.insert(state.revision(), state);
    }
}

fn create(object: &Value) -> Write {
    let object = Object::from_value(object).unwrap();
    Write::new(object.key().unwrap(), Operation::Create(object))
}

fn pod(name: &str, node: &str) -> Write {
    let metadata = json!({"name": name, "namespace": "a", "labels": {"app": "x"}});
    let spec = json!({"nodeName": node, "containers": [{"name": "c", "ports": [{"containerPort": 80}]}]});
    create(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
}

fn status(name: &str, field: &str, value: &str) -> Write {
    Write::new(
        Key::new("pods", "a", name),
        Operation::MergeStatus(json!({"status": {field: value}})),
    )
}

/// Returns the uid of an object, and the object without its revision.
fn entry(json: &[u8]) -> (String, Value) {
    let mut object = Object::from_stored(json).unwrap();
    object.metadata.resource_version = 0;
    (object.metadata.uid.clone(), object.to_value())
}

/// A node's watch.
struct Client {
    node: String,
    selection: Selection,
    request: rpc::WatchRequest,
    events: Option<BoxStream<'static, Result<rpc::WatchEvent, sampan_api::ApiError>>>,
    objects: BTreeMap<String, Value>,
    /// The batches that have come, and the rest of the last.
    batches: Vec<bytes::Bytes>,
    unread: VecDeque<rpc::WatchEvent>,
    /// The bases of patches, by the hash of the uid.
    texts: BTreeMap<u64, bytes::Bytes>,
}

impl Client {
    /// Selects pods.
    fn new(node: &str, [namespace, labels, fields]: [&str; 3], paths: &[&str]) -> Self {
        let selection = rpc::Selection {
            resource: "pods".to_owned(),
            namespace: namespace.to_owned(),
            label_selector: labels.to_owned(),
            field_selector: fields.to_owned(),
        };
        let fields = paths.iter().map(|&path| path.to_owned()).collect();
        Client {
            node: node.to_owned(),
            selection: Selection::try_from(&selection).unwrap(),
            request: rpc::WatchRequest {
                fields,
                digest: Some(0),
                ..Default::default()
            },
            events: None,
            objects: BTreeMap::new(),
            batches: Vec::new(),
            unread: VecDeque::new(),
            texts: BTreeMap::new(),
        }
    }

    /// Watches again. Returns false if its revision has expired, and it lists.
    async fn open(&mut self, server: &Server) -> bool {
        let who = Identity::new(format!("system:node:{}", self.node), vec![NODES.to_owned()]);
        let mut digest = UidDigest::default();
        self.objects.keys().for_each(|uid| digest.add(uid));
        self.request.digest = self.request.digest.and(Some(digest.0));
        let mut opened = server.watches.open(&who, &self.selection, &self.request, None).await;
        let is_expired = opened.as_ref().is_err_and(|error| error.reason == Reason::Expired);
        if is_expired {
            (self.request.revision, self.objects) = (0, BTreeMap::new());
            opened = server.watches.open(&who, &self.selection, &self.request, None).await;
        }
        self.events = Some(opened.unwrap());
        self.unread.clear();
        !is_expired
    }

    /// Returns the next event, with an object in place of a patch.
    async fn next(&mut self) -> rpc::WatchEvent {
        if self.unread.is_empty() {
            let next = tokio::time::timeout(Duration::from_secs(50), self.events.as_mut().unwrap().next());
            let message = next.await.unwrap().unwrap().unwrap();
            if message.batch.is_empty() {
                self.unread.push_back(message);
            } else {
                let plain = zstd::decode_all(&message.batch[..]).unwrap();
                self.unread.extend(rpc::WatchBatch::decode(&plain[..]).unwrap().events);
                self.batches.push(message.batch);
            }
        }

        let mut event = self.unread.pop_front().unwrap();
        if let Some(uid) = watch_patch::target(&event.patch) {
            event.object = Some(rpc::Object {
                json: watch_patch::apply(&self.texts[&uid], &event.patch).unwrap().into(),
                ..Default::default()
            });
        }
        if let Some(object) = &event.object {
            let uid = uid_digest::hash(&entry(&object.json).0);
            self.texts.insert(uid, object.json.clone());
        }
        event
    }

    /// Reads a list, a revision or a bookmark, compares the result with the state then, and returns the objects that came.
    async fn read(&mut self, server: &Server) -> Vec<rpc::Object> {
        let mut received = Vec::new();
        loop {
            let event = self.next().await;
            if let Some(object) = &event.object {
                let (uid, value) = entry(&object.json);
                let before = match event.r#type() {
                    EventType::Deleted => self.objects.remove(&uid),
                    _ => self.objects.insert(uid, value),
                };
                assert_eq!(before.is_none(), event.r#type() == EventType::Added, "{event:?}");
                received.push(object.clone());
            }
            if event.object.is_none() || (self.request.revision > 0 && !event.continues) {
                assert!(event.revision >= self.request.revision + u64::from(event.object.is_some()));
                assert_eq!(self.objects, self.expected(&server.states[&event.revision]));
                self.request.revision = event.revision;
                return received;
            }
        }
    }

    async fn catch_up(&mut self, server: &Server) -> Vec<rpc::Object> {
        let (mut received, expected) = (Vec::new(), self.expected(&server.replica.snapshot()));
        while self.objects != expected || self.request.revision == 0 {
            received.extend(self.read(server).await);
        }
        received
    }

    /// Selects without an index.
    fn expected(&self, state: &Snapshot) -> BTreeMap<String, Value> {
        let all = Selection::of(&self.selection.resource);
        let visibility = match all.resource.as_str() {
            "pods" | "nodes" => Visibility::OfNode(self.node.clone()),
            _ => Visibility::Whole,
        };
        let projection = Projection::parse(&self.request.fields).unwrap();
        let selected = state.list(&all).filter(|(key, pod)| self.selection.matches(key, pod));
        selected
            .map(|(key, pod)| entry(&projection.json(&visibility.listed(&key, pod, state).unwrap())))
            .collect()
    }
}

fn random_write(name: &str, state: &Snapshot, random: &mut Random) -> Write {
    let (key, value) = (Key::new("pods", "a", name), random.pick(&["x", "y", ""]));
    match random.below(5) {
        _ if state.get(&key).is_none() => pod(name, random.pick(&["n1", "n2", ""])),
        0 => Write::new(
            key,
            Operation::Delete(Deletion {
                final_: true,
                ..Deletion::default()
            }),
        ),
        1 => Write::new(key, Operation::Merge(json!({"metadata": {"labels": {"app": value}}}))),
        _ => status(name, random.pick(&["podIP", "message", "phase"]), value),
    }
}

#[tokio::test]
async fn the_objects_of_a_client_equal_the_state_after_any_cuts_and_restarts() {
    let seeds = std::env::var("SAMPAN_SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let (mut server, mut random, mut clients) = (Server::start().await, Random::new(seed), Vec::new());
        for (node, digest) in [("n1", Some(0)), ("n2", Some(0)), ("n2", None)] {
            for mut client in [
                Client::new(node, ["", "", ""], &[]),
                Client::new(node, ["", "", &format!("spec.nodeName={node}")], &[]),
                Client::new(node, ["a", "app=x", "status.podIP!="], &["status.podIP"]),
                Client::new(node, ["", "app!=y", ""], &["status.message", "metadata.labels"]),
            ] {
                client.request.digest = digest;
                client.request.batches = node == "n1";
                clients.push(client);
            }
        }
        for _ in 0..80 {
            let names = [random.pick(&["p", "q", "r"]), random.pick(&["s", "t"])];
            let writes = names.map(|name| random_write(name, &server.replica.snapshot(), &mut random));
            server.commit(Vec::from(writes)).await;
            if random.chance(1, 15) {
                server.restart().await;
                clients.iter_mut().for_each(|client| client.events = None);
            }
            for client in &mut clients {
                match random.below(6) {
                    0 => client.events = None,
                    1 | 2 => {}
                    _ if client.events.is_some() => drop(client.catch_up(&server).await),
                    _ => {
                        let oldest = &server.states[&server.replica.snapshot().compacted().max(1)];
                        let must_resume = client.request.revision >= oldest.revision()
                            || (client.request.digest.is_some()
                                && client.objects.keys().eq(client.expected(oldest).keys()));
                        assert!(client.open(&server).await || !must_resume);
                    }
                }
            }
        }
        server.replica.shutdown().await;
    }
}

#[tokio::test]
async fn a_change_is_encoded_once_and_sent_only_where_it_shows() {
    let mut server = Server::start().await;
    let paths = ["status.podIP", "status.message", "spec.containers.ports"];
    let mut clients =
        [("n1", ""), ("n2", ""), ("n3", "app=x")].map(|(node, labels)| Client::new(node, ["", labels, ""], &paths));
    for client in &mut clients {
        client.open(&server).await;
    }
    for write in [
        pod("p", "n1"),
        status("p", "phase", "a"),
        status("p", "message", "b"),
        status("p", "podIP", "c"),
    ] {
        server.commit(write).await;
    }
    let mut received = Vec::new();
    for client in &mut clients {
        received.push(client.catch_up(&server).await);
    }
    assert_eq!(Vec::from_iter(received.iter().map(Vec::len)), [3, 2, 2]);
    assert_eq!(received[1][1].json.as_ptr(), received[2][1].json.as_ptr());
    let (_, own) = entry(&received[0][2].json);
    assert_eq!(own["spec"], json!({"containers": [{"ports": [{"containerPort": 80}]}]}));
    assert_eq!(own["status"], json!({"message": "b", "podIP": "c"}));
}

#[tokio::test]
async fn a_client_gets_only_what_it_lacks_after_a_restart_and_lists_after_a_restore() {
    let (mut server, mut client) = (Server::start().await, Client::new("n1", ["", "", ""], &[]));
    server
        .commit(vec![pod("p", "n2"), pod("q", "n2"), pod("r", "n2")])
        .await;
    client.open(&server).await;
    client.catch_up(&server).await;
    server.commit(status("p", "podIP", "a")).await;
    server.restart().await;
    server
        .commit(vec![status("q", "message", "hidden"), pod("s", "n2")])
        .await;
    assert!(client.open(&server).await);
    let names = client
        .catch_up(&server)
        .await
        .into_iter()
        .map(|object| object.key.unwrap().name);
    assert_eq!(Vec::from_iter(names), ["p", "s"]);
    // Two restores of the same objects, a second apart.
    server
        .restart_as(|store, header| skip_used_revisions(store, header, 0))
        .await;
    assert!(!client.open(&server).await);
    client.catch_up(&server).await;
    server
        .restart_as(|store, header| skip_used_revisions(store, header, 1_000_000))
        .await;
    assert!(!client.open(&server).await);
}

#[tokio::test]
async fn a_client_that_overflows_its_inbox_misses_nothing() {
    let (mut server, mut client) = (
        Server::start().await,
        Client::new("n1", ["", "", "spec.nodeName=n1"], &["status.podIP"]),
    );
    server.commit(pod("p", "n1")).await;
    server
        .commit(Write::new(
            Key::new("pods", "a", "p"),
            Operation::Merge(json!({"large": "x".repeat(500_000)})),
        ))
        .await;
    client.open(&server).await;
    for number in 0..20 {
        server.commit(status("p", "podIP", &number.to_string())).await;
    }
    assert_eq!(client.catch_up(&server).await.len(), 21);
}

#[tokio::test]
async fn a_client_resumes_with_the_difference_of_another_and_the_events_since() {
    let mut server = Server::start().await;
    server.commit(pod("p", "n3")).await;
    let mut clients = ["n1", "n2"].map(|node| Client::new(node, ["", "", ""], &[]));
    for client in &mut clients {
        client.open(&server).await;
        client.catch_up(&server).await;
    }
    for (client, expected) in clients.iter_mut().zip([1, 3]) {
        for step in ["a", "b"] {
            server.commit(status("p", "podIP", &format!("{step}{expected}"))).await;
        }
        assert!(client.open(&server).await);
        assert_eq!(client.catch_up(&server).await.len(), expected);
    }
}
