//! Makes this node a candidate for the announced addresses of load balancers that are in a network of its own. The plugin
//! `load-balancer` names them in a condition of each Service, and the data planes of a link elect the holder.
use crate::{json_file, objects::endpoints};
use ipnet::IpNet;
use network_annotations::service::{ANNOUNCED, EXCLUDED_NODE};
use sampan_api::{
    DEFAULT_NAMESPACE, Key, Object,
    failures::{Failure, NOT_ANNOUNCED},
    pod_model::conditions,
    views::{Condition, NodeSpec, ServiceSpec, ServiceStatus},
};
use sampan_client::{NodeEvent, ObjectReference};
use sampan_data_plane::{
    Changes, DataPlane, announcer,
    tables::{AgentHeartbeat, Announcement, Announcements, Endpoints, Fitness, LinkSockets},
};
use sampan_netlink::Netlink;
use sampan_node_plugins::{ObjectChange, ObjectIndex};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

/// Interval of the heartbeat, and of the look at the interfaces.
const INTERVAL: Duration = Duration::from_secs(1);

/// An address stays over a restart of the agent, since a move ends its connections.
const AGENT_TIMEOUT: Duration = Duration::from_secs(40);

/// The servers' address leaves sooner: a server ends with its agent, and stays an endpoint in that node's tables.
const SERVER_TIMEOUT: Duration = Duration::from_millis(2500);

#[derive(Debug, thiserror::Error)]
enum AnnounceError {
    #[error("none of its Ethernet interfaces has an address of that network")]
    NoLink,
    #[error("it is the machine's own address, or that of its network or for broadcasts")]
    Reserved,
    #[error("cannot open a packet socket on its interface: {0}")]
    System(#[from] io::Error),
}

struct AnnouncedService {
    uid: String,
    addresses: Vec<IpAddr>,
    /// It has `externalTrafficPolicy: Local`.
    is_local: bool,
}

pub struct AnnouncedAddresses {
    node: Key,
    data_plane: DataPlane,
    /// The file with the addresses for a boot without servers, and its content.
    path: PathBuf,
    stored: Vec<IpAddr>,
    services: BTreeMap<Key, AnnouncedService>,
    /// Those of the previous agent until the objects are known.
    wanted: BTreeMap<IpAddr, Fitness>,
    /// The objects have changed since `wanted` was computed.
    is_stale: bool,
    is_leaving: bool,
    /// The addresses whose failure has been reported.
    failed: BTreeSet<IpAddr>,
    /// All current failures, after each look at the addresses. The caller takes them.
    pub failures: Option<Vec<Failure>>,
    due: Option<Instant>,
}

impl AnnouncedAddresses {
    /// `data` is the node's directory.
    pub fn restore(node: &str, data: &Path, data_plane: &DataPlane) -> Self {
        let path = data.join("announced.json");
        let stored: Vec<IpAddr> = json_file::read(&path).unwrap_or_default();
        let mut wanted = BTreeMap::from_iter(stored.iter().map(|address| (*address, Fitness::default())));
        let rows = data_plane.rows::<Announcements>().into_iter();
        wanted.extend(rows.map(|(address, row)| (address, row.value.fitness)));
        AnnouncedAddresses {
            node: Key::new("nodes", "", node),
            data_plane: data_plane.clone(),
            path,
            stored,
            services: BTreeMap::new(),
            wanted,
            is_stale: true,
            is_leaving: false,
            failed: BTreeSet::new(),
            failures: None,
            due: None,
        }
    }

    /// Applies a change of an object of any resource.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange) {
        self.is_stale |= match &*key.resource {
            "services" => match object.as_deref().and_then(AnnouncedService::of) {
                Some(service) => {
                    self.services.insert(key.clone(), service);
                    true
                }
                None => self.services.remove(key).is_some(),
            },
            endpoints::RESOURCE => self
                .services
                .iter()
                .any(|(of, one)| one.is_local && of.namespace == key.namespace),
            _ => *key == self.node,
        };
    }

    /// Lets any other candidate take the addresses, since this node stops. Returns whether it has any.
    pub fn leave(&mut self) -> bool {
        self.is_leaving = true;
        self.due = None;
        self.wanted
            .values_mut()
            .for_each(|fitness| *fitness = Fitness::default());
        !self.wanted.is_empty()
    }

    /// Returns the time at which [`AnnouncedAddresses::publish`] must run again.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Writes the rows, for a machine with these networks and interfaces. Returns the events of new failures.
    pub fn publish(&mut self, objects: &ObjectIndex, networks: &[(IpNet, u32)]) -> Vec<NodeEvent> {
        let is_due = !self.wanted.is_empty() && self.due.is_none_or(|due| due <= Instant::now());
        if !self.decide(objects) && !is_due {
            return Vec::new();
        }
        self.due = (!self.wanted.is_empty()).then(|| Instant::now() + INTERVAL);

        let mut rows = Rows::new(&self.data_plane, networks);
        let reported = std::mem::take(&mut self.failed);
        let mut events = Vec::new();
        let mut failures = Vec::new();
        for (&address, &fitness) in &self.wanted {
            let Err(error) = rows.add(address, fitness) else {
                continue;
            };
            self.failed.insert(address);
            let failure = Failure::new(NOT_ANNOUNCED, error.to_string()).at(address.to_string());
            let services = self
                .services
                .iter()
                .filter(|(_, service)| service.addresses.contains(&address));
            failures.extend(services.map(|(key, _)| failure.clone().about("Service", &key.namespace, &key.name)));
            if !reported.contains(&address) {
                let message = format!("node {} cannot announce {address}: {error}", self.node.name);
                events.extend(self.events(address, NOT_ANNOUNCED, &message));
            }
        }

        self.data_plane.commit(rows.changes);
        self.failures = Some(failures);
        self.store();
        events
    }

    /// Returns the events that name this node as the holder of an address.
    pub fn won(&self, address: IpAddr) -> Vec<NodeEvent> {
        let message = format!("node {} announces {address}", self.node.name);
        let events = self.events(address, "Announced", &message);
        events
            .map(|event| NodeEvent {
                warning: false,
                ..event
            })
            .collect()
    }

    fn events(&self, address: IpAddr, reason: &'static str, message: &str) -> impl Iterator<Item = NodeEvent> {
        let services = self
            .services
            .iter()
            .filter(move |(_, service)| service.addresses.contains(&address));
        services.map(move |(key, service)| {
            NodeEvent::warning(ObjectReference::service(key, &service.uid), reason, message.to_owned())
        })
    }

    /// Computes the wanted addresses, once the objects are known. Returns whether they have changed.
    fn decide(&mut self, objects: &ObjectIndex) -> bool {
        let are_known = ["nodes", "services", endpoints::RESOURCE]
            .iter()
            .all(|resource| objects.is_synced(resource));
        if !are_known || self.is_leaving || !std::mem::take(&mut self.is_stale) {
            return false;
        }

        let before = std::mem::take(&mut self.wanted);
        let node = objects
            .get(&self.node)
            .filter(|node| !node.metadata.labels.contains_key(EXCLUDED_NODE));
        let Some(node) = node else { return !before.is_empty() };

        let best = Fitness {
            endpoints: Endpoints::Ready,
            is_schedulable: !NodeSpec::new(&node.field_value("spec")).unschedulable(),
            agent_timeout: AGENT_TIMEOUT,
        };
        for (key, service) in &self.services {
            for address in &service.addresses {
                let fitness = self.wanted.entry(*address).or_insert(best);
                if service.is_local {
                    fitness.endpoints = fitness.endpoints.min(local_endpoints(&self.node.name, key, objects));
                }
                if (&*key.namespace, &*key.name) == (DEFAULT_NAMESPACE, "kubernetes") {
                    fitness.agent_timeout = SERVER_TIMEOUT;
                }
            }
        }
        before != self.wanted
    }

    fn store(&mut self) {
        if self.wanted.keys().eq(&self.stored) {
            return;
        }
        self.stored = self.wanted.keys().copied().collect();
        if let Err(error) = json_file::write(&self.path, &self.stored) {
            tracing::warn!(%error, "after a boot the node announces no address until it reaches a server");
            // An address of the old file may be another machine's by then.
            let _ = json_file::remove(&self.path);
        }
    }
}

impl AnnouncedService {
    fn of(service: &Object) -> Option<Self> {
        let status = service
            .may_mention("status", "AnnouncedAddresses")
            .then(|| service.field_value("status"))?;
        let listed = ServiceStatus::new(&status).load_balancer().ingress();

        // A plugin of an earlier version changes the addresses, and leaves the condition.
        let texts = Condition::new(conditions::find(&status, ANNOUNCED)?)
            .message()
            .split(',');
        let texts = texts.filter(|text| listed.iter().any(|one| one.ip() == *text));

        let spec = service.field_value("spec");
        Some(AnnouncedService {
            uid: service.metadata.uid.clone(),
            addresses: texts.filter_map(|text| text.parse().ok()).collect(),
            is_local: ServiceSpec::new(&spec).external_traffic_policy() == ServiceSpec::EXTERNAL_TRAFFIC_POLICY_LOCAL,
        })
    }
}

fn local_endpoints(node: &str, service: &Key, objects: &ObjectIndex) -> Endpoints {
    let all = endpoints::slices_of(service, objects).flat_map(endpoints::of).flatten();
    let here = all.filter(|endpoint| endpoint.node_name.as_deref() == Some(node));
    let states = here.map(|endpoint| match &endpoint.conditions {
        _ if endpoints::is_ready(&endpoint) => Endpoints::Ready,
        Some(conditions) if conditions.serving == Some(true) => Endpoints::Terminating,
        _ => Endpoints::Missing,
    });
    states.max().unwrap_or_default()
}

/// Collects the rows that replace all of the announcer's.
struct Rows<'a> {
    data_plane: &'a DataPlane,
    networks: &'a [(IpNet, u32)],
    changes: Changes,
    /// The hardware address of each interface and family (true for IPv6) whose sockets are among the changes.
    links: BTreeMap<(u32, bool), [u8; 6]>,
}

impl<'a> Rows<'a> {
    fn new(data_plane: &'a DataPlane, networks: &'a [(IpNet, u32)]) -> Self {
        let mut changes = Changes::default();
        changes.clear::<Announcements>();
        changes.clear::<LinkSockets>();
        changes.set::<AgentHeartbeat>(&(), Some(&rand::random()));
        Rows {
            data_plane,
            networks,
            changes,
            links: BTreeMap::new(),
        }
    }

    fn add(&mut self, address: IpAddr, fitness: Fitness) -> Result<(), AnnounceError> {
        let around = self.networks.iter().filter(|(network, _)| network.contains(&address));
        if around
            .clone()
            .any(|(own, _)| [own.addr(), own.network(), own.broadcast()].contains(&address))
        {
            return Err(AnnounceError::Reserved);
        }
        let nearest = around.rev().max_by_key(|(network, _)| network.prefix_len());
        let &(_, interface) = nearest.ok_or(AnnounceError::NoLink)?;
        let mac = self.open(interface, address)?;
        self.changes.set::<Announcements>(
            &address,
            Some(&Announcement {
                interface,
                mac,
                fitness,
            }),
        );
        Ok(())
    }

    /// Keeps or opens the sockets that an address needs on an interface, and returns its hardware address.
    fn open(&mut self, interface: u32, address: IpAddr) -> Result<[u8; 6], AnnounceError> {
        if let Some(mac) = self.links.get(&(interface, address.is_ipv6())) {
            return Ok(*mac);
        }
        let mac = Netlink::open()?.mac_of(interface)?.ok_or(AnnounceError::NoLink)?;
        for ether_type in announcer::ether_types(address) {
            let key = (interface, ether_type);
            let socket = match self.data_plane.get::<LinkSockets>(&key).and_then(|row| row.descriptor) {
                Some(known) => known,
                None => Arc::new(announcer::open_socket(interface, ether_type)?),
            };
            self.changes.set_with::<LinkSockets>(&key, &(), socket);
        }
        self.links.insert((interface, address.is_ipv6()), mac);
        Ok(mac)
    }
}
