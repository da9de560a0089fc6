//! Tests the state that a start finds after the agent was killed.
use super::*;
use sampan_node_plugins::network::{Datapath, Protocol};
use serde_json::json;
use std::{fs, os::unix::fs::PermissionsExt};

struct Node {
    _dir: tempfile::TempDir,
    persister: NetworkPersister,
    applied: Datapath,
}

fn reserved() -> ReservedPorts {
    ReservedPorts {
        machines: [("192.0.2.1:6443".parse().unwrap(), Protocol::Tcp)].into(),
        ingress: Some([443].into()),
    }
}

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (persister, _) = NetworkPersister::open(dir.path().join("network.json"));
        let mut node = Node {
            _dir: dir,
            persister,
            applied: Datapath::default(),
        };
        node.persister.decided();
        node.apply([frontend(0)]);
        assert_eq!(node.restored(), None, "the rules are not known yet");
        node.persister.rules_planned();
        node.apply([frontend(0)]);
        node
    }

    fn apply(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let before = std::mem::replace(&mut self.applied, Datapath::with(entries));
        self.persister.planned(&before.changes_to(&self.applied), &[]);
        let state = Current {
            slots: &Slots::resuming([("all".to_owned(), self.applied.clone())]),
            ingresses: &Slots::default(),
            peers: &Peers::resuming([("b".to_owned(), 7000)].into()),
            isolation: &Isolation::default(),
        };
        self.persister.store(&state, reserved);
    }

    fn restored(&self) -> Option<Datapath> {
        Some(read(&self.persister.path).ok()?.slots.sums().next()?.1.clone())
    }
}

fn frontend(sources: usize) -> Entry {
    let frontend = json!({"key": {"destination": {"Node": "V4"}, "port": 30_000, "protocol": "Tcp"}, "scope": "NodePort",
        "service": "web", "affinity_seconds": 0, "inside": {"backends": [], "otherwise": "Drop"},
        "sources": vec![json!({"address": {"V4": 1}, "prefix": 32}); sources]});
    Entry::Frontend(serde_json::from_value(frontend).unwrap())
}

fn rules() -> Entry {
    Entry::Rules(serde_json::from_value(json!({"pod": {"namespace": "a", "name": "db"}, "ingress": []})).unwrap())
}

#[test]
fn restrictions_are_stored_at_once_without_a_new_file() {
    let mut node = Node::new();
    let path = node.persister.path.clone();
    let file = fs::read(&path).unwrap();
    for entries in [vec![frontend(1)], vec![frontend(1), rules()], vec![rules()]] {
        node.apply(entries);
        assert_eq!(node.restored().unwrap(), node.applied);
    }
    node.apply([frontend(0), rules()]);
    assert_eq!(node.restored().unwrap(), node.applied, "so are endpoints");
    assert_eq!(fs::read(&path).unwrap(), file);
    let restored = read(&path).unwrap();
    assert_eq!((restored.reserved, restored.peers.ports()["b"]), (reserved(), 7000));
    for path in [journal_of(&path), path] {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn a_change_of_routes_needs_no_new_file() {
    let mut node = Node::new();
    let removal = ingress::Op::Remove(ingress::EntryKey::Pool("gone".to_owned()));
    node.persister.planned(&[], &[removal]);
    node.apply([frontend(0)]);
    assert!(
        fs::read_to_string(journal_of(&node.persister.path))
            .unwrap()
            .contains("gone")
    );
    assert_eq!(node.persister.due(), None);
}

#[test]
fn endpoints_are_synced_only_if_an_address_is_reused() {
    let persister = &mut Node::new().persister;
    persister.expedite();
    assert!(persister.unsaved.urgency == Urgency::Later, "nothing has changed");
    persister.planned(&[Op::Set(frontend(0))], &[]);
    assert!(persister.unsaved.urgency == Urgency::Written);
    persister.expedite();
    assert!(persister.unsaved.urgency == Urgency::Synced);
}

#[test]
fn torn_and_earlier_records_are_ignored_and_damage_is_not() {
    let mut node = Node::new();
    node.apply([frontend(1)]);
    let journal = journal_of(&node.persister.path);
    let earlier = fs::read_to_string(&journal).unwrap();
    node.persister.decided();
    node.apply([rules()]);
    fs::write(&journal, earlier + "{").unwrap();
    assert_eq!(node.restored().unwrap(), node.applied);
    fs::write(&journal, "{\n").unwrap();
    assert_eq!(node.restored(), None);
}

#[test]
fn the_file_goes_if_a_restriction_cannot_be_stored() {
    let mut node = Node::new();
    let journal = journal_of(&node.persister.path);
    fs::remove_file(&journal).unwrap();
    fs::create_dir(&journal).unwrap();
    node.persister.journal = None;
    node.apply([rules()]);
    assert!(!node.persister.path.exists() && node.persister.due().is_some());
}

#[test]
fn the_file_of_an_older_agent_is_read() {
    let node = Node::new();
    fs::write(
        &node.persister.path,
        r#"{"version": 1, "datapaths": {}, "ports": {"b": 1}}"#,
    )
    .unwrap();
    let restored = read(&node.persister.path).unwrap();
    assert!(restored.peers.ports().len() == 1 && restored.reserved.ingress.is_none() && !restored.knows_routes);
}
