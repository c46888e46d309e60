# Prometheus alerting rules for JACO.
#
# Every node serves the cluster's series. The rules drop the label `instance` from them, so an alert
# fires once and outlasts any node. Give targets no other label that differs between nodes, and give
# each cluster a label `cluster` of its own.
groups:
  - name: jaco-cluster
    rules:
      # A node that is cut off serves its last state, so it is left out. The minute spans an election.
      - record: cluster:jaco_alarm:max
        expr: |
          max without (instance) (
            jaco_alarm and on (cluster, instance) max_over_time(jaco_raft_has_leader[1m]) == 1
          )
      - record: cluster:jaco_node_up:min
        expr: |
          min without (instance) (
            jaco_node_up and on (cluster, instance) max_over_time(jaco_raft_has_leader[1m]) == 1
          )
      - alert: JacoEntryDown
        expr: cluster:jaco_alarm:max{code="entry_down"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Visitors may not reach the cluster at {{ $labels.subject }}.
          command: jaco cluster status
      - alert: JacoEntryDegraded
        expr: cluster:jaco_alarm:max{code="entry_degraded"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Visitors may not reach the node {{ $labels.subject }}.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoNodeLost
        expr: cluster:jaco_alarm:max{code="node_lost"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node {{ $labels.subject }} is down.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoNodeUnfit
        expr: cluster:jaco_alarm:max{code="node_unfit"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node {{ $labels.subject }} responds, but cannot do its work.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoPathBroken
        expr: cluster:jaco_alarm:max{code="path_broken"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Traffic does not pass between {{ $labels.subject }} and another node.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoClockSkew
        expr: cluster:jaco_alarm:max{code="clock_skew"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.subject }} is far off.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoEngineDown
        expr: cluster:jaco_alarm:max{code="engine_down"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Docker on {{ $labels.subject }} does not respond.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoServiceDown
        expr: cluster:jaco_alarm:max{code="service_down"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No replica of {{ $labels.subject }} serves.
          command: jaco why {{ $labels.subject }}
      - alert: JacoRouteFailing
        expr: cluster:jaco_alarm:max{code="route_failing"}
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Visitors of {{ $labels.subject }} get 502, 503 or 504 from the proxy.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoServiceDegraded
        expr: cluster:jaco_alarm:max{code="service_degraded"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Replicas of {{ $labels.subject }} are stuck or have failed.
          command: jaco why {{ $labels.subject }}
      - alert: JacoRolloutFailed
        expr: cluster:jaco_alarm:max{code="rollout_failed"}
        labels: {severity: warning}
        annotations:
          summary: The rollout of {{ $labels.subject }} has failed.
          command: jaco why {{ $labels.subject }}
      - alert: JacoEngineDiskFull
        expr: cluster:jaco_alarm:max{code="disk_full"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Docker's disk on {{ $labels.subject }} is nearly full.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoCertificateMissing
        expr: cluster:jaco_alarm:max{code="certificate_missing"}
        labels: {severity: warning}
        annotations:
          summary: The domain {{ $labels.subject }} has got no certificate.
          command: jaco why cert {{ $labels.subject }}
      - alert: JacoCertificateExpiring
        expr: cluster:jaco_alarm:max{code="certificate_expiring"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.subject }} expires soon.
          command: jaco why cert {{ $labels.subject }}
      - alert: JacoJobFailed
        expr: cluster:jaco_alarm:max{code=~"job_failed|job_overdue"}
        labels: {severity: warning}
        annotations:
          summary: The job {{ $labels.subject }} has failed or is overdue.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoBackupFailed
        expr: cluster:jaco_alarm:max{code=~"backup_failed|backup_overdue",deployment=""}
        labels: {severity: warning}
        annotations:
          summary: The backup on {{ $labels.subject }} has failed or is overdue.
          command: jaco why node {{ $labels.subject }}
      - alert: JacoVolumeBackupFailed
        expr: cluster:jaco_alarm:max{code=~"backup_failed|backup_overdue",deployment!=""}
        labels: {severity: warning}
        annotations:
          summary: The backup of {{ $labels.subject }} has failed or is overdue.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoVolumeBackupShrank
        expr: cluster:jaco_alarm:max{code="backup_shrank"}
        labels: {severity: warning}
        annotations:
          summary: A backup of {{ $labels.subject }} has less than half the size of the one before it.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoVolumeBackupMaintenanceFailed
        expr: cluster:jaco_alarm:max{code="backup_maintenance_failed"}
        labels: {severity: warning}
        annotations:
          summary: The backups of {{ $labels.subject }} are damaged, or the hook or prune after one has failed.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoRestoreFailed
        expr: cluster:jaco_alarm:max{code="restore_failed"}
        labels: {severity: critical}
        annotations:
          summary: The restore of {{ $labels.subject }} has failed, so its services do not start.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoFollowStuck
        expr: cluster:jaco_alarm:max{code="follow_stuck"}
        labels: {severity: warning}
        annotations:
          summary: The newest commit or image of {{ $labels.subject }} is not being deployed.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoOomKilled
        expr: cluster:jaco_alarm:max{code="oom_killed"}
        labels: {severity: warning}
        annotations:
          summary: A process of {{ $labels.subject }} was killed for lack of memory within the last hour.
          command: jaco events {{ $labels.subject }}
      - alert: JacoHeartbeatFailing
        expr: cluster:jaco_alarm:max{code="heartbeat_failing"}
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The cluster cannot call the URL of its heartbeat.
          command: jaco doctor
      - alert: JacoImageOutdated
        expr: cluster:jaco_alarm:max{code="image_outdated"}
        labels: {severity: warning}
        annotations:
          summary: The registry has a new image for {{ $labels.subject }}.
          command: jaco follow ls
      - alert: JacoStandbyStale
        expr: cluster:jaco_alarm:max{code="standby_stale"}
        labels: {severity: warning}
        annotations:
          summary: The standby of {{ $labels.subject }} is too old or missing, so nothing would take over by itself.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoStandbyNotInSync
        expr: cluster:jaco_alarm:max{code="standby_not_in_sync"}
        labels: {severity: warning}
        annotations:
          summary: The database of {{ $labels.subject }} is not in sync, so the loss of its host could cost commits.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoProtectionLost
        expr: cluster:jaco_alarm:max{code="protection_lost"}
        labels: {severity: warning}
        annotations:
          summary: The deployment {{ $labels.subject }} would no longer survive the loss of a host.
          command: jaco status {{ $labels.deployment }}
      - alert: JacoDataUnprotected
        expr: cluster:jaco_alarm:max{code="data_unprotected"}
        labels: {severity: warning}
        annotations:
          summary: The standby or the last backup of {{ $labels.subject }} lacks some of its data.
          command: jaco status {{ $labels.deployment }}
      - alert: JacoDataDiverged
        expr: cluster:jaco_alarm:max{code="data_diverged"}
        labels: {severity: warning}
        annotations:
          summary: A copy of {{ $labels.subject }} may have writes that the running service lacks.
          command: jaco why {{ $labels.deployment }}
      - alert: JacoNodeCondition
        expr: |
          max without (instance) (
            jaco_node_condition{condition!~"disk_pressure|engine_unavailable|witness_missing|disk_failing|log_stalled|starts_failing|packets_dropped|clock_skew|path_broken|proxy_failing"}
              and on (cluster, instance) max_over_time(jaco_raft_has_leader[1m]) == 1
          ) unless ignoring (condition) cluster:jaco_node_up:min == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.node }} reports {{ $labels.condition }}.
          command: jaco why node {{ $labels.node }}
      - alert: JacoNoLeader
        expr: max without (instance) (jaco_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node has a leader, so nothing can be changed or replaced.
          command: jaco cluster status
      - alert: JacoLeaderFlapping
        expr: max without (instance) (increase(jaco_raft_leader_changes_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader keeps changing.
          command: jaco doctor
      # A node that is down is lost, which has its own alert, or drained, and may then be off.
      - alert: JacoScrapeFailing
        expr: |
          count without (instance) (up{job="jaco"} == 0) > (
            count without (node) (cluster:jaco_node_up:min == 0) or 0 * count without (instance) (up{job="jaco"})
          )
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape {{ $value }} of the nodes, and the cluster reports fewer as down.
          command: jaco node ls
      - alert: JacoMeshPathDown
        expr: |
          min without (instance, direction) (
            jaco_mesh_path_up and on (cluster, instance) max_over_time(jaco_raft_has_leader[1m]) == 1
          ) == 0 unless on (cluster, peer) label_replace(cluster:jaco_node_up:min == 0, "peer", "$1", "node", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node has no working tunnel to {{ $labels.peer }}.
          command: jaco why node {{ $labels.peer }}
      - alert: JacoStateDiverged
        expr: sum without (instance) (increase(jaco_state_hash_mismatch_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: The states of the nodes differ, which is a bug.
          command: jaco doctor
      - alert: JacoAlertDeliveryFailing
        expr: sum without (instance, result) (increase(jaco_alert_deliveries_total{result="failed"}[15m])) > 2
        labels: {severity: warning}
        annotations:
          summary: JACO cannot deliver its own alerts.
          command: jaco notify test
  - name: jaco-services
    rules:
      - alert: JacoReplicaRestarting
        expr: |
          max without (replica) (
            sum without (instance, generation) (increase(jaco_runtime_restarts_total[15m]))
          ) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A replica of {{ $labels.service }} keeps restarting.
          command: jaco why {{ $labels.service }}
      - alert: JacoReplicaMemoryHigh
        expr: |
          max without (instance, replica, generation) (
            jaco_replica_memory_bytes / jaco_replica_memory_limit_bytes
          ) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A replica of {{ $labels.service }} uses over 90 % of its memory limit.
          command: jaco stats {{ $labels.service }}
      - alert: JacoIngressErrors
        expr: |
          sum without (instance, domain, code, method) (rate(jaco_ingress_requests_total{service!="",code=~"5.."}[5m]))
            / sum without (instance, domain, code, method) (rate(jaco_ingress_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 5 % of the requests to {{ $labels.service }} fail.
          command: jaco logs {{ $labels.service }}
  - name: jaco-nodes
    rules:
      - alert: JacoDataDiskFull
        expr: jaco_disk_available_bytes{disk="data"} < 1e9
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The disk of JACO's data on {{ $labels.instance }} has less than 1 GB free.
          command: jaco doctor
      - alert: JacoDiskSlow
        expr: histogram_quantile(0.9, rate(jaco_wal_fsync_seconds_bucket[10m])) > 0.25
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Writes to the log on {{ $labels.instance }} take over 250 ms.
          command: jaco doctor
      - alert: JacoClockOffset
        expr: abs(jaco_clock_offset_seconds) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from cluster time by over 5 s.
          command: timedatectl
      - alert: JacoDnsUpstreamFailing
        expr: |
          rate(jaco_dns_upstream_failures_total[5m])
            / ignoring (result) rate(jaco_dns_queries_total{result="forwarded"}[5m]) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Containers on {{ $labels.instance }} often cannot resolve external names.
          command: jaco doctor
      - alert: JacoFirewallChanged
        expr: increase(jaco_firewall_repairs_total[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: Another program keeps changing JACO's firewall on {{ $labels.instance }}.
          command: jaco audit
      - alert: JacoPanicked
        expr: increase(jaco_panics_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A part of the daemon on {{ $labels.instance }} has panicked, which is a bug.
          command: journalctl -u jaco
      # A panic that ends the daemon is in no scrape.
      - alert: JacoDaemonRestarting
        expr: changes(process_start_time_seconds{job="jaco"}[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: The daemon on {{ $labels.instance }} keeps restarting.
          command: journalctl -u jaco
