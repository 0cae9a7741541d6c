# Tests for the member alerts. Each alert has a case in which it fires and a case in which it does not.
# Run them with `promtool test rules tests/repository/alerts/members.yaml`.
rule_files: [../../../charts/quorate/files/rules.yaml]
evaluation_interval: 1m
tests:
- name: one member has a slow disk, and an etcd that Quorate does not manage is ignored
  interval: 1m
  input_series:
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="0.256"}', values: '0+10x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="1.024"}', values: '0+100x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="+Inf"}', values: '0+100x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="0.256"}', values: '0+100x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="1.024"}', values: '0+100x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="+Inf"}', values: '0+100x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="kube-system", le="0.256"}', values: '0+10x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="kube-system", le="1.024"}', values: '0+100x30'}
  - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="kube-system", le="+Inf"}', values: '0+100x30'}
  alert_rule_test:
  - {eval_time: 8m, alertname: EtcdSlowDisk}
  - eval_time: 20m
    alertname: EtcdSlowDisk
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, etcd_member: demo-1, severity: warning}
      exp_annotations:
        summary: 'The p99 WAL fsync latency of etcd member demo-1 in prod is 1.015s'
        description: 'The latency has been above 500 ms for 10 minutes. Slow disks delay writes and can cause leader elections.'
        runbook_url: docs/runbooks/EtcdSlowDisk.md
- name: a member has slow backend commits
  interval: 1m
  input_series:
  - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="0.128"}', values: '0+10x30'}
  - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="1.024"}', values: '0+100x30'}
  - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="+Inf"}', values: '0+100x30'}
  - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="0.128"}', values: '0+100x30'}
  - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="1.024"}', values: '0+100x30'}
  - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="+Inf"}', values: '0+100x30'}
  alert_rule_test:
  - {eval_time: 8m, alertname: EtcdSlowCommit}
  - eval_time: 20m
    alertname: EtcdSlowCommit
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, etcd_member: demo-1, severity: warning}
      exp_annotations:
        summary: 'The p99 backend commit latency of etcd member demo-1 in prod is 1.014s'
        description: 'The latency has been above 250 ms for 10 minutes. The disk is slow or overloaded, or the commits are large.'
        runbook_url: docs/runbooks/EtcdSlowCommit.md
- name: a member has slow round trips to its peers
  interval: 1m
  input_series:
  - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="0.1024"}', values: '0+10x30'}
  - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="0.8192"}', values: '0+100x30'}
  - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", le="+Inf"}', values: '0+100x30'}
  - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="0.1024"}', values: '0+100x30'}
  - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="0.8192"}', values: '0+100x30'}
  - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-2", le="+Inf"}', values: '0+100x30'}
  alert_rule_test:
  - {eval_time: 8m, alertname: EtcdSlowPeers}
  - eval_time: 20m
    alertname: EtcdSlowPeers
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, etcd_member: demo-1, severity: warning}
      exp_annotations:
        summary: 'The p99 peer round-trip time of etcd member demo-1 in prod is 811.2ms'
        description: 'The round-trip time has been above 150 ms for 10 minutes. Leader elections become likely as it approaches the election timeout.'
        runbook_url: docs/runbooks/EtcdSlowPeers.md
- name: one proposal fails every minute in one cluster, and only once in another
  interval: 1m
  input_series:
  - {series: 'etcd_server_proposals_failed_total{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1"}', values: '0+1x60'}
  - {series: 'etcd_server_proposals_failed_total{etcd_namespace="prod", etcd_cluster="calm", etcd_member="calm-1"}', values: '0x10 1x50'}
  - {series: 'etcd_server_proposals_failed_total{instance="kube-system"}', values: '0+9x60'}
  alert_rule_test:
  - {eval_time: 10m, alertname: EtcdProposalsFail}
  - eval_time: 40m
    alertname: EtcdProposalsFail
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'etcd cluster demo in prod had 15 failed proposals in 15 minutes'
        description: 'The affected writes returned an error to their clients. Proposals fail during leader elections, without a quorum, and when the leader is overloaded.'
        runbook_url: docs/runbooks/EtcdProposalsFail.md
- name: clients cancel their lease streams
  interval: 1m
  input_series:
  - {series: 'grpc_server_handled_total{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", grpc_service="etcdserverpb.Lease", grpc_method="LeaseKeepAlive", grpc_code="Unavailable"}', values: '0+6x30'}
  alert_rule_test:
  - {eval_time: 20m, alertname: EtcdManyFailedRequests}
- name: 10% of the puts fail, and all reads succeed
  interval: 1m
  input_series:
  - {series: 'grpc_server_handled_total{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}', values: '0+90x30'}
  - {series: 'grpc_server_handled_total{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}', values: '0+10x30'}
  - {series: 'grpc_server_handled_total{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", grpc_service="etcdserverpb.KV", grpc_method="Range", grpc_code="OK"}', values: '0+100x30'}
  - {series: 'grpc_server_handled_total{etcd_namespace="prod", etcd_cluster="demo", etcd_member="demo-1", grpc_service="etcdserverpb.KV", grpc_method="Range", grpc_code="Unavailable"}', values: '0x30'}
  alert_rule_test:
  - {eval_time: 8m, alertname: EtcdManyFailedRequests}
  - eval_time: 20m
    alertname: EtcdManyFailedRequests
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, grpc_service: etcdserverpb.KV, grpc_method: Put, severity: warning}
      exp_annotations:
        summary: '10% of Put requests to etcd cluster demo in prod are failing'
        description: 'More than 5% of the requests for this gRPC method have failed with a server-side error for 10 minutes.'
        runbook_url: docs/runbooks/EtcdManyFailedRequests.md
