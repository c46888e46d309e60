# Cases for `promtool test rules`. Each lists all alerts that fire, so a second alert fails it.
rule_files: [../../../../../dist/monitoring/rules.yml]
tests:
  # The consequences of a lost node raise no alerts of their own.
  - name: JacoEntryDown
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="entry_down",subject="192.0.2.50",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="entry_down",subject="192.0.2.50",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoEntryDown",alertstate="firing",severity="critical",code="entry_down",subject="192.0.2.50"}', value: 1}
  - name: JacoEntryDegraded
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="entry_degraded",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoEntryDegraded",alertstate="firing",severity="warning",code="entry_degraded",subject="a"}', value: 1}
  - name: JacoNodeLost
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{job="jaco",code="node_lost",subject="c",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{job="jaco",code="node_lost",subject="c",instance="b"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="b"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="c"}', values: '0x30'}
      - {series: 'jaco_mesh_path_up{job="jaco",peer="c",direction="in",instance="a"}', values: '0x30'}
      - {series: 'jaco_mesh_path_up{job="jaco",peer="c",direction="in",instance="b"}', values: '0x30'}
      - {series: 'jaco_node_condition{job="jaco",node="c",condition="port_in_use",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_condition{job="jaco",node="c",condition="port_in_use",instance="b"}', values: '1x30'}
      - {series: 'jaco_node_up{job="jaco",node="c",instance="a"}', values: '0x30'}
      - {series: 'jaco_node_up{job="jaco",node="c",instance="b"}', values: '0x30'}
      - {series: 'jaco_raft_has_leader{job="jaco",instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoNodeLost",alertstate="firing",severity="critical",code="node_lost",subject="c",job="jaco"}', value: 1}
  - name: JacoNodeUnfit
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="node_unfit",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="a",condition="packets_dropped",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoNodeUnfit",alertstate="firing",severity="critical",code="node_unfit",subject="a"}', value: 1}
  - name: JacoPathBroken
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="path_broken",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="a",condition="path_broken",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoPathBroken",alertstate="firing",severity="critical",code="path_broken",subject="a"}', value: 1}
  - name: JacoClockSkew
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="clock_skew",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="a",condition="clock_skew",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoClockSkew",alertstate="firing",severity="warning",code="clock_skew",subject="a"}', value: 1}
  - name: JacoEngineDown
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="engine_down",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="engine_down",subject="a",instance="b"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="a",condition="engine_unavailable",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoEngineDown",alertstate="firing",severity="critical",code="engine_down",subject="a"}', value: 1}
  - name: JacoServiceDown
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="service_down",subject="shop/web",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="service_down",subject="shop/web",instance="b"}', values: '1x30'}
      - {series: 'jaco_alarm{code="service_down",subject="shop/web",instance="c"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoServiceDown",alertstate="firing",severity="critical",code="service_down",subject="shop/web"}', value: 1}
  - name: JacoRouteFailing
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="route_failing",subject="shop/web",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoRouteFailing",alertstate="firing",severity="critical",code="route_failing",subject="shop/web",deployment="shop"}', value: 1}
  # The wait goes on when the node that first served the series is lost.
  - name: JacoServiceDegraded
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="service_degraded",subject="shop/web",instance="a"}', values: '1x9 stale'}
      - {series: 'jaco_alarm{code="service_degraded",subject="shop/web",instance="b"}', values: '_x5 1x25'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoServiceDegraded",alertstate="firing",severity="warning",code="service_degraded",subject="shop/web"}', value: 1}
  - name: JacoRolloutFailed
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="rollout_failed",subject="shop/web",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="rollout_failed",subject="shop/web",instance="b"}', values: '1x30'}
      - {series: 'jaco_alarm{code="rollout_failed",subject="shop/web",instance="c"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoRolloutFailed",alertstate="firing",severity="warning",code="rollout_failed",subject="shop/web"}', value: 1}
  - name: JacoEngineDiskFull
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="disk_full",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="disk_full",subject="a",instance="b"}', values: '1x30'}
      - {series: 'jaco_alarm{code="disk_full",subject="a",instance="c"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoEngineDiskFull",alertstate="firing",severity="warning",code="disk_full",subject="a"}', value: 1}
  - name: JacoCertificateMissing
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="certificate_missing",subject="example.com",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="certificate_missing",subject="example.com",instance="b"}', values: '1x30'}
      - {series: 'jaco_alarm{code="certificate_missing",subject="example.com",instance="c"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoCertificateMissing",alertstate="firing",severity="warning",code="certificate_missing",subject="example.com"}', value: 1}
  - name: JacoCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="certificate_expiring",subject="example.com",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="certificate_expiring",subject="example.com",instance="b"}', values: '1x30'}
      - {series: 'jaco_alarm{code="certificate_expiring",subject="example.com",instance="c"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoCertificateExpiring",alertstate="firing",severity="warning",code="certificate_expiring",subject="example.com"}', value: 1}
  - name: JacoJobFailed
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="job_overdue",subject="shop/report",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="job_overdue",subject="shop/report",instance="b"}', values: '1x30'}
      - {series: 'jaco_alarm{code="job_overdue",subject="shop/report",instance="c"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoJobFailed",alertstate="firing",severity="warning",code="job_overdue",subject="shop/report"}', value: 1}
  - name: JacoBackupFailed
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="backup_failed",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="backup_failed",subject="a",instance="b"}', values: '1x30'}
      - {series: 'jaco_alarm{code="backup_failed",subject="a",instance="c"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoBackupFailed",alertstate="firing",severity="warning",code="backup_failed",subject="a"}', value: 1}
  # An election ends no alert.
  - name: JacoBackupFailed
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="backup_failed",subject="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x17 0 1x11'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoBackupFailed",alertstate="firing",severity="warning",code="backup_failed",subject="a"}', value: 1}
  - name: JacoVolumeBackupFailed
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="backup_overdue",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="backup_overdue",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoVolumeBackupFailed",alertstate="firing",severity="warning",code="backup_overdue",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoVolumeBackupShrank
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="backup_shrank",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="backup_shrank",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoVolumeBackupShrank",alertstate="firing",severity="warning",code="backup_shrank",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoVolumeBackupMaintenanceFailed
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="backup_maintenance_failed",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="backup_maintenance_failed",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoVolumeBackupMaintenanceFailed",alertstate="firing",severity="warning",code="backup_maintenance_failed",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoRestoreFailed
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="restore_failed",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="restore_failed",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoRestoreFailed",alertstate="firing",severity="critical",code="restore_failed",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoFollowStuck
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="follow_stuck",subject="shop",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="follow_stuck",subject="shop",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoFollowStuck",alertstate="firing",severity="warning",code="follow_stuck",subject="shop",deployment="shop"}', value: 1}
  - name: JacoOomKilled
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="oom_killed",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="oom_killed",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoOomKilled",alertstate="firing",severity="warning",code="oom_killed",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoHeartbeatFailing
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="heartbeat_failing",subject="cluster",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="heartbeat_failing",subject="cluster",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoHeartbeatFailing",alertstate="firing",severity="warning",code="heartbeat_failing",subject="cluster"}', value: 1}
  - name: JacoImageOutdated
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="image_outdated",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="image_outdated",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoImageOutdated",alertstate="firing",severity="warning",code="image_outdated",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoStandbyStale
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="standby_stale",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="standby_stale",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoStandbyStale",alertstate="firing",severity="warning",code="standby_stale",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoStandbyNotInSync
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="standby_not_in_sync",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="standby_not_in_sync",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoStandbyNotInSync",alertstate="firing",severity="warning",code="standby_not_in_sync",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoProtectionLost
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="protection_lost",subject="shop",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="protection_lost",subject="shop",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoProtectionLost",alertstate="firing",severity="warning",code="protection_lost",subject="shop",deployment="shop"}', value: 1}
  - name: JacoDataUnprotected
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="data_unprotected",subject="shop",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="data_unprotected",subject="shop",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoDataUnprotected",alertstate="firing",severity="warning",code="data_unprotected",subject="shop",deployment="shop"}', value: 1}
  - name: JacoDataDiverged
    interval: 1m
    input_series:
      - {series: 'jaco_alarm{code="data_diverged",subject="shop/db",deployment="shop",instance="a"}', values: '1x30'}
      - {series: 'jaco_alarm{code="data_diverged",subject="shop/db",deployment="shop",instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoDataDiverged",alertstate="firing",severity="warning",code="data_diverged",subject="shop/db",deployment="shop"}', value: 1}
  - name: JacoNodeCondition
    interval: 1m
    input_series:
      - {series: 'jaco_node_condition{node="a",condition="port_in_use",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="a",condition="port_in_use",instance="b"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="a",condition="port_in_use",instance="c"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="b",condition="disk_pressure",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_up{node="a",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoNodeCondition",alertstate="firing",severity="warning",node="a",condition="port_in_use"}', value: 1}
  - name: JacoNoLeader
    interval: 1m
    input_series:
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '0x30'}
      - {series: 'jaco_raft_has_leader{instance="b"}', values: '0x30'}
      - {series: 'jaco_raft_has_leader{instance="c"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoNoLeader",alertstate="firing",severity="critical"}', value: 1}
  - name: JacoLeaderFlapping
    interval: 1m
    input_series:
      - {series: 'jaco_raft_leader_changes_total{instance="a"}', values: '0+1x30'}
      - {series: 'jaco_raft_leader_changes_total{instance="b"}', values: '0+1x30'}
      - {series: 'jaco_raft_leader_changes_total{instance="c"}', values: '0+1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoLeaderFlapping",alertstate="firing",severity="warning"}', value: 1}
  - name: JacoScrapeFailing
    interval: 1m
    input_series:
      - {series: 'up{job="jaco",instance="a"}', values: '0x30'}
      - {series: 'up{job="jaco",instance="b"}', values: '0x30'}
      - {series: 'up{job="jaco",instance="c"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoScrapeFailing",alertstate="firing",severity="critical",job="jaco"}', value: 1}
  # A node that is down explains only one failing scrape.
  - name: JacoScrapeFailing
    interval: 1m
    input_series:
      - {series: 'jaco_raft_has_leader{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_up{job="jaco",node="c",instance="a"}', values: '0x30'}
      - {series: 'up{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="c"}', values: '0x30'}
      - {series: 'up{job="jaco",instance="b"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoScrapeFailing",alertstate="firing",severity="critical",job="jaco"}', value: 1}
  - name: JacoMeshPathDown
    interval: 1m
    input_series:
      - {series: 'jaco_mesh_path_up{peer="c",direction="in",instance="a"}', values: '0x30'}
      - {series: 'jaco_mesh_path_up{peer="c",direction="in",instance="b"}', values: '1x30'}
      - {series: 'jaco_mesh_path_up{peer="c",direction="out",instance="a"}', values: '0x30'}
      - {series: 'jaco_mesh_path_up{peer="c",direction="out",instance="b"}', values: '0x30'}
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoMeshPathDown",alertstate="firing",severity="warning",peer="c"}', value: 1}
  # A node that is down explains only the tunnels to itself.
  - name: JacoMeshPathDown
    interval: 1m
    input_series:
      - {series: 'jaco_raft_has_leader{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_up{job="jaco",node="c",instance="a"}', values: '0x30'}
      - {series: 'up{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="c"}', values: '0x30'}
      - {series: 'jaco_mesh_path_up{job="jaco",peer="b",direction="in",instance="a"}', values: '0x30'}
      - {series: 'jaco_mesh_path_up{job="jaco",peer="c",direction="in",instance="a"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoMeshPathDown",alertstate="firing",severity="warning",peer="b",job="jaco"}', value: 1}
  - name: JacoStateDiverged
    interval: 1m
    input_series:
      - {series: 'jaco_state_hash_mismatch_total{instance="a"}', values: '0x15 1x15'}
      - {series: 'jaco_state_hash_mismatch_total{instance="b"}', values: '0x15 1x15'}
      - {series: 'jaco_state_hash_mismatch_total{instance="c"}', values: '0x15 1x15'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoStateDiverged",alertstate="firing",severity="critical"}', value: 1}
  - name: JacoAlertDeliveryFailing
    interval: 1m
    input_series:
      - {series: 'jaco_alert_deliveries_total{result="failed",instance="a"}', values: '0+1x30'}
      - {series: 'jaco_alert_deliveries_total{result="failed",instance="b"}', values: '0+1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoAlertDeliveryFailing",alertstate="firing",severity="warning"}', value: 1}
  - name: JacoReplicaRestarting
    interval: 1m
    input_series:
      - {series: 'jaco_runtime_restarts_total{service="shop/web",replica="shop-web-0",instance="a"}', values: '0+1x30'}
      - {series: 'jaco_runtime_restarts_total{service="shop/web",replica="shop-web-1",instance="b"}', values: '0+1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoReplicaRestarting",alertstate="firing",severity="warning",service="shop/web"}', value: 1}
  - name: JacoReplicaMemoryHigh
    interval: 1m
    input_series:
      - {series: 'jaco_replica_memory_bytes{service="shop/web",replica="shop-web-0",instance="a"}', values: '95x30'}
      - {series: 'jaco_replica_memory_limit_bytes{service="shop/web",replica="shop-web-0",instance="a"}', values: '100x30'}
      - {series: 'jaco_replica_memory_bytes{service="shop/web",replica="shop-web-1",instance="b"}', values: '95x30'}
      - {series: 'jaco_replica_memory_limit_bytes{service="shop/web",replica="shop-web-1",instance="b"}', values: '100x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoReplicaMemoryHigh",alertstate="firing",severity="warning",service="shop/web"}', value: 1}
  - name: JacoIngressErrors
    interval: 1m
    input_series:
      - {series: 'jaco_ingress_requests_total{service="shop/web",code="502",instance="a"}', values: '0+10x30'}
      - {series: 'jaco_ingress_requests_total{service="shop/web",code="502",instance="b"}', values: '0+10x30'}
      - {series: 'jaco_ingress_requests_total{service="shop/web",code="200",instance="a"}', values: '0+90x30'}
      - {series: 'jaco_ingress_requests_total{service="shop/web",code="200",instance="b"}', values: '0+90x30'}
      - {series: 'jaco_ingress_requests_total{service="",code="503",instance="a"}', values: '0+10x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoIngressErrors",alertstate="firing",severity="warning",service="shop/web"}', value: 1}
  - name: JacoDataDiskFull
    interval: 1m
    input_series:
      - {series: 'jaco_disk_available_bytes{disk="data",instance="a"}', values: '5e8x30'}
      - {series: 'jaco_disk_available_bytes{disk="data",instance="b"}', values: '2e9x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoDataDiskFull",alertstate="firing",severity="critical",disk="data",instance="a"}', value: 1}
  - name: JacoDiskSlow
    interval: 1m
    input_series:
      - {series: 'jaco_wal_fsync_seconds_bucket{le="0.25",instance="a"}', values: '0x30'}
      - {series: 'jaco_wal_fsync_seconds_bucket{le="0.25",instance="b"}', values: '0+9x30'}
      - {series: 'jaco_wal_fsync_seconds_bucket{le="1",instance="a"}', values: '0+9x30'}
      - {series: 'jaco_wal_fsync_seconds_bucket{le="1",instance="b"}', values: '0+9x30'}
      - {series: 'jaco_wal_fsync_seconds_bucket{le="+Inf",instance="a"}', values: '0+9x30'}
      - {series: 'jaco_wal_fsync_seconds_bucket{le="+Inf",instance="b"}', values: '0+9x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoDiskSlow",alertstate="firing",severity="warning",instance="a"}', value: 1}
  - name: JacoClockOffset
    interval: 1m
    input_series:
      - {series: 'jaco_clock_offset_seconds{instance="a"}', values: '-6x30'}
      - {series: 'jaco_clock_offset_seconds{instance="b"}', values: '4x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoClockOffset",alertstate="firing",severity="warning",instance="a"}', value: 1}
  - name: JacoDnsUpstreamFailing
    interval: 1m
    input_series:
      - {series: 'jaco_dns_upstream_failures_total{instance="a"}', values: '0+5x30'}
      - {series: 'jaco_dns_upstream_failures_total{instance="b"}', values: '0+1x30'}
      - {series: 'jaco_dns_queries_total{result="forwarded",instance="a"}', values: '0+10x30'}
      - {series: 'jaco_dns_queries_total{result="forwarded",instance="b"}', values: '0+10x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoDnsUpstreamFailing",alertstate="firing",severity="warning",instance="a"}', value: 1}
  - name: JacoFirewallChanged
    interval: 1m
    input_series:
      - {series: 'jaco_firewall_repairs_total{instance="a"}', values: '0+1x30'}
      - {series: 'jaco_firewall_repairs_total{instance="b"}', values: '0x15 1x15'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoFirewallChanged",alertstate="firing",severity="warning",instance="a"}', value: 1}
  - name: JacoPanicked
    interval: 1m
    input_series:
      - {series: 'jaco_panics_total{instance="a"}', values: '0x15 1x15'}
      - {series: 'jaco_panics_total{instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoPanicked",alertstate="firing",severity="warning",instance="a"}', value: 1}
  - name: JacoDaemonRestarting
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="jaco",instance="a"}', values: '0x4 300x4 600x4 900x15'}
      - {series: 'process_start_time_seconds{job="jaco",instance="b"}', values: '0x4 300x4 600x20'}
      - {series: 'process_start_time_seconds{job="other",instance="c"}', values: '0+60x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="JacoDaemonRestarting",alertstate="firing",severity="warning",job="jaco",instance="a"}', value: 1}
  # In the remaining cases, all rules must stay silent.
  - name: an election and one node without a leader
    interval: 1m
    input_series:
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="b"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{instance="c"}', values: '0x30'}
      - {series: 'jaco_raft_leader_changes_total{instance="a"}', values: '0x9 2x20'}
      - {series: 'jaco_raft_leader_changes_total{instance="b"}', values: '0x9 2x20'}
      - {series: 'jaco_raft_leader_changes_total{instance="c"}', values: '0x9 2x20'}
      - {series: 'up{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="b"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="c"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples: []
  - name: a drained node that is switched off
    interval: 1m
    input_series:
      - {series: 'jaco_raft_has_leader{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'jaco_node_up{job="jaco",node="c",instance="a"}', values: '0x30'}
      - {series: 'up{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'up{job="jaco",instance="c"}', values: '0x30'}
      - {series: 'jaco_mesh_path_up{job="jaco",peer="c",direction="in",instance="a"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples: []
  - name: the last state of a node that is cut off
    interval: 1m
    input_series:
      - {series: 'jaco_raft_has_leader{job="jaco",instance="a"}', values: '1x30'}
      - {series: 'jaco_raft_has_leader{job="jaco",instance="c"}', values: '1x4 0x25'}
      - {series: 'jaco_alarm{job="jaco",code="backup_overdue",subject="a",instance="c"}', values: '1x30'}
      - {series: 'jaco_node_condition{job="jaco",node="a",condition="port_in_use",instance="c"}', values: '1x30'}
      - {series: 'jaco_mesh_path_up{job="jaco",peer="a",direction="in",instance="c"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples: []
  - name: one restart of each of five replicas
    interval: 1m
    input_series:
      - {series: 'jaco_runtime_restarts_total{service="shop/web",replica="shop-web-0",instance="a"}', values: '0x9 1x20'}
      - {series: 'jaco_runtime_restarts_total{service="shop/web",replica="shop-web-1",instance="a"}', values: '0x9 1x20'}
      - {series: 'jaco_runtime_restarts_total{service="shop/web",replica="shop-web-2",instance="a"}', values: '0x9 1x20'}
      - {series: 'jaco_runtime_restarts_total{service="shop/web",replica="shop-web-3",instance="a"}', values: '0x9 1x20'}
      - {series: 'jaco_runtime_restarts_total{service="shop/web",replica="shop-web-4",instance="a"}', values: '0x9 1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples: []
  - name: two nodes without a witness
    interval: 1m
    input_series:
      - {series: 'jaco_raft_has_leader{instance="a"}', values: '1x30'}
      - {series: 'jaco_node_condition{node="a",condition="witness_missing",instance="a"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples: []
  - name: memory and errors below their limits
    interval: 1m
    input_series:
      - {series: 'jaco_replica_memory_bytes{service="shop/web",replica="shop-web-0",instance="a"}', values: '60x30'}
      - {series: 'jaco_replica_memory_bytes{service="shop/web",replica="shop-web-1",instance="a"}', values: '60x30'}
      - {series: 'jaco_replica_memory_limit_bytes{service="shop/web",replica="shop-web-0",instance="a"}', values: '100x30'}
      - {series: 'jaco_replica_memory_limit_bytes{service="shop/web",replica="shop-web-1",instance="a"}', values: '100x30'}
      - {series: 'jaco_ingress_requests_total{service="shop/web",code="502",instance="a"}', values: '0+4x30'}
      - {series: 'jaco_ingress_requests_total{service="shop/web",code="200",instance="a"}', values: '0+96x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"} * 1
        eval_time: 18m
        exp_samples: []
