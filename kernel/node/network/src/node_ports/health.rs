//! `healthCheckNodePort`: tells a load balancer outside of the cluster whether this node has ready endpoints of a
//! Service. Status, headers and body are those of kube-proxy.
use super::{Port, listen};
use crate::{
    health::HealthReporter,
    objects::endpoints::{self, is_ready},
};
use futures::FutureExt;
use http::{HeaderValue, StatusCode, header};
use sampan_api::Key;
use sampan_http::server::{self, Handler};
use sampan_node_plugins::{ObjectChange, ObjectIndex};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use tokio::{net::TcpStream, runtime::Handle, sync::watch, time::timeout};

/// Limits of a connection, which carries one request: its time, and its buffer in bytes.
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_BUFFER: usize = 16 << 10;

pub struct HealthChecks {
    runtime: Handle,
    health: HealthReporter,
    node: String,
    /// The unspecified address; that of IPv6 accepts both families.
    address: IpAddr,
    by_service: BTreeMap<Key, HealthCheck>,
    /// The namespaces whose endpoints must be counted again.
    changed: BTreeSet<String>,
}

struct HealthCheck {
    number: u16,
    endpoints: watch::Sender<usize>,
    _port: Port,
}

impl HealthChecks {
    /// Must be called within a tokio runtime.
    pub fn new(node: &str, is_dual: bool, health: &HealthReporter) -> Self {
        HealthChecks {
            runtime: Handle::current(),
            health: health.clone(),
            node: node.to_owned(),
            address: if is_dual {
                Ipv6Addr::UNSPECIFIED.into()
            } else {
                Ipv4Addr::UNSPECIFIED.into()
            },
            by_service: BTreeMap::new(),
            changed: BTreeSet::new(),
        }
    }

    /// Opens and closes ports as Services change.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange) {
        match &*key.resource {
            "services" => {
                let number = object
                    .as_ref()
                    .and_then(|service| service.field_value("spec")["healthCheckNodePort"].as_u64());
                match number.map(u16::try_from) {
                    Some(Ok(number @ 1..)) => self.open(key, number),
                    _ => drop(self.by_service.remove(key)),
                }
            }
            endpoints::RESOURCE => {}
            _ => return,
        }
        self.changed.insert(key.namespace.to_string());
    }

    fn open(&mut self, key: &Key, number: u16) {
        if self.by_service.get(key).is_some_and(|check| check.number == number) {
            return;
        }
        let (service, (endpoints, current)) = (key.clone(), watch::channel(0));
        let serve = move |stream| answer(stream, service.clone(), *current.borrow());
        let _port = listen(
            &self.runtime,
            &self.health,
            SocketAddr::new(self.address, number),
            serve,
        );
        self.by_service.insert(
            key.clone(),
            HealthCheck {
                number,
                endpoints,
                _port,
            },
        );
    }

    /// Counts the endpoints after changes.
    pub fn reconcile(&mut self, objects: &ObjectIndex) {
        let changed = std::mem::take(&mut self.changed);
        for (service, check) in self
            .by_service
            .iter()
            .filter(|(key, _)| changed.contains(&*key.namespace))
        {
            check.endpoints.send_replace(self.count(service, objects));
        }
    }

    /// Returns the number of a Service's ready endpoints on this node, in the family that has most.
    fn count(&self, service: &Key, objects: &ObjectIndex) -> usize {
        let slices = objects.of(endpoints::RESOURCE).filter(|(key, slice)| {
            let owner = || slice.metadata.labels.get("kubernetes.io/service-name");
            key.namespace == service.namespace && owner().is_some_and(|owner| **owner == *service.name)
        });
        let mut by_family: BTreeMap<String, BTreeSet<Vec<String>>> = BTreeMap::new();
        for (_, slice) in slices {
            let all = endpoints::of(slice).into_iter().flatten();
            let here = all.filter(|endpoint| endpoint.node_name.as_ref() == Some(&self.node) && is_ready(endpoint));
            by_family
                .entry(slice.field("addressType").unwrap_or_default())
                .or_default()
                .extend(here.filter_map(|endpoint| endpoint.addresses));
        }
        by_family.values().map(BTreeSet::len).max().unwrap_or(0)
    }
}

async fn answer(stream: TcpStream, service: Key, endpoints: usize) -> io::Result<()> {
    let body = json!({"service": {"namespace": &*service.namespace, "name": &*service.name},
        "localEndpoints": endpoints, "serviceProxyHealthy": true});
    let status = if endpoints > 0 {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let mut response = server::text_response(status, "application/json", body.to_string());
    let headers = response.headers_mut();
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert("x-load-balancing-endpoint-weight", endpoints.into());
    let handler: Handler = Box::new(move |_| std::future::ready(response.clone()).boxed());
    let mut settings = server::http1(TIMEOUT);
    settings.keep_alive(false).max_buf_size(MAX_BUFFER);
    timeout(TIMEOUT, server::serve(&settings, Box::new(stream), handler)).await?
}
