//! Tracks which nodes are alive. Heartbeats are kept in memory; only a new node's Lease and a missing node are written
//! to the state.
mod contacts;
pub mod leases;

use contacts::{Contacts, FAILOVER_TIMEOUT};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Selection, Write,
    rpc::{HeardRequest, peers_client::PeersClient},
    time::Timestamp,
    views::{NodeCondition, NodeStatus},
};
use sampan_metrics::Gauge;
use sampan_replica::{ReplicaHandle, leads, origin, peers::Peers};
use serde_json::{Value, json};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

static NODES: Gauge<0> = Gauge::new("sampan_nodes", "Nodes at this server's last check as the leader", []);
static SILENT_NODES: Gauge<0> = Gauge::new(
    "sampan_nodes_silent",
    "Nodes that this server found silent at its last check as the leader",
    [],
);

/// Delay in which further nodes are gathered into one message to the leader.
const GATHER_DELAY: Duration = Duration::from_millis(100);

/// Delay before heartbeats that have not reached the leader are forwarded again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// A check of the nodes that is later than this is logged.
const LOGGED_DELAY: Duration = Duration::from_secs(1);

/// The nodes' heartbeats, received here or forwarded by other servers.
pub struct NodeLiveness {
    contacts: Mutex<Contacts>,
    /// Notified when a node starts sending heartbeats here. The leader may have missed it since it left another server.
    node_arrived: Notify,
    /// Time without a heartbeat after which a node's status becomes unknown.
    grace: Duration,
    /// Replaces the monotonic clock for heartbeats and deadlines.
    clock: Option<watch::Receiver<Instant>>,
    /// The wall clock at each node's last heartbeat, for its Lease.
    renewals: Mutex<HashMap<String, jiff::Timestamp>>,
}

impl NodeLiveness {
    pub fn new(grace: Duration, clock: Option<watch::Receiver<Instant>>) -> Self {
        NodeLiveness {
            contacts: Mutex::new(Contacts::new(grace)),
            node_arrived: Notify::new(),
            grace,
            clock,
            renewals: Mutex::default(),
        }
    }

    fn now(&self) -> Instant {
        self.clock.as_ref().map_or_else(Instant::now, |clock| *clock.borrow())
    }

    /// Records a heartbeat.
    pub fn record_heartbeat(&self, node: &str) {
        let mut contacts = self.contacts.lock();
        // Read under the lock, so that no heartbeat falls between two calls of `heard_since`.
        let now = self.now();
        let before = contacts.record(node, now);
        drop(contacts);
        self.renewals.lock().insert(node.to_owned(), jiff::Timestamp::now());
        if before.is_none_or(|before| now.duration_since(before) > self.interval() * 2) {
            self.node_arrived.notify_one();
        }
    }

    /// Records the heartbeats that another server has received.
    pub fn record_report(&self, report: &HeardRequest) {
        report.nodes.iter().for_each(|node| self.record_heartbeat(node));
        if report.member != 0 {
            let mut contacts = self.contacts.lock();
            contacts.reported(report.member, &report.nodes, self.interval(), self.now());
        }
    }

    /// Returns the nodes that have missed two heartbeats. Only the leader hears of all.
    pub fn silent_nodes(&self) -> Vec<String> {
        self.contacts.lock().silent(self.now())
    }

    /// Forwards heartbeats to the leader, which detects missing nodes, until the server closes.
    pub async fn forward_heartbeats(
        self: Arc<Self>,
        replica: ReplicaHandle,
        peers: Arc<Peers>,
        closing: CancellationToken,
    ) {
        let interval = self.interval();
        let mut leadership = replica.leadership();
        // The leader knows all heartbeats before this time.
        let mut forwarded = self.now();
        // At the nodes' own interval, a heartbeat that just misses one report would look like two missed ones.
        let pause = interval / 2;
        let mut delay = pause;
        let mut has_gap = false;

        loop {
            let led = *leadership.borrow();
            let following = async {
                // The leader forwards nothing.
                let _ = leadership.wait_for(Option::is_none).await;
                tokio::select! {
                    () = tokio::time::sleep(delay) => {}
                    () = self.node_arrived.notified() => tokio::time::sleep(GATHER_DELAY).await,
                }
            };
            if closing.run_until_cancelled(following).await.is_none() || leadership.has_changed().is_err() {
                return;
            }

            delay = pause;
            let now = self.now();
            // Nodes may have stopped while this server led, or could not reach the leader. A server that is only slow drops none.
            let latest = now.checked_sub(interval * 2).filter(|_| has_gap || led.is_some());
            let nodes = self
                .contacts
                .lock()
                .heard_since(latest.map_or(forwarded, |latest| forwarded.max(latest)));

            let leader = replica.status().leader;
            let member = peers.own().member;
            has_gap = true;
            if leader == member {
                continue;
            }

            let forward_call = async {
                let mut client = PeersClient::new(peers.channel(leader).await?);
                client
                    .heard(HeardRequest { nodes, member })
                    .await
                    .map_err(ApiError::from)
            };
            match forward_call.await {
                Ok(_) => (forwarded, has_gap) = (now, false),
                Err(error) => {
                    tracing::debug!(%error, "cannot forward heartbeats to the leader");
                    delay = RETRY_DELAY.min(interval);
                }
            }
        }
    }

    /// Returns the interval of heartbeats in milliseconds: a quarter of the grace period.
    pub fn interval_ms(&self) -> u32 {
        u32::try_from(self.grace.as_millis() / 4)
            .unwrap_or(u32::MAX)
            .clamp(100, 10_000)
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(u64::from(self.interval_ms()))
    }

    /// Sets the conditions of missing nodes to unknown, while this member leads, until the server closes.
    pub async fn mark_silent_nodes(
        self: Arc<Self>,
        replica: ReplicaHandle,
        peers: Arc<Peers>,
        closing: CancellationToken,
    ) {
        let pause = (self.grace / 8).clamp(Duration::from_millis(50), Duration::from_secs(5));
        let mut leadership = replica.leadership();
        let mut led = None;
        let mut checked = Instant::now();
        loop {
            let began = Instant::now();
            if closing.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                return;
            }

            // While the process was stopped it received no heartbeats.
            let was_stopped = began.elapsed() > pause * 3;
            let Some(Some(term)) = closing.run_until_cancelled(leads(&mut leadership)).await else {
                return;
            };
            // The heartbeats of earlier terms went to another leader.
            let is_new = led.replace(term) != Some(term);

            // Heartbeats wait for the same threads as this loop.
            let delay = std::mem::replace(&mut checked, Instant::now())
                .elapsed()
                .saturating_sub(pause);
            if delay > LOGGED_DELAY && !is_new {
                tracing::warn!("this server is {delay:.0?} late, so silent nodes stay ready longer: check its load");
            }
            self.contacts.lock().postpone(delay, self.now());

            let plans = self.node_updates(&replica, &peers, is_new || was_stopped);
            if plans.is_empty() {
                continue;
            }
            // If a node has changed meanwhile, its plan fails and is decided again in the next round.
            let commit = replica.commit_in(term, plans);
            if let Err(error) = origin::scope(origin::of_component("node liveness"), commit).await {
                tracing::warn!(%error, "cannot write the status or the Leases of nodes");
            }
        }
    }

    /// Returns the updates for new and lost nodes. `begins` is set if earlier heartbeats may be unknown here.
    fn node_updates(&self, replica: &ReplicaHandle, peers: &Peers, begins: bool) -> Vec<Plan> {
        let state = replica.snapshot();
        let selection = Selection::of("nodes");
        let nodes: Vec<(Key, Arc<Object>)> = state.list(&selection).collect();
        let lost = self.lost(&nodes, peers, begins);
        NODES.set([], nodes.len() as u64);
        SILENT_NODES.set([], lost.len() as u64);
        let update = |(key, node): &(Key, Arc<Object>)| {
            let status = unknown(node, Timestamp::from_millis(replica.now_millis()))?;
            tracing::warn!(node = &*key.name, "a node has stopped sending heartbeats");
            let write = Write::new(key.clone(), Operation::MergeStatus(json!({ "status": status })));
            let mut writes = vec![write.expecting(node.metadata.resource_version)];
            writes.extend(self.last_renewal(&key.name, &state));
            Some(Plan::from(writes))
        };
        let updates: Vec<Plan> = lost.into_iter().filter_map(update).collect();
        // The quota refuses an entry with new objects as a whole, so the updates get their own.
        if updates.is_empty() {
            self.missing_leases(&nodes, &state)
        } else {
            updates
        }
    }

    /// Returns the nodes that have missed their deadline. After a change of the leader or the loss of a server, the deadline
    /// allows the time to find another server, even if that exceeds the grace period.
    fn lost<'a>(&self, nodes: &'a [(Key, Arc<Object>)], peers: &Peers, begins: bool) -> Vec<&'a (Key, Arc<Object>)> {
        let own = peers.own().member;
        let others = peers.book().all().into_iter().filter(|peer| peer.id != own);
        let silences: HashMap<u64, Duration> = others.map(|peer| (peer.id, peers.silence(peer.id))).collect();
        let period = if begins && !silences.is_empty() {
            self.grace.max(FAILOVER_TIMEOUT)
        } else {
            self.grace
        };

        let now = self.now();
        let mut contacts = self.contacts.lock();
        let names: HashSet<&str> = nodes.iter().map(|(key, _)| &*key.name).collect();
        contacts.follow(&names, now + period, begins);
        self.renewals.lock().retain(|node, _| names.contains(node.as_str()));

        // Servers send messages more often than nodes send heartbeats.
        contacts.retain_servers(&|member| {
            !begins && silences.get(&member).is_some_and(|silence| *silence < self.interval())
        });
        for silence in silences.into_values().filter(|silence| *silence >= self.interval()) {
            if let Some(lost) = now.checked_sub(silence) {
                contacts.server_lost(lost);
            }
        }

        if let excused @ 1.. = contacts.excuse_majority(now) {
            tracing::warn!(
                nodes = excused,
                "most nodes are silent, so they get more time: check the load and the network of the servers"
            );
        }
        nodes
            .iter()
            .filter(|(key, _)| contacts.is_lost(&key.name, now))
            .collect()
    }
}

/// Returns the node's conditions as unknown; none if they are already.
pub fn unknown(node: &Object, now: Timestamp) -> Option<Value> {
    const OF_AGENT: [&str; 4] = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"];

    let mut conditions = match node.field_value("status")[NodeStatus::CONDITIONS].take() {
        Value::Array(conditions) => conditions,
        _ => Vec::new(),
    };
    if !conditions.iter().any(|one| NodeCondition::new(one).type_() == "Ready") {
        conditions.push(NodeCondition::builder().type_("Ready").build());
    }

    let mut changed = false;
    for condition in &mut conditions {
        let known = NodeCondition::new(condition);
        if known.status() == "Unknown" || !OF_AGENT.contains(&known.type_()) {
            continue;
        }
        changed = true;
        *condition = known
            .to_builder()
            .status("Unknown")
            .reason("NodeStatusUnknown")
            .message("the node agent stopped sending heartbeats")
            .last_transition_time(now.to_string())
            .build();
    }
    changed.then(|| json!({NodeStatus::CONDITIONS: conditions}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_reported_once() {
        let mut node = Object::default();
        node.set_field(
            "status",
            &json!({"conditions": [{"type": "Ready", "status": "True"}, {"type": "Own", "status": "True"}]}),
        );
        let now = Timestamp::from_millis(0);
        let status = unknown(&node, now).unwrap();
        assert_eq!(status["conditions"][0]["reason"], "NodeStatusUnknown");
        assert_eq!(status["conditions"][1]["status"], "True");
        node.set_field("status", &status);
        assert_eq!(unknown(&node, now), None);
        assert_eq!(
            unknown(&Object::default(), now).unwrap()["conditions"][0]["status"],
            "Unknown"
        );
    }

    #[test]
    fn nodes_send_several_heartbeats_in_a_grace_period() {
        assert_eq!(NodeLiveness::new(Duration::from_secs(40), None).interval_ms(), 10_000);
        assert_eq!(NodeLiveness::new(Duration::from_secs(3), None).interval_ms(), 750);
    }
}
