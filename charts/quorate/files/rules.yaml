# Alerts for Quorate, its clusters and its registrator: a rule file of Prometheus. For the Prometheus Operator, the same
# groups go below `spec` of a PrometheusRule (examples/monitoring/).
#
# A series of the operator changes its target when another replica leads, so the rules aggregate over targets: an alert
# that waits does not begin anew then. The address of a page is a path in this repository.
#
# The series quorate_… come from the operator and from `quorate up --http`; those that begin with etcd_ and grpc_ from the
# members, with the labels etcd_namespace, etcd_cluster and etcd_member put on by the scrape configuration.
# Each alert has a page in docs/runbooks and tests in tests/alerts, which `make lint` runs.
groups:
- name: quorate-clusters
  rules:
  - alert: EtcdQuorumLost
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="QuorumLost"}) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} has lost its quorum'
      description: 'Too few members run, or hold their data, for a majority. The cluster takes no writes and gives no linearizable reads. The condition QuorumLost says which of the two it is.'
      runbook_url: docs/runbooks/EtcdQuorumLost.md
  - alert: EtcdNoLeader
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_has_leader) == 0 and max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Available"}) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} has no leader'
      description: 'No member says who leads, and no linearizable read succeeded, for two minutes. An election takes some seconds at the most; a cluster that is still forming counts too.'
      runbook_url: docs/runbooks/EtcdNoLeader.md
  - alert: EtcdMemberDown
    expr: max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_ready) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_member }} of {{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} does not serve'
      description: 'The member has not served for five minutes. The others go on as long as they are a quorum.'
      runbook_url: docs/runbooks/EtcdMemberDown.md
  - alert: EtcdMembersMissing
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_size_wanted) - (sum by (etcd_namespace, etcd_cluster) (max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_ready)) or 0 * max by (etcd_namespace, etcd_cluster) (quorate_cluster_size_wanted)) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} has {{ $value }} members fewer than it should'
      description: 'For a quarter of an hour fewer members have served than the spec asks for. A change of size or a replacement takes less; it is stuck, or something it needs is missing.'
      runbook_url: docs/runbooks/EtcdMembersMissing.md
  - alert: EtcdManyLeaderChanges
    expr: sum by (etcd_namespace, etcd_cluster) (increase(quorate_cluster_leader_changes_total[15m])) >= 4
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} changed its leader {{ $value | humanize }} times in 15 minutes'
      description: 'Each change of leader stops writes for a moment. Changes of members cause one each; more of them point at a slow disk, a slow network or too little processor.'
      runbook_url: docs/runbooks/EtcdManyLeaderChanges.md
  - alert: EtcdDatabaseNearQuota
    expr: >-
      max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_db_size_bytes) / on (etcd_namespace, etcd_cluster) group_left () max by (etcd_namespace, etcd_cluster) (quorate_cluster_quota_bytes) > 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The database of {{ $labels.etcd_member }} in {{ $labels.etcd_namespace }} is at {{ $value | humanizePercentage }} of its quota'
      description: 'At the quota etcd refuses every write until somebody makes room. Compaction without defragmentation does not make the file smaller.'
      runbook_url: docs/runbooks/EtcdDatabaseNearQuota.md
  - alert: EtcdDatabaseWillBeFull
    expr: >-
      max by (etcd_namespace, etcd_cluster, etcd_member) (predict_linear(quorate_member_db_size_bytes[4h], 24 * 3600)) > on (etcd_namespace, etcd_cluster) group_left () max by (etcd_namespace, etcd_cluster) (quorate_cluster_quota_bytes) and max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_db_size_bytes) > on (etcd_namespace, etcd_cluster) group_left () (0.5 * max by (etcd_namespace, etcd_cluster) (quorate_cluster_quota_bytes))
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: 'The database of {{ $labels.etcd_member }} in {{ $labels.etcd_namespace }} reaches its quota within a day'
      description: 'It is more than half full, and has grown in the last four hours as fast as it takes to be full in 24 hours.'
      runbook_url: docs/runbooks/EtcdDatabaseWillBeFull.md
  - alert: EtcdDegraded
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Degraded"}) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} is degraded'
      description: 'Something has been wrong for a quarter of an hour: a member, an alarm of etcd, or data that differ between members. The condition Degraded says what.'
      runbook_url: docs/runbooks/EtcdDegraded.md
  - alert: EtcdAtRisk
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="AtRisk"}) == 1
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} is heading for trouble'
      description: 'The data will fill the quota, a disk is slow, a clock is off, or a member could not be defragmented. The condition AtRisk says which.'
      runbook_url: docs/runbooks/EtcdAtRisk.md
  - alert: EtcdSpecNotApplied
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="SpecApplied"}) == 0 unless max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Paused"}) == 1
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'The spec of {{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} is not applied'
      description: 'For an hour the cluster has not been what its spec says. The condition SpecApplied says what is missing, and what to do about it.'
      runbook_url: docs/runbooks/EtcdSpecNotApplied.md
  - alert: EtcdPausedLong
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Paused"}) == 1
    for: 24h
    labels: {severity: info}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} has been paused for a day'
      description: 'Nobody repairs a paused cluster. Take spec.paused out when the work is done.'
      runbook_url: docs/runbooks/EtcdPausedLong.md
  - alert: EtcdCertificateNearExpiry
    expr: >-
      min by (etcd_namespace, etcd_cluster) (quorate_certificate_expiry_timestamp_seconds) - time() < 7 * 24 * 3600
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'A certificate of {{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} expires in {{ $value | humanizeDuration }}'
      description: 'It should have been renewed by now. Members whose certificate has expired refuse each other and their clients.'
      runbook_url: docs/runbooks/EtcdCertificateNearExpiry.md
  - alert: EtcdBackupTooOld
    expr: >-
      time() - max by (etcd_namespace, etcd_cluster) (quorate_backup_last_success_timestamp_seconds) > 26 * 3600
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The last backup of {{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} is {{ $value | humanizeDuration }} old'
      description: 'No backup has succeeded for too long. What was written since would be lost with the cluster.'
      runbook_url: docs/runbooks/EtcdBackupTooOld.md
  - alert: EtcdBackupFailed
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="BackedUp"}) == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The last backup of {{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} failed'
      description: 'It did not get into the store, or it failed its verification. The condition BackedUp says why.'
      runbook_url: docs/runbooks/EtcdBackupFailed.md
  - alert: EtcdChangesNotRecorded
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Recording"}) == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'Changes of {{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} are not recorded'
      description: 'spec.backup.continuous asks for it, and for ten minutes it has not worked. If the cluster were lost now, what was written since would be lost with it.'
      runbook_url: docs/runbooks/EtcdChangesNotRecorded.md
- name: quorate-members
  rules:
  - alert: EtcdSlowDisk
    expr: >-
      histogram_quantile(0.99, sum by (etcd_namespace, etcd_cluster, etcd_member, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{etcd_cluster!=""}[5m]))) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The log of {{ $labels.etcd_member }} in {{ $labels.etcd_namespace }} takes {{ $value | humanizeDuration }} to reach the disk'
      description: 'One in a hundred writes to the log waits that long for the disk. Every write of the cluster waits for a majority of the disks, and a leader that is late loses its office.'
      runbook_url: docs/runbooks/EtcdSlowDisk.md
  - alert: EtcdSlowCommit
    expr: >-
      histogram_quantile(0.99, sum by (etcd_namespace, etcd_cluster, etcd_member, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{etcd_cluster!=""}[5m]))) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The database of {{ $labels.etcd_member }} in {{ $labels.etcd_namespace }} takes {{ $value | humanizeDuration }} to commit'
      description: 'One in a hundred commits takes that long. The disk is busy or slow, or the database is large for it.'
      runbook_url: docs/runbooks/EtcdSlowCommit.md
  - alert: EtcdSlowPeers
    expr: >-
      histogram_quantile(0.99, sum by (etcd_namespace, etcd_cluster, etcd_member, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{etcd_cluster!=""}[5m]))) > 0.15
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_member }} in {{ $labels.etcd_namespace }} waits {{ $value | humanizeDuration }} for its peers'
      description: 'One in a hundred round trips to a peer takes that long. Elections become likely when it nears the election timeout.'
      runbook_url: docs/runbooks/EtcdSlowPeers.md
  - alert: EtcdProposalsFail
    expr: >-
      sum by (etcd_namespace, etcd_cluster) (rate(etcd_server_proposals_failed_total{etcd_cluster!=""}[15m])) * 900 > 5
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} dropped {{ $value | humanize }} proposals in 15 minutes'
      description: 'Writes were lost on their way through raft, and their clients got an error. It happens in elections and without a quorum.'
      runbook_url: docs/runbooks/EtcdProposalsFail.md
  - alert: EtcdManyFailedRequests
    expr: >-
      100 * sum by (etcd_namespace, etcd_cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{etcd_cluster!="", grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m])) / sum by (etcd_namespace, etcd_cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{etcd_cluster!=""}[5m])) > 5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanize }} % of {{ $labels.grpc_method }} fail in {{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }}'
      description: 'More than one in twenty requests of this kind has failed for ten minutes.'
      runbook_url: docs/runbooks/EtcdManyFailedRequests.md
- name: quorate-operator
  rules:
  - alert: QuorateOperatorDown
    expr: absent(quorate_leader == 1)
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'No operator of Quorate leads'
      description: 'For five minutes no replica has been seen that leads. Members serve on, but nobody makes Pods anew, replaces members or changes sizes.'
      runbook_url: docs/runbooks/QuorateOperatorDown.md
  - alert: QuorateOperatorTwoLeaders
    expr: sum by (namespace, job) (quorate_leader) > 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} replicas of the operator say that they lead'
      description: 'The Lease of an installation lets one replica lead. Between two looks of Prometheus it may seem otherwise for a moment, not for a minute.'
      runbook_url: docs/runbooks/QuorateOperatorTwoLeaders.md
  - alert: QuorateNotReconciling
    expr: time() - max by (etcd_namespace, etcd_cluster) (quorate_cluster_last_pass_timestamp_seconds) > 600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.etcd_cluster }} in {{ $labels.etcd_namespace }} has not been looked at for {{ $value | humanizeDuration }}'
      description: 'A cluster is looked at every ten seconds or so. No pass over this one has ended well for ten minutes: all else that is told of it is as old.'
      runbook_url: docs/runbooks/QuorateNotReconciling.md
  - alert: QuoratePassesFail
    expr: >-
      sum(rate(quorate_reconciles_total{result="failed"}[15m])) / sum(rate(quorate_reconciles_total[15m])) > 0.25
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanizePercentage }} of the operator''s passes fail'
      description: 'More than a quarter of the passes have failed for a quarter of an hour. The operator can''t reach the API server, lacks a right, or meets an object it can''t use.'
      runbook_url: docs/runbooks/QuoratePassesFail.md
  - alert: QuorateApiErrors
    expr: >-
      sum(rate(quorate_kubernetes_calls_total{code=~"5..|429|timeout|error"}[10m])) / sum(rate(quorate_kubernetes_calls_total[10m])) > 0.1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanizePercentage }} of the operator''s calls to the API server fail'
      description: 'The API server is away, overloaded or slow. Members do not need it; repairs and changes wait for it.'
      runbook_url: docs/runbooks/QuorateApiErrors.md
  - alert: QuorateQueueSlow
    expr: histogram_quantile(0.99, sum by (controller, le) (rate(quorate_queue_wait_seconds_bucket[10m]))) > 5
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'Objects wait {{ $value | humanizeDuration }} for a pass of {{ $labels.controller }}'
      description: 'One in a hundred objects waits that long after it was due. There are more clusters than the operator''s workers or its processor can look after.'
      runbook_url: docs/runbooks/QuorateQueueSlow.md
- name: quorate-registrator
  rules:
  - alert: RegistratorConflict
    expr: registrator_services{state="conflict"} > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value }} keys of the registrator at {{ $labels.instance }} are somebody else''s'
      description: 'Those keys hold values that this registrator did not write. It leaves them alone, so its containers can''t be found under them.'
      runbook_url: docs/runbooks/RegistratorConflict.md
  - alert: RegistratorNotWriting
    expr: registrator_in_step == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: 'The registrator at {{ $labels.instance }} can''t write what it should to etcd'
      description: 'For two minutes not every key of this host has been in etcd as it should. When etcd can''t be reached for longer than the lease lives, all of them are gone.'
      runbook_url: docs/runbooks/RegistratorNotWriting.md
  - alert: RegistratorNotLooking
    expr: time() - registrator_last_full_pass_timestamp_seconds > 600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The registrator at {{ $labels.instance }} has not looked at all containers for {{ $value | humanizeDuration }}'
      description: 'A full look happens every minute unless -resync says otherwise. Events may still be heard; what they missed stays wrong.'
      runbook_url: docs/runbooks/RegistratorNotLooking.md
  - alert: RegistratorDockerErrors
    expr: increase(registrator_docker_errors_total[10m]) > 5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The engine at {{ $labels.instance }} leaves questions of the registrator unanswered'
      description: 'More than five questions to the Docker engine failed in ten minutes. New containers may be missing in etcd, and ended ones may still be there.'
      runbook_url: docs/runbooks/RegistratorDockerErrors.md
  - alert: RegistratorTwin
    expr: registrator_twins == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Another registrator runs for the host of {{ $labels.instance }}'
      description: 'Two registrators with one host name and one prefix share a lease, and each deletes what the other one wrote.'
      runbook_url: docs/runbooks/RegistratorTwin.md
  - alert: RegistratorLosesLease
    expr: increase(registrator_leases_lost_total[1h]) > 3
    labels: {severity: warning}
    annotations:
      summary: 'The registrator at {{ $labels.instance }} lost its lease {{ $value | humanize }} times in an hour'
      description: 'Each time all keys of this host were gone for a moment. The lease is too short for the network, or etcd was away for longer than it.'
      runbook_url: docs/runbooks/RegistratorLosesLease.md
