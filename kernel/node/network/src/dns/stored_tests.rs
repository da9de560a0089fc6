//! Tests the way of names from objects and from their file to the DNS server of a data plane.
use super::{
    DnsNames, listen, persist,
    zone_tests::{service, slice},
};
use crate::{
    objects::endpoints,
    testing::{TIMEOUT, TestDataPlane},
};
use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RecordType},
};
use sampan_api::Object;
use sampan_client::WatchEvent;
use sampan_data_plane::{DataPlane, sockets, tables::DnsSockets};
use sampan_node_plugins::network::Protocol;
use serde_json::json;
use std::{
    fs,
    net::{SocketAddr, UdpSocket},
    os::unix::fs::PermissionsExt,
    path::Path,
};

const NO_NAME: [&str; 1] = ["no name"];

/// Gives a data plane sockets at an address with any port, and returns the address for UDP.
fn listen_at(data_plane: &DataPlane, address: [u8; 4]) -> SocketAddr {
    let any = SocketAddr::from((address, 0));
    listen(data_plane, &[any]).unwrap();
    let row = data_plane.get::<DnsSockets>(&(any, Protocol::Udp)).unwrap();
    sockets::local_address(&row.descriptor.unwrap()).unwrap()
}

fn web() -> Object {
    service("web", json!({"clusterIP": "10.96.0.10"}))
}

struct Node {
    names: DnsNames,
    data_plane: TestDataPlane,
    server: SocketAddr,
}

impl Node {
    fn start(file: &Path) -> Self {
        let data_plane = TestDataPlane::start();
        Node {
            names: DnsNames::start(&data_plane, file.to_owned(), None),
            server: listen_at(&data_plane, [127, 0, 0, 1]),
            data_plane,
        }
    }

    /// Starts with the Services `web`, `db` and `away`.
    fn with_services(file: &Path) -> Self {
        let node = Node::start(file);
        let away = json!({"type": "ExternalName", "externalName": "web.prod.svc.cluster.local"});
        for object in [
            web(),
            service("db", json!({"clusterIP": "None"})),
            slice("db", 0, json!([{"addresses": ["10.42.0.5"], "hostname": "db-0"}])),
            service("away", away),
        ] {
            node.apply(object);
        }
        node
    }

    fn apply(&self, object: Object) {
        let key = object.key().unwrap();
        self.names.take(&key.resource, &[WatchEvent::Applied(object.into())]);
    }

    /// Asks for the addresses of a name in the namespace `prod`.
    fn ask(&self, name: &str) -> Vec<String> {
        self.data_plane.settle();
        let name = Name::from_ascii(format!("{name}.prod.svc.cluster.local.")).unwrap();
        let mut query = Message::new(1, MessageType::Query, OpCode::Query);
        query.queries.push(Query::query(name, RecordType::A));
        let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 512]);
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.send_to(&query.to_vec().unwrap(), self.server).unwrap();
        let length = socket.recv(&mut buffer).unwrap();
        let answer = Message::from_vec(&buffer[..length]).unwrap();
        if answer.metadata.response_code == ResponseCode::NXDomain {
            return NO_NAME.map(str::to_owned).into();
        }
        answer.answers.iter().map(|record| record.data.to_string()).collect()
    }
}

#[tokio::test]
async fn names_go_with_their_objects() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::with_services(&dir.path().join("dns.json"));
    let synced = |uids: &[&str]| [WatchEvent::Synced(uids.iter().map(|uid| (*uid).to_owned()).collect())];
    assert_eq!(node.ask("web"), ["10.96.0.10"]);
    node.names.take("services", &[WatchEvent::Deleted(web().into())]);
    assert_eq!(node.ask("web"), NO_NAME);
    node.apply(web());
    node.names.take("services", &synced(&["service-db"]));
    assert_eq!(node.ask("web"), NO_NAME);
    assert_eq!(node.ask("db"), ["10.42.0.5"]);
    node.names.take(endpoints::RESOURCE, &synced(&[]));
    assert_eq!(node.ask("db"), NO_NAME);
}

#[tokio::test]
async fn an_invalid_object_changes_no_record() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::with_services(&dir.path().join("dns.json"));
    node.apply(service("web", json!({"ports": "many"})));
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": "prod"}});
    node.apply(Object::from_value(&pod).unwrap());
    assert_eq!(node.ask("web"), ["10.96.0.10"]);
}

#[tokio::test]
async fn names_outlive_the_agent() {
    let dir = tempfile::tempdir().unwrap();
    let (file, copy) = (dir.path().join("dns.json"), dir.path().join("copy.json"));
    let first = Node::with_services(&file);
    test_support::until_async!(file.exists(), within TIMEOUT, every 50 ms, "nothing is written");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let next = Node::start(&file);
    assert_eq!(next.ask("web"), ["10.96.0.10"]);
    for name in ["db", "db-0.db", "away"] {
        assert_eq!(next.ask(name), first.ask(name), "{name}");
    }
    let text = fs::read_to_string(&file).unwrap();
    persist::write(&copy, &next.data_plane).unwrap();
    assert_eq!(fs::read_to_string(&copy).unwrap(), text);

    // An invalid file, or one of another cluster, is ignored.
    for ignored in [
        text.replace("cluster.local", "other.example"),
        "{\"version\": 1, ".to_owned(),
    ] {
        fs::write(&copy, ignored).unwrap();
        assert_eq!(Node::start(&copy).ask("web"), NO_NAME);
    }
}

#[tokio::test]
async fn a_new_agent_prefers_the_names_of_the_data_plane_to_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, outdated) = (
        Node::with_services(&dir.path().join("dns.json")),
        dir.path().join("outdated.json"),
    );
    persist::write(&outdated, &node.data_plane).unwrap();
    node.apply(service("web", json!({"clusterIP": "10.96.0.12"})));
    node.names = DnsNames::start(&node.data_plane, outdated, None);
    assert_eq!(node.ask("web"), ["10.96.0.12"]);
}

#[test]
fn an_address_that_is_not_there_yet() {
    let (first, second) = (TestDataPlane::start(), TestDataPlane::start());
    let taken = listen_at(&first, [198, 51, 100, 53]);
    assert_eq!(listen_at(&first, [198, 51, 100, 53]), taken, "it keeps its sockets");
    let error = listen(&second, &[taken]).unwrap_err().to_string();
    assert!(error.contains(&taken.to_string()), "{error}");
}
