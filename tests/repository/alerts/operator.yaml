# Tests for the operator alerts. Each alert has a case in which it fires and a case in which it does not.
# Run them with `promtool test rules tests/repository/alerts/operator.yaml`.
rule_files: [../../../charts/quorate/files/rules.yaml]
evaluation_interval: 1m
tests:
- name: the leader disappears, and the other replica remains a standby
  interval: 1m
  input_series:
  - {series: 'quorate_leader{instance="a"}', values: '1x5 stale'}
  - {series: 'quorate_leader{instance="b"}', values: '0x30'}
  alert_rule_test:
  - {eval_time: 5m, alertname: QuorateOperatorDown}
  - {eval_time: 9m, alertname: QuorateOperatorDown}
  - eval_time: 15m
    alertname: QuorateOperatorDown
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: 'The Quorate operator has no leader'
        description: 'No operator replica has reported that it is the leader for 5 minutes. The members keep serving, but Pods are not recreated, members are not replaced and spec changes are not applied.'
        runbook_url: docs/runbooks/QuorateOperatorDown.md
- name: leadership moves from one replica to the other
  interval: 1m
  input_series:
  - {series: 'quorate_leader{instance="a"}', values: '1x5 0x25'}
  - {series: 'quorate_leader{instance="b"}', values: '0x5 _ 1x25'}
  alert_rule_test:
  - {eval_time: 20m, alertname: QuorateOperatorDown}
  - {eval_time: 20m, alertname: QuorateOperatorTwoLeaders}
- name: two installations run in separate namespaces
  interval: 1m
  input_series:
  - {series: 'quorate_leader{namespace="a", instance="a"}', values: '1x10'}
  - {series: 'quorate_leader{namespace="b", instance="b"}', values: '1x10'}
  alert_rule_test:
  - {eval_time: 8m, alertname: QuorateOperatorTwoLeaders}
- name: two replicas report that they are the leader
  interval: 1m
  input_series:
  - {series: 'quorate_leader{namespace="a", instance="a"}', values: '1x10'}
  - {series: 'quorate_leader{namespace="a", instance="b"}', values: '0x5 1x5'}
  alert_rule_test:
  - {eval_time: 5m, alertname: QuorateOperatorTwoLeaders}
  - eval_time: 8m
    alertname: QuorateOperatorTwoLeaders
    exp_alerts:
    - exp_labels: {namespace: a, severity: critical}
      exp_annotations:
        summary: '2 Quorate operator replicas report that they are the leader'
        description: 'More than one replica has reported leadership for 1 minute. Operators that manage the same cluster can undo each other''s changes.'
        runbook_url: docs/runbooks/QuorateOperatorTwoLeaders.md
- name: one cluster is no longer reconciled, and another is
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_last_pass_timestamp_seconds{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x30'}
  - {series: 'quorate_cluster_last_pass_timestamp_seconds{etcd_namespace="prod", etcd_cluster="seen"}', values: '0+60x30'}
  alert_rule_test:
  - {eval_time: 12m, alertname: QuorateNotReconciling}
  - eval_time: 20m
    alertname: QuorateNotReconciling
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'etcd cluster demo in prod has not been reconciled for 20m 0s'
        description: 'Quorate normally reconciles each cluster at least once a minute. This cluster is not being repaired, and its metrics and alerts are stale. Check its status and the operator log.'
        runbook_url: docs/runbooks/QuorateNotReconciling.md
- name: half of the reconcile passes fail
  interval: 1m
  input_series:
  - {series: 'quorate_reconciles_total{controller="clusters", result="done"}', values: '0+5x60'}
  - {series: 'quorate_reconciles_total{controller="clusters", result="failed"}', values: '0+5x60'}
  alert_rule_test:
  - {eval_time: 10m, alertname: QuoratePassesFail}
  - eval_time: 40m
    alertname: QuoratePassesFail
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: '50% of the Quorate operator''s reconcile passes are failing'
        description: 'More than 25% of the passes have failed for 15 minutes. Check the operator log for API server errors, missing permissions and rejected objects.'
        runbook_url: docs/runbooks/QuoratePassesFail.md
- name: 10% of the reconcile passes and 5% of the API requests fail
  interval: 1m
  input_series:
  - {series: 'quorate_reconciles_total{controller="clusters", result="done"}', values: '0+9x60'}
  - {series: 'quorate_reconciles_total{controller="clusters", result="failed"}', values: '0+1x60'}
  - {series: 'quorate_kubernetes_calls_total{verb="get", kind="pods", code="200"}', values: '0+19x60'}
  - {series: 'quorate_kubernetes_calls_total{verb="get", kind="pods", code="503"}', values: '0+1x60'}
  alert_rule_test:
  - {eval_time: 50m, alertname: QuoratePassesFail}
  - {eval_time: 50m, alertname: QuorateApiErrors}
- name: half of the API requests fail, and conflicts do not count as failures
  interval: 1m
  input_series:
  - {series: 'quorate_kubernetes_calls_total{verb="get", kind="pods", code="200"}', values: '0+2x60'}
  - {series: 'quorate_kubernetes_calls_total{verb="patch", kind="pods", code="409"}', values: '0+3x60'}
  - {series: 'quorate_kubernetes_calls_total{verb="get", kind="pods", code="timeout"}', values: '0+3x60'}
  - {series: 'quorate_kubernetes_calls_total{verb="get", kind="pods", code="500"}', values: '0+2x60'}
  alert_rule_test:
  - {eval_time: 10m, alertname: QuorateApiErrors}
  - eval_time: 40m
    alertname: QuorateApiErrors
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: '50% of the Quorate operator''s API server requests are failing'
        description: 'The Kubernetes API server is unreachable, overloaded or slow. The members keep serving, but repairs and changes are delayed.'
        runbook_url: docs/runbooks/QuorateApiErrors.md
- name: the cluster queue is slow, and the member queue is not
  interval: 1m
  input_series:
  - {series: 'quorate_queue_wait_seconds_bucket{controller="clusters", le="4"}', values: '0+10x60'}
  - {series: 'quorate_queue_wait_seconds_bucket{controller="clusters", le="8"}', values: '0+100x60'}
  - {series: 'quorate_queue_wait_seconds_bucket{controller="clusters", le="+Inf"}', values: '0+100x60'}
  - {series: 'quorate_queue_wait_seconds_bucket{controller="members", le="4"}', values: '0+100x60'}
  - {series: 'quorate_queue_wait_seconds_bucket{controller="members", le="8"}', values: '0+100x60'}
  - {series: 'quorate_queue_wait_seconds_bucket{controller="members", le="+Inf"}', values: '0+100x60'}
  alert_rule_test:
  - {eval_time: 10m, alertname: QuorateQueueSlow}
  - eval_time: 40m
    alertname: QuorateQueueSlow
    exp_alerts:
    - exp_labels: {controller: clusters, severity: warning}
      exp_annotations:
        summary: 'The p99 queue wait of the Quorate controller clusters is 7.956s'
        description: 'The wait for a reconcile pass has been above 5 seconds for 15 minutes. The API server is slow, or the operator needs more CPU or workers.'
        runbook_url: docs/runbooks/QuorateQueueSlow.md
