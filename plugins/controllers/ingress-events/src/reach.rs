//! Finds the backends and login servers that the namespace of an Ingress may not reach, or that do not exist.
use crate::{endpoints::SLICES, problem::Problem, settings};
use network_annotations::backends::{self, NODE_BACKENDS, SHARE_SERVICE, ServiceName};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query, Snapshot},
    pod_model::{cidr, well_known},
    serde_json::json,
    views::{EndpointSlice, NodeSpec, Service, ServiceSpec},
};
use std::{cell::RefCell, collections::BTreeSet, net::IpAddr};

pub const GRANTS: &str = "referencegrants.gateway.networking.k8s.io";

/// The most addresses of one Service that are looked up.
const MAX_ADDRESSES: usize = 20;

const REASON: &str = "BackendForbidden";

pub struct Reach<'a> {
    snapshot: &'a dyn Snapshot,
    /// The namespaces whose Services or grants were read.
    pub namespaces: RefCell<BTreeSet<String>>,
}

impl<'a> Reach<'a> {
    pub fn new(snapshot: &'a dyn Snapshot) -> Self {
        let namespaces = RefCell::default();
        Reach { snapshot, namespaces }
    }

    pub fn problems(&self, ingress: &Object) -> Vec<Problem> {
        let service = |namespace: &str, name: &str| self.service(namespace, name);
        let mut messages = backends::refusals(&ingress.json, &service, &|namespace| self.grants(namespace));

        let namespace = &ingress.key.namespace;
        for name in backends::services(ingress.spec()) {
            let mut addresses = self.written_addresses(namespace, name).into_iter().take(MAX_ADDRESSES);
            messages.extend(addresses.find_map(|address| {
                let cause = self.refusal_of_address(namespace, address)?;
                Some(format!(
                    "the address {address} of Service \"{name}\" gets no requests, because {cause}"
                ))
            }));
        }
        let forbidden = messages.into_iter().map(|message| Problem {
            reason: REASON,
            message,
        });
        forbidden.chain(self.missing_login(ingress)).collect()
    }

    /// Finds an `auth-url` that names a Service, or a port of one, that does not exist.
    fn missing_login(&self, ingress: &Object) -> Option<Problem> {
        let url = settings::of(ingress).access.external?.url;
        let ServiceName { namespace, name, .. } = ServiceName::parse(url.host.as_deref()?)?;
        let port = url.port.unwrap_or(if url.is_https { 443 } else { 80 });

        // Only a cluster IP has a fixed set of ports.
        let lacks_port = |spec: ServiceSpec<'_>| {
            let has_address = spec.cluster_ip().parse::<IpAddr>().is_ok();
            has_address && spec.ports().iter().all(|one| one.port() != i64::from(port))
        };
        let what = match self.service(namespace, name) {
            None => "not found".to_owned(),
            Some(service) if lacks_port(Service::new(&service).spec()) => format!("has no port {port}"),
            Some(_) => return None,
        };
        let message = format!("the login of auth-url fails with status 500: Service {namespace}/{name} {what}");
        Some(Problem {
            reason: "LoginMissing",
            message,
        })
    }

    fn service(&self, namespace: &str, name: &str) -> Option<Value> {
        self.namespaces.borrow_mut().insert(namespace.to_owned());
        Some(self.snapshot.get(&Key::new("services", namespace, name))?.json)
    }

    fn grants(&self, namespace: &str) -> Vec<Value> {
        let grants = self.snapshot.list(&Query::in_namespace(GRANTS, namespace));
        grants.iter().map(|grant| grant.spec().clone()).collect()
    }

    /// Returns the addresses that a client has given a Service.
    fn written_addresses(&self, namespace: &str, name: &str) -> Vec<IpAddr> {
        let labels = json!({well_known::SERVICE_NAME: name});
        let query = Query::in_namespace(SLICES, namespace).matching_labels(&labels);
        let query = query.matching_selector(crate::endpoints::NOT_OF_PODS);
        let slices = query.map(|query| self.snapshot.list(&query)).unwrap_or_default();
        let written = slices.iter().filter(|slice| !is_of_cluster(slice));
        let endpoints = written.flat_map(|slice| EndpointSlice::new(&slice.json).endpoints());

        let service = self.service(namespace, name).unwrap_or_default();
        let external_name = Service::new(&service).spec().external_name();
        let texts = endpoints
            .filter_map(|one| one.addresses().first())
            .chain([external_name]);
        texts.filter_map(|text| text.parse().ok()).collect()
    }

    fn refusal_of_address(&self, from: &str, address: IpAddr) -> Option<String> {
        let text = address.to_string();
        let with = |resource, field| {
            self.snapshot
                .list(&Query::all(resource).with_field(field, &text).only(&["metadata"]))
        };
        if !with("nodes", "status.addresses.address").is_empty() {
            let namespace = self.snapshot.get(&Key::new("namespaces", "", from));
            let is_allowed = namespace.is_some_and(|one| one.metadata().labels().get(NODE_BACKENDS) == Some("true"));
            return (!is_allowed).then(|| {
                format!("it is a node's: an administrator can run `sampan label namespace {from} {NODE_BACKENDS}=true`")
            });
        }

        let fields = ["spec.clusterIPs", "spec.externalIPs", "status.loadBalancer.ingress.ip"];
        let mut services = Vec::from_iter(
            fields
                .into_iter()
                .flat_map(|field| with("services", field))
                .map(|one| one.key),
        );
        if self.is_for_pods(address) {
            for slice in with(SLICES, "endpoints.addresses")
                .iter()
                .filter(|slice| is_of_cluster(slice))
            {
                let name = slice.metadata().labels().get(well_known::SERVICE_NAME);
                services.extend(name.map(|name| Key::new("services", &slice.key.namespace, name)));
            }
            if services.is_empty() {
                return Some(
                    "no Service selects a pod with that address: create one in the pod's namespace".to_owned(),
                );
            }
        }

        let refusals = services.iter().map(|key| self.refusal_of_service(from, key));
        Option::<Vec<_>>::from_iter(refusals)?.pop()
    }

    fn is_for_pods(&self, address: IpAddr) -> bool {
        let nodes = self.snapshot.list(&Query::all("nodes").only(&["spec.podCIDRs"]));
        let ranges = nodes.iter().flat_map(|node| NodeSpec::new(node.spec()).pod_cidrs());
        ranges.filter_map(cidr::parse).any(|range| range.contains(&address))
    }

    fn refusal_of_service(&self, from: &str, Key { namespace, name, .. }: &Key) -> Option<String> {
        let service = self.service(namespace, name).unwrap_or_default();
        let shared_with = Service::new(&service).metadata().annotations().get(SHARE_SERVICE);
        let named = ServiceName::new(namespace, name);
        (!named.admits(from, shared_with, self.grants(namespace).iter())).then(|| named.refusal(from))
    }
}

fn is_of_cluster(slice: &Object) -> bool {
    backends::is_of_cluster(slice.metadata().labels().get(well_known::SLICE_MANAGED_BY))
}
