# Alerts for what is Sampan's own. They need no kube-state-metrics; kubernetes-mixin has those for workloads.
groups:
- name: sampan
  rules:
  - alert: SampanNoLeader
    expr: sampan_raft_has_leader == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The server {{ $labels.instance }} knows no leader: it reaches no majority, and cannot write."
  - alert: SampanServerDown
    expr: sampan_raft_serving_voters < sampan_raft_voters
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Only {{ $value }} of the voters answer the leader. `sampan status` names the others."
  - alert: SampanQuorumAtRisk
    expr: sampan_raft_serving_voters < sampan_raft_voters and sampan_raft_serving_voters <= floor(sampan_raft_voters / 2) + 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "If one more server fails, the cluster has no majority."
  - alert: SampanFrequentElections
    expr: max(delta(sampan_raft_term[15m])) > 4
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The servers keep electing a leader. Look at their network and their disks."
  - alert: SampanServerLagging
    expr: sampan_raft_lag_entries > 10000
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The server {{ $labels.server }} is {{ $value }} entries behind the leader."
  - alert: SampanQuotaAlmostFull
    expr: sampan_state_bytes / sampan_state_quota_bytes > 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The state on {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its quota. Delete objects, or raise --quota."
  - alert: SampanQuotaFull
    expr: sampan_state_bytes >= sampan_state_quota_bytes
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The state on {{ $labels.instance }} is at its quota: nothing can be added."
  - alert: SampanDiskAlmostFull
    expr: sampan_disk_free_bytes < 2 * sampan_checkpoint_bytes + 1024^3
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The server {{ $labels.instance }} has {{ $value | humanize1024 }}B left for its log and its next checkpoint."
  - alert: SampanLogStuck
    expr: sampan_log_stuck == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The server {{ $labels.instance }} cannot store entries. `sampan status` says why."
  - alert: SampanDiskSlow
    expr: histogram_quantile(0.99, rate(sampan_log_sync_seconds_bucket[5m])) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "One in a hundred syncs of the log on {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer."
  - alert: SampanBackupFailing
    expr: sampan_snapshot_failed == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The scheduled snapshots of the server {{ $labels.instance }} fail. `sampan status` says why."
  - alert: SampanBackupTooOld
    expr: time() - sampan_snapshot_last_success_timestamp_seconds > 2 * (sampan_snapshot_interval_seconds > 0)
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: "The server {{ $labels.instance }} has no good snapshot from its last two intervals."
  - alert: SampanNodeNotReady
    expr: max by (node) (sampan_node_ready) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The node {{ $labels.node }} is not ready."
  - alert: SampanPluginFailed
    expr: max by (plugin) (sampan_plugin_failed) == 1
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "The plugin {{ $labels.plugin }} has failed. `sampan plugin describe` says why, and what decides now."
  - alert: SampanPluginThrottled
    expr: max by (plugin) (sampan_plugin_condition{condition="Throttled"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The controller {{ $labels.plugin }} writes too much, and is slowed down."
  - alert: SampanPluginSetsObjectsAside
    expr: max by (plugin) (sampan_plugin_condition{condition="ObjectsSetAside"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The controller {{ $labels.plugin }} fails on some objects, which nothing reconciles now."
  - alert: SampanPluginTraps
    expr: sum by (plugin) (increase(sampan_plugin_traps_total[10m])) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The plugin {{ $labels.plugin }} keeps trapping. `sampan plugin logs` has its output."
  - alert: SampanCertificateNotRenewed
    expr: time() - sampan_certificate_renewal_timestamp_seconds > 3600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The certificate of the server {{ $labels.instance }} was due for renewal {{ $value | humanizeDuration }} ago."
  - alert: SampanAuthorityExpiring
    expr: min(sampan_certificate_expiration_timestamp_seconds{certificate="authority"}) - time() < 180 * 86400
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The cluster's authority expires in {{ $value | humanizeDuration }}, and all certificates with it."
  - alert: SampanAuditEventsLost
    expr: increase(sampan_audit_events_lost_total[10m]) > 0
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "The server {{ $labels.instance }} cannot write its audit log."
