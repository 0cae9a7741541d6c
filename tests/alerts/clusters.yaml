# Tests of the alerts about clusters: `promtool test rules tests/alerts/clusters.yaml`. Each fires in one case and stays silent in another.
rule_files: [../../charts/quorate/files/rules.yaml]
evaluation_interval: 1m
tests:
- name: a cluster whose quorum is lost, and one that goes on with another replica of the operator
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="QuorumLost", instance="a"}', values: '0 1 1 stale'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="QuorumLost", instance="b"}', values: '_ _ _ 1x20'}
  alert_rule_test:
  - {eval_time: 1m, alertname: EtcdQuorumLost}
  - eval_time: 2m
    alertname: EtcdQuorumLost
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: critical}
      exp_annotations:
        summary: 'demo in prod has lost its quorum'
        description: 'Too few members run, or hold their data, for a majority. The cluster takes no writes and gives no linearizable reads. The condition QuorumLost says which of the two it is.'
        runbook_url: docs/runbooks/EtcdQuorumLost.md
  - eval_time: 10m
    alertname: EtcdQuorumLost
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: critical}
      exp_annotations:
        summary: 'demo in prod has lost its quorum'
        description: 'Too few members run, or hold their data, for a majority. The cluster takes no writes and gives no linearizable reads. The condition QuorumLost says which of the two it is.'
        runbook_url: docs/runbooks/EtcdQuorumLost.md
- name: a cluster that keeps its quorum, though a member is down
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="QuorumLost"}', values: '0x30'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Degraded"}', values: '0x5 1x5 0x20'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1"}', values: '1x30'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2"}', values: '1x5 0x3 1x22'}
  alert_rule_test:
  - {eval_time: 20m, alertname: EtcdQuorumLost}
  - {eval_time: 9m, alertname: EtcdMemberDown}
  - {eval_time: 30m, alertname: EtcdDegraded}
- name: no leader for as long as an election takes, and for longer
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_has_leader{etcd_namespace="prod", etcd_cluster="demo"}', values: '1 0 1 0x10'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Available"}', values: '1 0 1 0x10'}
  alert_rule_test:
  - {eval_time: 2m, alertname: EtcdNoLeader}
  - {eval_time: 4m, alertname: EtcdNoLeader}
  - eval_time: 6m
    alertname: EtcdNoLeader
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: critical}
      exp_annotations:
        summary: 'demo in prod has no leader'
        description: 'No member says who leads, and no linearizable read succeeded, for two minutes. An election takes some seconds at the most; a cluster that is still forming counts too.'
        runbook_url: docs/runbooks/EtcdNoLeader.md
- name: reads succeed although nobody said who leads
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_has_leader{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x10'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Available"}', values: '1x10'}
  alert_rule_test:
  - {eval_time: 10m, alertname: EtcdNoLeader}
- name: a member that stays down
  interval: 1m
  input_series:
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1"}', values: '1x20'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2"}', values: '1 0x20'}
  alert_rule_test:
  - {eval_time: 5m, alertname: EtcdMemberDown}
  - eval_time: 7m
    alertname: EtcdMemberDown
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, etcd_member: demo-2, severity: warning}
      exp_annotations:
        summary: 'demo-2 of demo in prod does not serve'
        description: 'The member has not served for five minutes. The others go on as long as they are a quorum.'
        runbook_url: docs/runbooks/EtcdMemberDown.md
- name: a member that is missing, one of a cluster that has none, and a change of size that takes ten minutes
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_size_wanted{etcd_namespace="prod", etcd_cluster="demo"}', values: '3x10 5x30'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1"}', values: '1x40'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2"}', values: '1x40'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-3"}', values: '1x40'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-4"}', values: '_x14 1x30'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-5"}', values: '_x18 1x30'}
  - {series: 'quorate_cluster_size_wanted{etcd_namespace="prod", etcd_cluster="empty"}', values: '3x40'}
  - {series: 'quorate_cluster_size_wanted{etcd_namespace="prod", etcd_cluster="short"}', values: '3x40'}
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="short", etcd_member="short-1"}', values: '1x40'}
  alert_rule_test:
  - {eval_time: 14m, alertname: EtcdMembersMissing}
  - eval_time: 35m
    alertname: EtcdMembersMissing
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: empty, severity: warning}
      exp_annotations:
        summary: 'empty in prod has 3 members fewer than it should'
        description: 'For a quarter of an hour fewer members have served than the spec asks for. A change of size or a replacement takes less; it is stuck, or something it needs is missing.'
        runbook_url: docs/runbooks/EtcdMembersMissing.md
    - exp_labels: {etcd_namespace: prod, etcd_cluster: short, severity: warning}
      exp_annotations:
        summary: 'short in prod has 2 members fewer than it should'
        description: 'For a quarter of an hour fewer members have served than the spec asks for. A change of size or a replacement takes less; it is stuck, or something it needs is missing.'
        runbook_url: docs/runbooks/EtcdMembersMissing.md
- name: a leader that changes five times in a row, and one that changes twice
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_leader_changes_total{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x15 0+1x5 5x30'}
  - {series: 'quorate_cluster_leader_changes_total{etcd_namespace="prod", etcd_cluster="calm"}', values: '0x15 1 2 2x30'}
  alert_rule_test:
  - {eval_time: 14m, alertname: EtcdManyLeaderChanges}
  - eval_time: 22m
    alertname: EtcdManyLeaderChanges
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'demo in prod changed its leader 5 times in 15 minutes'
        description: 'Each change of leader stops writes for a moment. Changes of members cause one each; more of them point at a slow disk, a slow network or too little processor.'
        runbook_url: docs/runbooks/EtcdManyLeaderChanges.md
  - {eval_time: 45m, alertname: EtcdManyLeaderChanges}
- name: a database that nears its quota, and one without a limit
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_quota_bytes{etcd_namespace="prod", etcd_cluster="demo"}', values: '2147483648x20'}
  - {series: 'quorate_member_db_size_bytes{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1"}', values: '1073741824x5 1932735283x15'}
  - {series: 'quorate_member_db_size_bytes{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2"}', values: '1073741824x20'}
  - {series: 'quorate_member_db_size_bytes{etcd_namespace="prod", etcd_cluster="free", etcd_member="free-1"}', values: '9663676416x20'}
  alert_rule_test:
  - {eval_time: 4m, alertname: EtcdDatabaseNearQuota}
  - eval_time: 15m
    alertname: EtcdDatabaseNearQuota
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, etcd_member: demo-1, severity: warning}
      exp_annotations:
        summary: 'The database of demo-1 in prod is at 90% of its quota'
        description: 'At the quota etcd refuses every write until somebody makes room. Compaction without defragmentation does not make the file smaller.'
        runbook_url: docs/runbooks/EtcdDatabaseNearQuota.md
- name: a database that grows to its quota in a day, one that grows while it is small, and one that stays
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_quota_bytes{etcd_namespace="prod", etcd_cluster="demo"}', values: '2147483648x300'}
  - {series: 'quorate_member_db_size_bytes{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1"}', values: '1288490188+1000000x300'}
  - {series: 'quorate_member_db_size_bytes{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2"}', values: '1000000+2000000x300'}
  - {series: 'quorate_member_db_size_bytes{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-3"}', values: '1610612736x300'}
  alert_rule_test:
  - {eval_time: 1m, alertname: EtcdDatabaseWillBeFull}
  - eval_time: 4h
    alertname: EtcdDatabaseWillBeFull
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, etcd_member: demo-1, severity: warning}
      exp_annotations:
        summary: 'The database of demo-1 in prod reaches its quota within a day'
        description: 'It is more than half full, and has grown in the last four hours as fast as it takes to be full in 24 hours.'
        runbook_url: docs/runbooks/EtcdDatabaseWillBeFull.md
- name: a cluster that stays degraded, a spec that stays unapplied, and both of a paused cluster
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Degraded"}', values: '1x100'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="SpecApplied"}', values: '0x100'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Paused"}', values: '0x100'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="still", condition="SpecApplied"}', values: '0x100'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="still", condition="Paused"}', values: '1x100'}
  alert_rule_test:
  - {eval_time: 10m, alertname: EtcdDegraded}
  - eval_time: 20m
    alertname: EtcdDegraded
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'demo in prod is degraded'
        description: 'Something has been wrong for a quarter of an hour: a member, an alarm of etcd, or data that differ between members. The condition Degraded says what.'
        runbook_url: docs/runbooks/EtcdDegraded.md
  - {eval_time: 50m, alertname: EtcdSpecNotApplied}
  - eval_time: 70m
    alertname: EtcdSpecNotApplied
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'The spec of demo in prod is not applied'
        description: 'For an hour the cluster has not been what its spec says. The condition SpecApplied says what is missing, and what to do about it.'
        runbook_url: docs/runbooks/EtcdSpecNotApplied.md
  - {eval_time: 90m, alertname: EtcdPausedLong}
- name: 'certificates: one with three days left, one with thirty'
  interval: 1m
  input_series:
  - {series: 'quorate_certificate_expiry_timestamp_seconds{etcd_namespace="prod", etcd_cluster="demo"}', values: '259200x120'}
  - {series: 'quorate_certificate_expiry_timestamp_seconds{etcd_namespace="prod", etcd_cluster="fresh"}', values: '2592000x120'}
  alert_rule_test:
  - {eval_time: 30m, alertname: EtcdCertificateNearExpiry}
  - eval_time: 1h
    alertname: EtcdCertificateNearExpiry
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'A certificate of demo in prod expires in 2d 23h 0m 0s'
        description: 'It should have been renewed by now. Members whose certificate has expired refuse each other and their clients.'
        runbook_url: docs/runbooks/EtcdCertificateNearExpiry.md
- name: at risk for a while
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="AtRisk"}', values: '1x40'}
  alert_rule_test:
  - {eval_time: 20m, alertname: EtcdAtRisk}
  - eval_time: 35m
    alertname: EtcdAtRisk
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'demo in prod is heading for trouble'
        description: 'The data will fill the quota, a disk is slow, a clock is off, or a member could not be defragmented. The condition AtRisk says which.'
        runbook_url: docs/runbooks/EtcdAtRisk.md
