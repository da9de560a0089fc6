//! Reads the snapshot of one call.
use gateway_model::{Cluster, LISTENER_SETS, annotations, backends, parents};
use sampan_sdk::{
    controller::{Key, Object, Query, Snapshot},
    time,
    views::{PluginSpec, ServicePort, ServiceSpec},
};
use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

pub const PLUGINS: &str = "plugins.sampan.dev";

pub struct Objects<'a> {
    pub snapshot: &'a dyn Snapshot,
    /// The time of the call, as in conditions.
    pub now: String,
    pub now_ms: u64,
    /// Many routes and listeners refer to the same objects.
    parsed: RefCell<BTreeMap<Key, Option<Rc<Object>>>>,
}

impl<'a> Objects<'a> {
    pub fn new(snapshot: &'a dyn Snapshot, now_ms: u64) -> Self {
        Objects {
            snapshot,
            now: time::format(now_ms),
            now_ms,
            parsed: RefCell::default(),
        }
    }

    pub fn keys(&self, query: Query) -> Vec<Key> {
        let found = self.snapshot.list(&query.only(&["kind"]));
        found.into_iter().map(|object| object.key).collect()
    }
}

/// Returns the entry of a Service's `spec.ports`.
pub fn port_of(service: &Object, number: u16, is_udp: bool) -> Option<ServicePort<'_>> {
    let protocol = if is_udp { "UDP" } else { "TCP" };
    let mut ports = ServiceSpec::new(service.spec()).ports().iter();
    ports.find(|port| port.port() == i64::from(number) && port.protocol() == protocol)
}

impl Cluster for Objects<'_> {
    fn get(&self, key: &Key) -> Option<Rc<Object>> {
        let read = || self.snapshot.get(key).map(Rc::new);
        self.parsed.borrow_mut().entry(key.clone()).or_insert_with(read).clone()
    }

    fn list(&self, resource: &str, namespace: &str) -> Vec<Rc<Object>> {
        let query = Query::in_namespace(resource, namespace).only(&["kind", "metadata.creationTimestamp", "spec"]);
        self.snapshot.list(&query).into_iter().map(Rc::new).collect()
    }

    fn listener_sets(&self, gateway: &Key) -> Vec<Rc<Object>> {
        let query = Query::all(LISTENER_SETS).with_field("spec.parentRef.name", &gateway.name);
        let fields = &[
            "kind",
            "metadata.creationTimestamp",
            "metadata.generation",
            "metadata.annotations",
            "spec",
            "status",
        ];
        let sets = self.snapshot.list(&query.only(fields)).into_iter();
        sets.filter(|set| parents::gateway_of(set).as_ref() == Some(gateway))
            .map(Rc::new)
            .collect()
    }

    fn service_port(&self, service: &Key, port: u16, is_udp: bool) -> Option<backends::Port> {
        let service = self.get(service)?;
        let port = port_of(&service, port, is_udp)?;
        Some(backends::Port {
            name: port.name().to_owned(),
            app_protocol: port.app_protocol().unwrap_or_default().to_owned(),
            restriction: annotations::restriction_of_backend(network_annotations::of(&service.json)),
        })
    }

    fn certificate_problem(&self, key: &Key) -> Option<String> {
        // The server parses the certificates, and has the result under this name.
        match self.get(&Key::new(
            &key.resource,
            &key.namespace,
            &format!("{}/certificate", key.name),
        )) {
            Some(check) => check.json["problem"].as_str().map(str::to_owned),
            None => Some("not found".to_owned()),
        }
    }

    fn has_filter(&self, slot: &str) -> bool {
        let plugins = self.snapshot.list(&Query::all(PLUGINS).with_field("spec.slot", slot));
        let mut specs = plugins.iter().map(|plugin| PluginSpec::new(plugin.spec()));
        specs.any(|spec| spec.world() == "filter" && spec.mode() == "Active")
    }
}
