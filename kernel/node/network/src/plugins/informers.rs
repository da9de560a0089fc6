//! Follows the network's resources in the control plane, and passes changes to the network controller, the DNS server,
//! the environment variables of containers, and the agent, which stops endpoints later than other pods.
use super::events::{EventSink, PluginEvent};
use crate::{
    dns::{DnsNames, config_map},
    objects::{
        NETWORK_POLICIES, cordoned,
        endpoints::{self, ReadyPods},
        kube_dns::NodeEndpoint,
        services::ServiceIndex,
    },
};
use sampan_api::{Meta, Shared, meta::LAST_APPLIED, rpc::Selection};
use sampan_client::{BatchWriter, ControlPlane, WatchEvent, watch_revisions};
use sampan_node_plugins::tables::DEFAULT_RESOURCES;
use sampan_supervision::supervised;
use std::{collections::HashSet, net::IpAddr, sync::Arc};
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
};
use tokio_util::sync::CancellationToken;

/// The followed resources, and the receivers of changes.
pub struct Informers {
    plane: ControlPlane,
    runtime: Handle,
    subscribers: Arc<WatchSubscribers>,
    watched: HashSet<String>,
    /// Cancelled to end all watches.
    end: CancellationToken,
}

impl Drop for Informers {
    fn drop(&mut self) {
        self.end.cancel();
    }
}

/// The receivers of changes.
pub struct WatchSubscribers {
    pub sink: EventSink,
    pub dns: Arc<DnsNames>,
    kube_dns: NodeEndpoint,
    pub services: Arc<ServiceIndex>,
    pub ready_pods: ReadyPods,
    /// True once the first list of Services is complete.
    pub synced: watch::Sender<bool>,
}

impl WatchSubscribers {
    /// `node` is this node's name, and `dns_addresses` are those of its DNS server.
    pub fn new(node: &str, sink: EventSink, dns: DnsNames, dns_addresses: Vec<IpAddr>) -> Self {
        WatchSubscribers {
            sink,
            dns: Arc::new(dns),
            kube_dns: NodeEndpoint {
                node: node.to_owned(),
                addresses: dns_addresses,
            },
            services: Arc::default(),
            ready_pods: ReadyPods::new(node),
            synced: watch::Sender::new(false),
        }
    }

    fn dispatch(&self, resource: &str, mut events: Vec<WatchEvent>) {
        for event in &mut events {
            if let WatchEvent::Applied(object) = event {
                drop_records_of_apply(&mut object.metadata);
                if resource == "services" {
                    cordoned::add_addresses(object);
                }
            }
        }
        self.dns.take(resource, &events);
        events.iter().for_each(|change| self.index(resource, change));
        let slices = self.kube_dns.slices(resource, &mut events);
        if !slices.is_empty() {
            let resource = endpoints::RESOURCE.to_owned();
            self.sink.send(PluginEvent::Revision {
                resource,
                events: slices,
            });
        }
        let resource = resource.to_owned();
        self.sink.send(PluginEvent::Revision { resource, events });
    }

    fn index(&self, resource: &str, change: &WatchEvent) {
        if resource == "services" {
            self.services.take(change);
            if matches!(change, WatchEvent::Synced(_)) {
                self.synced.send_replace(true);
            }
        }
        if resource == endpoints::RESOURCE {
            self.ready_pods.take(change);
        }
    }
}

/// Removes the parts of an object that only `apply` reads. They repeat the object, and the node and each plugin would keep them.
fn drop_records_of_apply(metadata: &mut Meta) {
    metadata.managed_fields = Shared::default();
    metadata.annotations.remove(LAST_APPLIED);
}

impl Informers {
    /// Starts to follow the default resources, and the settings of DNS. Must be called within a tokio runtime.
    pub fn start(plane: ControlPlane, subscribers: WatchSubscribers, writer: &BatchWriter) -> Self {
        let settings = config_map::follow(plane.clone(), subscribers.dns.clone(), writer.clone());
        let mut informers = Informers {
            plane,
            runtime: Handle::current(),
            subscribers: Arc::new(subscribers),
            watched: HashSet::new(),
            end: CancellationToken::new(),
        };
        DEFAULT_RESOURCES
            .into_iter()
            // New pods wait for their policies even if no plugin runs that watches these.
            .chain([NETWORK_POLICIES])
            .for_each(|resource| informers.want(resource));
        informers.spawn(settings);
        informers
    }

    /// Follows a resource, if it is not followed yet.
    pub fn want(&mut self, resource: &str) {
        if !self.watched.insert(resource.to_owned()) {
            return;
        }
        let selection = Selection::of(resource);
        let (revisions, mut receiver) = mpsc::channel(64);
        let (plane, subscribers, resource) = (self.plane.clone(), self.subscribers.clone(), resource.to_owned());
        let pass_on = async move {
            while let Some(events) = receiver.recv().await {
                subscribers.dispatch(&resource, events);
            }
        };
        self.spawn(futures::future::join(
            watch_revisions(plane, selection, revisions),
            pass_on,
        ));
    }

    fn spawn(&self, watch: impl Future<Output: Send + 'static> + Send + 'static) {
        self.runtime
            .spawn(supervised(self.end.clone().run_until_cancelled_owned(watch)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn other_annotations_stay() {
        let given = json!({"annotations": {LAST_APPLIED: "{}", "a": "b"}, "managedFields": [{"manager": "m"}]});
        let mut metadata: Meta = serde_json::from_value(given).unwrap();
        drop_records_of_apply(&mut metadata);
        assert_eq!(json!(metadata), json!({"annotations": {"a": "b"}}));
    }
}
