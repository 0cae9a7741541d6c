# Tests for the cluster alerts. Each alert has a case in which it fires and a case in which it does not.
# Run them with `promtool test rules tests/repository/alerts/clusters.yaml`.
rule_files: [../../../charts/quorate/files/rules.yaml]
evaluation_interval: 1m
tests:
- name: quorum is lost, and the alert keeps firing across an operator failover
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
        summary: 'etcd cluster demo in prod has lost quorum'
        description: 'A majority of the voting members is down or has lost its data, so writes and linearizable reads fail. Check the QuorumLost condition, and do not delete any Pod or PVC.'
        runbook_url: docs/runbooks/EtcdQuorumLost.md
  - eval_time: 10m
    alertname: EtcdQuorumLost
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: critical}
      exp_annotations:
        summary: 'etcd cluster demo in prod has lost quorum'
        description: 'A majority of the voting members is down or has lost its data, so writes and linearizable reads fail. Check the QuorumLost condition, and do not delete any Pod or PVC.'
        runbook_url: docs/runbooks/EtcdQuorumLost.md
- name: a member is down, but the cluster keeps its quorum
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
- name: no leader during a short election, and no leader for longer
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
        summary: 'etcd cluster demo in prod has no leader'
        description: 'No member has reported a leader and the cluster has not been available for 2 minutes. Check the nodes or hosts, the network and the disks. A new cluster that has not formed also triggers this alert.'
        runbook_url: docs/runbooks/EtcdNoLeader.md
- name: reads succeed although no member reported a leader
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_has_leader{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x10'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Available"}', values: '1x10'}
  alert_rule_test:
  - {eval_time: 10m, alertname: EtcdNoLeader}
- name: etcd has a leader, but no Pod is ready for ten minutes
  interval: 30s
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Available"}', values: '1x1 0x19 1x20'}
  - {series: 'quorate_cluster_has_leader{etcd_namespace="prod", etcd_cluster="demo"}', values: '1x42'}
  alert_rule_test:
  - {eval_time: 2m, alertname: EtcdUnavailable}
  - {eval_time: 10m, alertname: EtcdNoLeader}
  - eval_time: 3m
    alertname: EtcdUnavailable
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: critical}
      exp_annotations:
        summary: 'etcd cluster demo in prod cannot serve clients'
        description: 'The cluster has a leader, but was not available for 2 of the last 5 minutes, for example because no Pod is ready or the CORRUPT alarm is raised. Check the Available condition.'
        runbook_url: docs/runbooks/EtcdUnavailable.md
  - {eval_time: 14m, alertname: EtcdUnavailable}
- name: a crash-looping sidecar makes a Pod ready every two minutes
  interval: 30s
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Available"}', values: '1 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1'}
  - {series: 'quorate_cluster_has_leader{etcd_namespace="prod", etcd_cluster="demo"}', values: '1x16'}
  promql_expr_test:
  - {eval_time: 8m, expr: 'count(ALERTS{alertname="EtcdUnavailable", alertstate="firing"})', exp_samples: [{value: 1}]}
- name: the leader returns after an outage, a moment before the first Pod is ready
  interval: 30s
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Available"}', values: '0x20 1x10'}
  - {series: 'quorate_cluster_has_leader{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x19 1x11'}
  alert_rule_test:
  - {eval_time: 9m, alertname: EtcdUnavailable}
  - {eval_time: 11m, alertname: EtcdUnavailable}
- name: a member stays down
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
        summary: 'Member demo-2 of etcd cluster demo in prod is down'
        description: 'The member has not been ready for 5 minutes, so the cluster tolerates one failure fewer. Run quorate status to see the cause.'
        runbook_url: docs/runbooks/EtcdMemberDown.md
- name: a planned change delays the alert for a member that stays down
  interval: 1m
  input_series:
  - {series: 'quorate_member_ready{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2"}', values: '1 0x20'}
  - {series: 'quorate_cluster_planned_change{etcd_namespace="prod", etcd_cluster="demo"}', values: '1x9 0x10'}
  promql_expr_test:
  - {eval_time: 9m, expr: 'ALERTS{alertname="EtcdMemberDown"}'}
  - {eval_time: 16m, expr: 'count(ALERTS{alertname="EtcdMemberDown", alertstate="firing"})', exp_samples: [{value: 1}]}
- name: a CA expires before its certificates
  interval: 1m
  input_series:
  - {series: 'quorate_certificate_expiry_timestamp_seconds{etcd_namespace="prod", etcd_cluster="demo"}', values: '5000000x70'}
  - {series: 'quorate_certificate_authority_expiry_timestamp_seconds{etcd_namespace="prod", etcd_cluster="demo"}', values: '90000x70'}
  promql_expr_test:
  - {eval_time: 65m, expr: 'count(ALERTS{alertname="EtcdCertificateNearExpiry", alertstate="firing"})', exp_samples: [{value: 1}]}
- name: members are missing, a cluster has no members, and a scale-out takes ten minutes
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
        summary: 'etcd cluster empty in prod is missing 3 of its members'
        description: 'Fewer members than spec.size have been ready for 15 minutes. A member is down, or a scale-out or replacement is stuck. Check the Progressing condition.'
        runbook_url: docs/runbooks/EtcdMembersMissing.md
    - exp_labels: {etcd_namespace: prod, etcd_cluster: short, severity: warning}
      exp_annotations:
        summary: 'etcd cluster short in prod is missing 2 of its members'
        description: 'Fewer members than spec.size have been ready for 15 minutes. A member is down, or a scale-out or replacement is stuck. Check the Progressing condition.'
        runbook_url: docs/runbooks/EtcdMembersMissing.md
- name: five leader changes in one cluster, and two in another
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_unplanned_leader_changes_total{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x15 0+1x5 5x30'}
  - {series: 'quorate_cluster_unplanned_leader_changes_total{etcd_namespace="prod", etcd_cluster="calm"}', values: '0x15 1 2 2x30'}
  alert_rule_test:
  - {eval_time: 14m, alertname: EtcdManyLeaderChanges}
  - eval_time: 22m
    alertname: EtcdManyLeaderChanges
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'etcd cluster demo in prod had 5 leader changes in 15 minutes'
        description: 'Each election briefly blocks writes. Check for slow disks, network latency and CPU throttling.'
        runbook_url: docs/runbooks/EtcdManyLeaderChanges.md
  - {eval_time: 45m, alertname: EtcdManyLeaderChanges}
- name: one database is near its quota, and another has no quota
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
        summary: 'The database of etcd member demo-1 in prod is at 90% of its quota'
        description: 'etcd rejects all writes when the database reaches its quota. Increase the quota, retain less history or delete keys. The file shrinks only after defragmentation.'
        runbook_url: docs/runbooks/EtcdDatabaseNearQuota.md
- name: one database will be full within a day, one grows but is small, and one is constant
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
        summary: 'The database of etcd member demo-1 in prod is predicted to reach its quota within 24 hours'
        description: 'The database is above 50% of its quota and, at the growth rate of the last 4 hours, will be full within 24 hours. etcd then rejects all writes.'
        runbook_url: docs/runbooks/EtcdDatabaseWillBeFull.md
- name: a cluster stays degraded with an unapplied spec, and another cluster is paused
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
        summary: 'etcd cluster demo in prod is degraded'
        description: 'The Degraded condition has been True for 15 minutes, for example because of an unhealthy member, an etcd alarm or inconsistent data. Its message gives the cause.'
        runbook_url: docs/runbooks/EtcdDegraded.md
  - {eval_time: 50m, alertname: EtcdSpecNotApplied}
  - eval_time: 70m
    alertname: EtcdSpecNotApplied
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'etcd cluster demo in prod does not match its spec'
        description: 'The spec has not been fully applied for 1 hour. The SpecApplied condition gives the reason.'
        runbook_url: docs/runbooks/EtcdSpecNotApplied.md
  - {eval_time: 90m, alertname: EtcdPausedLong}
- name: one certificate expires in three days, and another in thirty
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
        summary: 'A certificate of etcd cluster demo in prod expires in 2d 23h 0m 0s'
        description: 'A certificate or its CA has not been renewed. After it expires, new TLS connections fail. Check the CertificatesReady condition.'
        runbook_url: docs/runbooks/EtcdCertificateNearExpiry.md
- name: a cluster is short of memory
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="MemoryPressure"}', values: '1x10 stale'}
  alert_rule_test:
  - {eval_time: 12m, alertname: EtcdMemoryPressure}
  - eval_time: 8m
    alertname: EtcdMemoryPressure
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'etcd cluster demo in prod is short of memory'
        description: 'A member ran out of memory or is close to its memory limit. The MemoryPressure condition names the member and the setting to raise.'
        runbook_url: docs/runbooks/EtcdMemoryPressure.md
- name: a cluster is short of CPU
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="CPUPressure"}', values: '1x10 stale'}
  alert_rule_test:
  - {eval_time: 12m, alertname: EtcdCPUPressure}
  - eval_time: 8m
    alertname: EtcdCPUPressure
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'etcd cluster demo in prod is short of CPU'
        description: 'A member has been starved of CPU or throttled for 5 minutes. The CPUPressure condition names the member and the field to change.'
        runbook_url: docs/runbooks/EtcdCPUPressure.md
- name: a cluster had a member evicted
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Evicted"}', values: '1x10 stale'}
  alert_rule_test:
  - {eval_time: 12m, alertname: EtcdMemberEvicted}
  - eval_time: 8m
    alertname: EtcdMemberEvicted
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'etcd cluster demo in prod had a member evicted'
        description: 'The kubelet evicted a member for lack of memory or disk space. The Evicted condition names the member and the resource.'
        runbook_url: docs/runbooks/EtcdMemberEvicted.md
- name: a cluster stays at risk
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
        summary: 'etcd cluster demo in prod is at risk'
        description: 'The AtRisk condition has been True for 30 minutes. Its message gives the cause: a vulnerable etcd version, a database or volume that is filling up, a slow disk, clock skew, an expiring CA, a failed defragmentation, or a quorum on one node or in one zone.'
        runbook_url: docs/runbooks/EtcdAtRisk.md
- name: the leading agent of one cluster is replaced, and that of another is not
  interval: 1m
  input_series:
  - {series: 'quorate_agent_leading{job="a", instance="1"}', values: '1x2 stale'}
  - {series: 'quorate_agent_leading{job="a", instance="2"}', values: '0x3 1x20'}
  - {series: 'quorate_agent_leading{job="b", instance="1"}', values: '1x2 0x20'}
  alert_rule_test:
  - {eval_time: 6m, alertname: QuorateNoLeadingAgent}
  - eval_time: 10m
    alertname: QuorateNoLeadingAgent
    exp_alerts:
    - exp_labels: {job: b, severity: critical}
      exp_annotations:
        summary: 'No Quorate agent of job b is leading'
        description: 'No agent has been the leading agent for 5 minutes. The members may keep serving, but nothing is repaired, renewed or backed up.'
        runbook_url: docs/runbooks/QuorateNoLeadingAgent.md
