//! Tests of the rows of nodes and settings, and of the times at which the file is written.
use super::*;
use crate::dns::persist;
use sampan_data_plane::tables::Settings as DataPlaneSettings;
use serde_json::{Value, json};
use std::{collections::HashSet, fs, path::Path};

/// Returns the names of a machine that has just started. Nothing is written in the background while a test does not yield.
fn boot(dir: &Path) -> DnsNames {
    let data_plane = DataPlane::attach(dir, None, DataPlaneSettings::default());
    DnsNames::start(&data_plane, dir.join("dns.json"), Some([10, 42, 0, 1].into()))
}

fn applied(object: &Value) -> [WatchEvent; 1] {
    [WatchEvent::Applied(Box::new(Object::from_value(object).unwrap()))]
}

fn node(heartbeat: &str) -> [WatchEvent; 1] {
    let addresses = json!([{"type": "InternalIP", "address": "192.0.2.1"}, {"type": "InternalIP", "address": "127.0.0.1"},
        {"type": "ExternalIP", "address": "203.0.113.1"}, {"type": "Hostname", "address": "n1"}]);
    let conditions = json!([{"type": "Ready", "lastHeartbeatTime": heartbeat}]);
    applied(
        &json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1", "uid": "n1"},
        "status": {"addresses": addresses, "conditions": conditions}}),
    )
}

/// Gives the Service of this name one endpoint, or none.
fn serve(names: &DnsNames, name: &str, cluster_ip: &str, address: Option<IpAddr>) {
    let metadata = json!({"name": name, "namespace": "prod", "labels": {"kubernetes.io/service-name": name}});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"clusterIP": cluster_ip}});
    names.take("services", &applied(&service));
    let listed = Vec::from_iter(address.map(|address| json!({"addresses": [address]})));
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
        "addressType": "IPv4", "endpoints": listed});
    names.take(endpoints::RESOURCE, &applied(&slice));
}

#[tokio::test]
async fn nodes_and_settings_survive_a_start_without_servers() {
    let dir = tempfile::tempdir().unwrap();
    let (file, names) = (dir.path().join("dns.json"), boot(dir.path()));
    names.take("nodes", &node("2026-01-01T00:00:00Z"));
    let data = json!({"hosts": "192.0.2.7 nas", "upstreamNameservers": "[\"192.0.2.53\"]"});
    assert_eq!(names.configure(&[&Object::default().with_field("data", &data)]), [None]);
    persist::write(&file, &names.data_plane).unwrap();

    let names = boot(dir.path());
    let rows = &names.data_plane;
    let nodes = rows.rows::<DnsNodes>();
    assert_eq!(nodes[0].1.value.addresses, [IpAddr::from([192, 0, 2, 1])]);
    assert_eq!(rows.get::<DnsRecords>(&()).unwrap().value.hosts.len(), 1);
    assert_eq!(rows.get::<DnsForwarding>(&()).unwrap().value.upstream, ["192.0.2.53"]);
    names.take("nodes", &node("2026-01-01T00:05:00Z"));
    assert!(!names.file.take_change(), "a heartbeat is no change");
    names.take("nodes", &[WatchEvent::Synced(HashSet::new())]);
    names.configure(&[]);
    assert!(names.file.take_change());
    assert!(rows.is_empty::<DnsNodes>() && rows.is_empty::<DnsRecords>() && rows.is_empty::<DnsForwarding>());
}

#[tokio::test]
async fn the_file_of_an_older_agent_opens() {
    let dir = tempfile::tempdir().unwrap();
    let web = json!({"uid": "u", "face": "Headless", "ports": [], "all_ready": false});
    let file =
        json!({"version": 1, "domain": "cluster.local", "fed": {"services": [["prod", "web", web]], "slices": []}});
    fs::write(dir.path().join("dns.json"), file.to_string()).unwrap();
    assert!(!boot(dir.path()).data_plane.is_empty::<Services>());
}

#[tokio::test]
async fn no_stored_name_leads_to_the_next_pod_with_an_address() {
    let dir = tempfile::tempdir().unwrap();
    let (file, names) = (dir.path().join("dns.json"), boot(dir.path()));
    let (of_db, of_web) = (IpAddr::from([10, 42, 0, 7]), IpAddr::from([10, 42, 0, 8]));
    let is_stored = |address: IpAddr| fs::read_to_string(&file).unwrap().contains(&address.to_string());
    serve(&names, "db", "None", Some(of_db));
    serve(&names, "web", "10.96.0.9", Some(of_web));
    persist::write(&file, &names.data_plane).unwrap();
    serve(&names, "db", "None", None);
    serve(&names, "web", "10.96.0.9", None);
    names.store_if_outdated([of_web].into_iter());
    assert!(
        is_stored(of_web),
        "its only name is the address itself, so the write can wait"
    );
    names.store_if_outdated([of_db].into_iter());
    assert!(!is_stored(of_db));
    fs::remove_file(&file).unwrap();
    names.store_if_outdated([of_db].into_iter());
    assert!(!file.exists(), "it is written once");
}

#[tokio::test]
async fn the_config_maps_of_coredns_add_to_the_settings() {
    let dir = tempfile::tempdir().unwrap();
    let names = boot(dir.path());
    let map = |name: &str, data: Value| {
        let mut map = Object::default().with_field("data", &data);
        map.metadata.name = name.to_owned();
        map
    };
    let own = map("kube-dns", json!({"hosts": "192.0.2.7 nas"}));
    let custom = json!({"corp.server": "corp.test:53 {\n forward . 192.0.2.9:5353\n}",
        "more.override": "hosts {\n 192.0.2.8 nas printer\n}\nrewrite name shop.test web.prod.svc.cluster.local"});
    let stored = json!({"Corefile": ".:53 {\n forward . 192.0.2.53\n template IN A\n}"});

    let warnings = names.configure(&[&own, &map("coredns-custom", custom), &map("coredns", stored)]);

    assert!(
        matches!(&warnings[..], [None, None, Some(one)] if one.contains("template IN A")),
        "{warnings:?}"
    );
    assert_eq!(
        json!(names.row::<DnsForwarding>()),
        json!({"stub_domains": {"corp.test": ["192.0.2.9:5353"]}, "upstream": ["192.0.2.53"]})
    );
    assert_eq!(
        json!(names.row::<DnsRecords>()),
        json!({"hosts": [["nas", "192.0.2.7"], ["printer", "192.0.2.8"]], "aliases": {"shop.test": "web.prod.svc.cluster.local"}})
    );
}

#[tokio::test]
async fn no_name_leads_a_pod_to_its_own_loopback() {
    let dir = tempfile::tempdir().unwrap();
    let names = boot(dir.path());
    let endpoints = |address: [u8; 4]| {
        serve(&names, "exporter", "None", Some(address.into()));
        names.data_plane.rows::<Slices>().remove(0).1.value.endpoints
    };

    let at_gateway = Endpoint {
        label: "10-42-0-1".to_owned(),
        addresses: vec![[10, 42, 0, 1].into()],
        ready: true,
    };
    assert_eq!(endpoints([127, 0, 0, 1]), [at_gateway]);
    assert_eq!(endpoints([127, 42, 0, 2]), []);
}
