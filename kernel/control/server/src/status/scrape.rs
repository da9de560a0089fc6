//! The series that a server reads from its state at each scrape. `docs/reference/metrics.md` lists all of a server's series.
use super::{disk_usage, servers::ServerStatus};
use crate::aggregation;
use sampan_api::{
    Object, Selection,
    plugin::{self, PluginSpec},
    pod_model::conditions::is_true,
    views::PluginStatus,
};
use sampan_metrics::{
    Exposition, Labels,
    Value::{Counter, FloatGauge, Gauge},
    labels,
};
use sampan_replica::ReplicaStatus;
use sampan_state::Snapshot;

/// The conditions of a plugin that tell of trouble.
const PLUGIN_CONDITIONS: [&str; 4] = [plugin::ROLLED_BACK, "Throttled", "ObjectsSetAside", "AccessDenied"];

impl ServerStatus {
    /// Returns all series of a server in Prometheus' text format. Blocks: it reads files, and counts all objects.
    pub(super) fn metrics(&self) -> String {
        let status = self.replica.status();
        let state = self.replica.snapshot();

        let mut exposition = Exposition::default();
        sampan_metrics::process::add(&mut exposition);
        add_raft(&mut exposition, self, &status);
        add_storage(&mut exposition, self, &status, &state);
        add_objects(&mut exposition, &state);
        add_certificates(&mut exposition, self);
        crate::backup::schedule::add_metrics(&mut exposition, self.snapshots.as_deref());
        sampan_objects::flow_control::add_limits(&mut exposition, &state);
        aggregation::add_availability(&mut exposition, &state);

        for (key, node) in state.list(&Selection::of("nodes")) {
            exposition.add(
                "sampan_node_ready",
                "1 if the node's condition Ready is true",
                labels(&[("node", &*key.name)]),
                Gauge(u64::from(is_true(&node.field_value("status"), "Ready"))),
            );
        }
        for (key, object) in state.list(&Selection::of(plugin::RESOURCE)) {
            add_plugin_status(&mut exposition, &key.name, &object);
            add_plugin_calls(&mut exposition, &key.name, self);
        }
        exposition.text() + &sampan_metrics::text()
    }
}

fn add_raft(exposition: &mut Exposition, server: &ServerStatus, status: &ReplicaStatus) {
    let mut gauge = |name, help, value| exposition.add(name, help, Labels::new(), Gauge(value));
    let leads = status.leader == status.member && server.replica.has_leader();
    gauge("sampan_leader", "1 if this server leads", u64::from(leads));
    gauge(
        "sampan_raft_has_leader",
        "1 if this server knows a leader",
        u64::from(status.leader != 0 && server.replica.has_leader()),
    );
    gauge(
        "sampan_raft_term",
        "Raft's term, which grows with each election",
        status.term,
    );
    gauge(
        "sampan_raft_last_index",
        "The last entry in this server's log",
        status.last_index,
    );
    gauge(
        "sampan_raft_applied_index",
        "The last entry that is applied",
        status.applied,
    );
    gauge("sampan_raft_voters", "Servers that vote", status.voters.len() as u64);
    gauge(
        "sampan_raft_learners",
        "Servers that do not vote",
        status.learners.len() as u64,
    );

    if leads {
        let is_serving = |voter: &&u64| **voter == status.member || status.serving.contains(voter);
        gauge(
            "sampan_raft_serving_voters",
            "Voters that answer the leader and have room on disk, with the leader itself",
            status.voters.iter().filter(is_serving).count() as u64,
        );
    }
    for progress in &status.progress {
        if let Some(peer) = server.peers.book().get(progress.member) {
            exposition.add(
                "sampan_raft_lag_entries",
                "Entries of the leader's log that a server has not confirmed",
                labels(&[("server", peer.name.as_str())]),
                Gauge(status.last_index.saturating_sub(progress.matched)),
            );
        }
    }
}

fn add_storage(exposition: &mut Exposition, server: &ServerStatus, status: &ReplicaStatus, state: &Snapshot) {
    let mut gauge = |name, help, value| exposition.add(name, help, Labels::new(), Gauge(value));
    gauge("sampan_revision", "The revision of the state", state.revision());
    gauge(
        "sampan_compacted_revision",
        "The revision up to which changes are forgotten",
        state.compacted(),
    );
    gauge("sampan_objects", "Objects in the state", state.len() as u64);
    gauge(
        "sampan_state_bytes",
        "Size of the state, as the quota counts it",
        status.state_bytes,
    );
    gauge("sampan_state_quota_bytes", "The quota of the state", status.quota_bytes);
    gauge("sampan_log_bytes", "Size of the log on disk", status.log_bytes);
    gauge(
        "sampan_checkpoint_bytes",
        "Size of the newest checkpoint",
        status.checkpoint_bytes,
    );
    gauge(
        "sampan_log_stuck",
        "1 while entries cannot be stored, as on a full disk",
        u64::from(status.stuck.is_some() || server.replica.failure().is_some()),
    );

    if let Some(disk) = disk_usage::measure(&server.replica, &server.data) {
        gauge(
            "sampan_disk_used_bytes",
            "Size of the log and all checkpoints",
            disk.used_bytes,
        );
        gauge(
            "sampan_disk_free_bytes",
            "Free space on the log's file system",
            disk.free_bytes,
        );
    }
}

fn add_objects(exposition: &mut Exposition, state: &Snapshot) {
    let mut counts: Vec<(String, u64)> = Vec::new();
    // Keys are sorted by their resource first.
    for (key, _) in state.list(&Selection::of("*")) {
        match counts.last_mut() {
            Some((resource, count)) if **resource == *key.resource => *count += 1,
            _ => counts.push((key.resource.to_string(), 1)),
        }
    }
    for (resource, count) in counts {
        let help = "Stored objects of a resource";
        let resource = resource.as_str();
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        let whole = labels(&[("resource", resource)]);
        let split = labels(&[("group", group), ("resource", plural)]);
        // Kubernetes has both, and dashboards use either.
        exposition.add("apiserver_storage_objects", help, whole, Gauge(count));
        exposition.add("apiserver_resource_objects", help, split, Gauge(count));
    }
}

fn add_certificates(exposition: &mut Exposition, server: &ServerStatus) {
    let own = server.credentials.certificate();
    for (name, certificate) in [("server", &*own), ("authority", &*server.credentials.authority())] {
        exposition.add(
            "sampan_certificate_expiration_timestamp_seconds",
            "When a certificate expires, in Unix time",
            labels(&[("certificate", name)]),
            FloatGauge(certificate.not_after.as_second() as f64),
        );
    }
    exposition.add(
        "sampan_certificate_renewal_timestamp_seconds",
        "When a certificate is due for renewal, in Unix time",
        labels(&[("certificate", "server")]),
        FloatGauge(own.renews().as_second() as f64),
    );
}

/// Adds what the Plugin object says, which is the same on all servers.
fn add_plugin_status(exposition: &mut Exposition, name: &str, object: &Object) {
    let spec = object.field::<PluginSpec>("spec").unwrap_or_default().effective();
    let status = object.field_value("status");
    let mode = format!("{:?}", spec.mode);

    let info = labels(&[
        ("plugin", name),
        ("world", spec.world.as_str()),
        ("slot", spec.slot.as_str()),
        ("mode", mode.as_str()),
        ("digest", spec.digest.as_str()),
    ]);
    exposition.add(
        "sampan_plugin_info",
        "Always 1; the labels describe the plugin",
        info,
        Gauge(1),
    );
    exposition.add(
        "sampan_plugin_failed",
        "1 if the plugin's phase is Failed",
        labels(&[("plugin", name)]),
        Gauge(u64::from(PluginStatus::new(&status).phase() == "Failed")),
    );
    for condition in PLUGIN_CONDITIONS {
        exposition.add(
            "sampan_plugin_condition",
            "1 if this condition of the plugin is true",
            labels(&[("plugin", name), ("condition", condition)]),
            Gauge(u64::from(is_true(&status, condition))),
        );
    }
}

/// Adds the figures of a plugin, if this server has loaded it.
fn add_plugin_calls(exposition: &mut Exposition, name: &str, server: &ServerStatus) {
    let Some(figures) = server.policies.figures(name) else {
        return;
    };

    let mut add = |metric, help, value| exposition.add(metric, help, labels(&[("plugin", name)]), value);
    let seconds = |micros: u64| FloatGauge(micros as f64 / 1e6);

    add(
        "sampan_plugin_calls_total",
        "Calls of the plugin",
        Counter(figures.calls),
    );
    add(
        "sampan_plugin_traps_total",
        "Calls that ended in a trap",
        Counter(figures.traps),
    );
    add(
        "sampan_plugin_memory_bytes",
        "Linear memory of the plugin's instances",
        Gauge(figures.memory_bytes),
    );
    add(
        "sampan_plugin_call_p50_seconds",
        "Median time of the calls since the plugin was loaded",
        seconds(figures.p50_micros),
    );
    add(
        "sampan_plugin_call_p99_seconds",
        "99th percentile of the time of the calls since the plugin was loaded",
        seconds(figures.p99_micros),
    );
    add(
        "sampan_plugin_compared_total",
        "Decisions of a shadow that were compared",
        Counter(figures.compared),
    );
    add(
        "sampan_plugin_differed_total",
        "Decisions of a shadow that differed",
        Counter(figures.differed),
    );
}
