//! Tests the plugins that run on nodes: a node that sends objects to a plugin and applies its operations.
use crate::{
    network::{Delta, Identity, Key, Object, OfNetwork, range},
    planning::{Planner, Policy, TableEntry},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A node that runs a network plugin.
pub type Datapath<N> = FakeNode<OfNetwork<N>>;

/// A node that runs an ingress plugin.
#[cfg(feature = "ingress")]
pub type Routing02<I> = FakeNode<crate::ingress_02::OfIngress<I>>;

/// A node that runs a plugin.
///
/// ```
/// use sampan_sdk::{Value, network::*, testing::{Datapath, network_node}};
/// # use std::collections::BTreeSet;
/// # #[derive(Default)]
/// # struct Mine;
/// # impl Network for Mine {
/// #     type Key = ();
/// #     fn describe() -> Description { description("mine", "1.0.0", "") }
/// #     fn watches() -> &'static [&'static str] { &["nodes", "endpointslices.discovery.k8s.io"] }
/// #     fn tables() -> &'static [Table] { &[] }
/// #     fn touched(&self, _: &Change<'_>, _: &View, _: &mut BTreeSet<()>) {}
/// #     fn desired(&self, _: &(), _: &View) -> Vec<Entry> { Vec::new() }
/// # }
///
/// // `Mine` fills no table.
/// let mut node = Datapath::<Mine>::new("a", &Value::Null);
/// assert_eq!(node.apply(&[network_node("b", "10.244.2.0/24", "192.0.2.2")]), []);
/// node.assert_matches_fresh_instance();
/// ```
pub struct FakeNode<P: Policy> {
    planner: Planner<P>,
    me: Identity,
    config: String,
    objects: BTreeMap<(String, String, String), String>,
    entries: Entries<P::Entry>,
}

type Entries<E> = BTreeMap<<E as TableEntry>::Key, E>;
type Ops<P> = Vec<<<P as Policy>::Entry as TableEntry>::Op>;

/// Returns the resource of a kind.
fn resource(kind: &str) -> &'static str {
    match kind {
        "Node" => "nodes",
        "Namespace" => "namespaces",
        "Service" => "services",
        "EndpointSlice" => "endpointslices.discovery.k8s.io",
        "Pod" => "pods",
        "NetworkPolicy" => "networkpolicies.networking.k8s.io",
        "Ingress" => "ingresses.networking.k8s.io",
        "IngressClass" => "ingressclasses.networking.k8s.io",
        "GatewayClass" => "gatewayclasses.gateway.networking.k8s.io",
        "Gateway" => "gateways.gateway.networking.k8s.io",
        "ListenerSet" => "listenersets.gateway.networking.k8s.io",
        "HTTPRoute" => "httproutes.gateway.networking.k8s.io",
        "GRPCRoute" => "grpcroutes.gateway.networking.k8s.io",
        "TLSRoute" => "tlsroutes.gateway.networking.k8s.io",
        "TCPRoute" => "tcproutes.gateway.networking.k8s.io",
        "UDPRoute" => "udproutes.gateway.networking.k8s.io",
        "ReferenceGrant" => "referencegrants.gateway.networking.k8s.io",
        "BackendTLSPolicy" => "backendtlspolicies.gateway.networking.k8s.io",
        other => panic!("unknown kind {other}"),
    }
}

fn key((resource, namespace, name): &(String, String, String)) -> Key {
    Key {
        resource: resource.clone(),
        namespace: namespace.clone(),
        name: name.clone(),
    }
}

impl<P: Policy> FakeNode<P> {
    /// Creates the node `node` with the pod range 10.244.1.0/24.
    pub fn new(node: &str, config: &Value) -> Self {
        let read = |text| range(text).into_iter().collect();
        let me = Identity {
            node: node.to_owned(),
            pod_ranges: read("10.244.1.0/24"),
            service_ranges: read("10.96.0.0/12"),
        };
        let mut datapath = FakeNode {
            planner: Planner::default(),
            me,
            config: if config.is_null() {
                "{}".to_owned()
            } else {
                config.to_string()
            },
            objects: BTreeMap::new(),
            entries: BTreeMap::new(),
        };
        datapath.planner = datapath.fresh();
        datapath
    }

    fn fresh(&self) -> Planner<P> {
        let mut planner = Planner::default();
        if let Err(error) = planner.configure(&self.config) {
            panic!("the config was refused: {error}");
        }
        planner.start(self.me.clone());
        planner
    }

    /// Creates or changes objects.
    pub fn apply(&mut self, objects: &[Value]) -> Ops<P> {
        let deltas = objects.iter().map(|object| {
            let metadata = crate::metadata_of(object);
            let kind = object["kind"].as_str().unwrap_or_default();
            let own = (
                resource(kind).to_owned(),
                metadata.namespace().to_owned(),
                metadata.name().to_owned(),
            );
            self.objects.insert(own.clone(), object.to_string());
            Delta::Changed(Object {
                key: key(&own),
                json: object.to_string(),
            })
        });
        let deltas = deltas.collect();
        self.plan(deltas)
    }

    /// Deletes an object.
    pub fn delete(&mut self, kind: &str, namespace: &str, name: &str) -> Ops<P> {
        let own = (resource(kind).to_owned(), namespace.to_owned(), name.to_owned());
        assert!(
            self.objects.remove(&own).is_some(),
            "{kind} {namespace}/{name} does not exist"
        );
        self.plan(vec![Delta::Gone(key(&own))])
    }

    fn plan(&mut self, deltas: Vec<Delta>) -> Ops<P> {
        let ops = self.planner.plan(deltas);
        apply_ops(&mut self.entries, &ops);
        ops
    }

    /// Returns the entries of all tables.
    pub fn entries(&self) -> Vec<P::Entry> {
        self.entries.values().cloned().collect()
    }

    /// Asserts that a fresh instance returns the same entries when it receives all objects at once.
    pub fn assert_matches_fresh_instance(&self) {
        let told = self.objects.iter().map(|(own, json)| {
            Delta::Changed(Object {
                key: key(own),
                json: json.clone(),
            })
        });
        let mut entries = BTreeMap::new();
        apply_ops(&mut entries, &self.fresh().plan(told.collect()));
        assert_eq!(entries, self.entries, "a fresh instance returns other entries");
    }
}

/// Applies operations. Panics on one that changes nothing.
fn apply_ops<E: TableEntry>(entries: &mut Entries<E>, ops: &[E::Op]) {
    for op in ops {
        match E::said(op) {
            Ok(entry) => {
                let before = entries.insert(entry.key(), entry.clone());
                assert_ne!(before.as_ref(), Some(entry), "set without a change");
            }
            Err(key) => assert!(entries.remove(key).is_some(), "{key:?} is removed, but does not exist"),
        }
    }
}

/// Creates a node with a pod range.
pub fn network_node(name: &str, pods: &str, address: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": {"podCIDR": pods, "podCIDRs": [pods]},
        "status": {"addresses": [{"type": "Hostname", "address": name}, {"type": "InternalIP", "address": address}]}})
}
