# Prometheus alerting rules for Quorate, its etcd clusters and the registrator. For the Prometheus Operator, use this file
# as the `spec` of a PrometheusRule. Each runbook_url is a path in the Quorate repository, which the chart prefixes with
# metrics.prometheusRule.runbookBaseUrl.
#
# The operator's series move to another scrape target when its leader changes. The rules aggregate over targets, so that
# a failover does not reset a pending alert.
#
# The quorate_* series come from the operator, the leading agent or `quorate up --http`. The etcd_* and grpc_* series come
# from the members, and the scrape configuration must add the labels etcd_namespace, etcd_cluster and etcd_member to them
# (see examples/monitoring). Each alert has a runbook in docs/runbooks, and tests in tests/repository/alerts that `make lint` runs.
groups:
- name: quorate-clusters
  rules:
  - alert: EtcdQuorumLost
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="QuorumLost"}) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} has lost quorum'
      description: 'A majority of the voting members is down or has lost its data, so writes and linearizable reads fail. Check the QuorumLost condition, and do not delete any Pod or PVC.'
      runbook_url: docs/runbooks/EtcdQuorumLost.md
  # An outage can take Quorate's series with it: agents need a quorum to elect a leader, and they share machines with the members.
  # The second half therefore asks the members, and counts a failed scrape of a member, an agent or `quorate up` as no leader.
  - alert: EtcdNoLeader
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_has_leader) == 0 and max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Available"}) == 0
      or (max by (etcd_namespace, etcd_cluster) (etcd_server_has_leader{etcd_cluster!=""} or 0 * up{etcd_cluster!=""}
      or (0 * last_over_time(quorate_cluster_has_leader{etcd_namespace=""}[1d]) and on (job, instance) up == 0)) == 0
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_condition{condition=~"Available|Asleep"} == 1)
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} has no leader'
      description: 'No member has reported a leader and the cluster has not been available for 2 minutes. Check the nodes or hosts, the network and the disks. A new cluster that has not formed also triggers this alert.'
      runbook_url: docs/runbooks/EtcdNoLeader.md
  # A crash-looping sidecar makes its Pod ready for a moment at each restart, which would reset a pending alert.
  - alert: EtcdUnavailable
    expr: >-
      count_over_time((max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Available"}) == 0
      and max by (etcd_namespace, etcd_cluster) (quorate_cluster_has_leader) == 1)[5m:15s]) > 8
    labels: {severity: critical}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} cannot serve clients'
      description: 'The cluster has a leader, but was not available for 2 of the last 5 minutes, for example because no Pod is ready or the CORRUPT alarm is raised. Check the Available condition.'
      runbook_url: docs/runbooks/EtcdUnavailable.md
  - alert: EtcdMemberDown
    expr: >-
      max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_ready) == 0
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_planned_change == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Member {{ $labels.etcd_member }} of etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is down'
      description: 'The member has not been ready for 5 minutes, so the cluster tolerates one failure fewer. Run quorate status to see the cause.'
      runbook_url: docs/runbooks/EtcdMemberDown.md
  - alert: EtcdMembersMissing
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_size_wanted) - (sum by (etcd_namespace, etcd_cluster) (max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_ready)) or 0 * max by (etcd_namespace, etcd_cluster) (quorate_cluster_size_wanted)) > 0
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_planned_change == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is missing {{ $value }} of its members'
      description: 'Fewer members than spec.size have been ready for 15 minutes. A member is down, or a scale-out or replacement is stuck. Check the Progressing condition.'
      runbook_url: docs/runbooks/EtcdMembersMissing.md
  - alert: EtcdManyLeaderChanges
    expr: sum by (etcd_namespace, etcd_cluster) (increase(quorate_cluster_unplanned_leader_changes_total[15m])) >= 4
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} had {{ $value | humanize }} leader changes in 15 minutes'
      description: 'Each election briefly blocks writes. Check for slow disks, network latency and CPU throttling.'
      runbook_url: docs/runbooks/EtcdManyLeaderChanges.md
  - alert: EtcdDatabaseNearQuota
    expr: >-
      max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_db_size_bytes) / on (etcd_namespace, etcd_cluster) group_left () max by (etcd_namespace, etcd_cluster) (quorate_cluster_quota_bytes) > 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The database of etcd member {{ $labels.etcd_member }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is at {{ $value | humanizePercentage }} of its quota'
      description: 'etcd rejects all writes when the database reaches its quota. Increase the quota, retain less history or delete keys. The file shrinks only after defragmentation.'
      runbook_url: docs/runbooks/EtcdDatabaseNearQuota.md
  - alert: EtcdDatabaseWillBeFull
    expr: >-
      max by (etcd_namespace, etcd_cluster, etcd_member) (predict_linear(quorate_member_db_size_bytes[4h], 24 * 3600)) > on (etcd_namespace, etcd_cluster) group_left () max by (etcd_namespace, etcd_cluster) (quorate_cluster_quota_bytes) and max by (etcd_namespace, etcd_cluster, etcd_member) (quorate_member_db_size_bytes) > on (etcd_namespace, etcd_cluster) group_left () (0.5 * max by (etcd_namespace, etcd_cluster) (quorate_cluster_quota_bytes))
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: 'The database of etcd member {{ $labels.etcd_member }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is predicted to reach its quota within 24 hours'
      description: 'The database is above 50% of its quota and, at the growth rate of the last 4 hours, will be full within 24 hours. etcd then rejects all writes.'
      runbook_url: docs/runbooks/EtcdDatabaseWillBeFull.md
  - alert: EtcdDegraded
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Degraded"}) == 1
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_planned_change == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is degraded'
      description: 'The Degraded condition has been True for 15 minutes, for example because of an unhealthy member, an etcd alarm or inconsistent data. Its message gives the cause.'
      runbook_url: docs/runbooks/EtcdDegraded.md
  - alert: EtcdAtRisk
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="AtRisk"}) == 1
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is at risk'
      description: 'The AtRisk condition has been True for 30 minutes. Its message gives the cause: a vulnerable etcd version, a database or volume that is filling up, a slow disk, clock skew, an expiring CA, a failed defragmentation, or a quorum on one node or in one zone.'
      runbook_url: docs/runbooks/EtcdAtRisk.md
  - alert: EtcdMemoryPressure
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="MemoryPressure"}) == 1
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is short of memory'
      description: 'A member ran out of memory or is close to its memory limit. The MemoryPressure condition names the member and the setting to raise.'
      runbook_url: docs/runbooks/EtcdMemoryPressure.md
  - alert: EtcdCPUPressure
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="CPUPressure"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is short of CPU'
      description: 'A member has been starved of CPU or throttled for 5 minutes. The CPUPressure condition names the member and the field to change.'
      runbook_url: docs/runbooks/EtcdCPUPressure.md
  - alert: EtcdMemberEvicted
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Evicted"}) == 1
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} had a member evicted'
      description: 'The kubelet evicted a member for lack of memory or disk space. The Evicted condition names the member and the resource.'
      runbook_url: docs/runbooks/EtcdMemberEvicted.md
  - alert: EtcdSpecNotApplied
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="SpecApplied"}) == 0 unless max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Paused"}) == 1
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_planned_change == 1
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} does not match its spec'
      description: 'The spec has not been fully applied for 1 hour. The SpecApplied condition gives the reason.'
      runbook_url: docs/runbooks/EtcdSpecNotApplied.md
  - alert: EtcdPausedLong
    expr: max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Paused"}) == 1
    for: 24h
    labels: {severity: info}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} has been paused for 24 hours'
      description: 'Quorate does not repair or back up a paused cluster. Remove spec.paused when the manual work is finished.'
      runbook_url: docs/runbooks/EtcdPausedLong.md
  - alert: EtcdCertificateNearExpiry
    expr: >-
      min by (etcd_namespace, etcd_cluster) (quorate_certificate_expiry_timestamp_seconds) - time() < 7 * 24 * 3600
      or min by (etcd_namespace, etcd_cluster) (quorate_certificate_authority_expiry_timestamp_seconds) - time() < 7 * 24 * 3600
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'A certificate of etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} expires in {{ $value | humanizeDuration }}'
      description: 'A certificate or its CA has not been renewed. After it expires, new TLS connections fail. Check the CertificatesReady condition.'
      runbook_url: docs/runbooks/EtcdCertificateNearExpiry.md
  - alert: EtcdBackupTooOld
    expr: >-
      time() - max by (etcd_namespace, etcd_cluster) (quorate_backup_last_success_timestamp_seconds) > 26 * 3600
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_condition{condition="Asleep"} == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The newest verified backup of etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is {{ $value | humanizeDuration }} old'
      description: 'If the cluster is lost, writes since that backup can be lost too. Check the backup schedule and the BackedUp condition.'
      runbook_url: docs/runbooks/EtcdBackupTooOld.md
  - alert: EtcdBackupFailed
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="BackedUp"}) == 0
      unless on (etcd_namespace, etcd_cluster)
      (quorate_backup_outdated == 1 and time() - quorate_backup_last_success_timestamp_seconds < 600)
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_condition{condition="Asleep"} == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The last backup of etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} failed'
      description: 'A backup could not be taken or failed verification, or the backup store no longer has it. The BackedUp condition gives the cause.'
      runbook_url: docs/runbooks/EtcdBackupFailed.md
  - alert: EtcdChangesNotRecorded
    expr: >-
      max by (etcd_namespace, etcd_cluster) (quorate_cluster_condition{condition="Recording"}) == 0
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_condition{condition="Asleep"} == 1
      unless on (etcd_namespace, etcd_cluster) quorate_cluster_planned_change == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The change log of etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is not being recorded'
      description: 'spec.backup.continuous is set, but the recorder has failed or been behind for 10 minutes, so point-in-time recovery does not cover recent writes. Check the Recording condition.'
      runbook_url: docs/runbooks/EtcdChangesNotRecorded.md
  - alert: QuorateNoLeadingAgent
    expr: >-
      max by (job) (quorate_agent_leading or (up == 0 and on (job, instance) last_over_time(quorate_agent_leading[1d]))) == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'No Quorate agent of job {{ $labels.job }} is leading'
      description: 'No agent has been the leading agent for 5 minutes. The members may keep serving, but nothing is repaired, renewed or backed up.'
      runbook_url: docs/runbooks/QuorateNoLeadingAgent.md
- name: quorate-members
  rules:
  - alert: EtcdSlowDisk
    expr: >-
      histogram_quantile(0.99, sum by (etcd_namespace, etcd_cluster, etcd_member, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{etcd_cluster!=""}[5m]))) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The p99 WAL fsync latency of etcd member {{ $labels.etcd_member }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is {{ $value | humanizeDuration }}'
      description: 'The latency has been above 500 ms for 10 minutes. Slow disks delay writes and can cause leader elections.'
      runbook_url: docs/runbooks/EtcdSlowDisk.md
  - alert: EtcdSlowCommit
    expr: >-
      histogram_quantile(0.99, sum by (etcd_namespace, etcd_cluster, etcd_member, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{etcd_cluster!=""}[5m]))) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The p99 backend commit latency of etcd member {{ $labels.etcd_member }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is {{ $value | humanizeDuration }}'
      description: 'The latency has been above 250 ms for 10 minutes. The disk is slow or overloaded, or the commits are large.'
      runbook_url: docs/runbooks/EtcdSlowCommit.md
  # etcd takes few samples, so one slow probe of a restarting member would decide the percentile.
  - alert: EtcdSlowPeers
    expr: >-
      histogram_quantile(0.99, sum by (etcd_namespace, etcd_cluster, etcd_member, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{etcd_cluster!=""}[5m]))) > 0.15
      unless on (etcd_namespace, etcd_cluster) max_over_time(quorate_cluster_planned_change[5m]) == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The p99 peer round-trip time of etcd member {{ $labels.etcd_member }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} is {{ $value | humanizeDuration }}'
      description: 'The round-trip time has been above 150 ms for 10 minutes. Leader elections become likely as it approaches the election timeout.'
      runbook_url: docs/runbooks/EtcdSlowPeers.md
  - alert: EtcdProposalsFail
    expr: >-
      sum by (etcd_namespace, etcd_cluster) (rate(etcd_server_proposals_failed_total{etcd_cluster!=""}[15m])) * 900 > 5
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} had {{ $value | humanize }} failed proposals in 15 minutes'
      description: 'The affected writes returned an error to their clients. Proposals fail during leader elections, without a quorum, and when the leader is overloaded.'
      runbook_url: docs/runbooks/EtcdProposalsFail.md
  # Unavailable is also the code of a closed lease stream, and of a membership change that etcd defers for a few seconds.
  - alert: EtcdManyFailedRequests
    expr: >-
      100 * sum by (etcd_namespace, etcd_cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{etcd_cluster!="", grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]) unless rate(grpc_server_handled_total{grpc_method=~"LeaseKeepAlive|MemberAdd|MemberRemove", grpc_code="Unavailable"}[5m])) / sum by (etcd_namespace, etcd_cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{etcd_cluster!=""}[5m])) > 5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanize }}% of {{ $labels.grpc_method }} requests to etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} are failing'
      description: 'More than 5% of the requests for this gRPC method have failed with a server-side error for 10 minutes.'
      runbook_url: docs/runbooks/EtcdManyFailedRequests.md
- name: quorate-operator
  rules:
  - alert: QuorateOperatorDown
    expr: absent(quorate_leader == 1)
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The Quorate operator has no leader'
      description: 'No operator replica has reported that it is the leader for 5 minutes. The members keep serving, but Pods are not recreated, members are not replaced and spec changes are not applied.'
      runbook_url: docs/runbooks/QuorateOperatorDown.md
  - alert: QuorateOperatorTwoLeaders
    expr: sum by (namespace, job) (quorate_leader) > 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} Quorate operator replicas report that they are the leader'
      description: 'More than one replica has reported leadership for 1 minute. Operators that manage the same cluster can undo each other''s changes.'
      runbook_url: docs/runbooks/QuorateOperatorTwoLeaders.md
  - alert: QuorateNotReconciling
    expr: time() - max by (etcd_namespace, etcd_cluster) (quorate_cluster_last_pass_timestamp_seconds) > 600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'etcd cluster {{ $labels.etcd_cluster }}{{ with $labels.etcd_namespace }} in {{ . }}{{ end }} has not been reconciled for {{ $value | humanizeDuration }}'
      description: 'Quorate normally reconciles each cluster at least once a minute. This cluster is not being repaired, and its metrics and alerts are stale. Check its status and the operator log.'
      runbook_url: docs/runbooks/QuorateNotReconciling.md
  - alert: QuoratePassesFail
    expr: >-
      sum(rate(quorate_reconciles_total{result="failed"}[15m])) / sum(rate(quorate_reconciles_total[15m])) > 0.25
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanizePercentage }} of the Quorate operator''s reconcile passes are failing'
      description: 'More than 25% of the passes have failed for 15 minutes. Check the operator log for API server errors, missing permissions and rejected objects.'
      runbook_url: docs/runbooks/QuoratePassesFail.md
  - alert: QuorateApiErrors
    expr: >-
      sum(rate(quorate_kubernetes_calls_total{code=~"5..|429|timeout|error"}[10m])) / sum(rate(quorate_kubernetes_calls_total[10m])) > 0.1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanizePercentage }} of the Quorate operator''s API server requests are failing'
      description: 'The Kubernetes API server is unreachable, overloaded or slow. The members keep serving, but repairs and changes are delayed.'
      runbook_url: docs/runbooks/QuorateApiErrors.md
  - alert: QuorateQueueSlow
    expr: histogram_quantile(0.99, sum by (controller, le) (rate(quorate_queue_wait_seconds_bucket[10m]))) > 5
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'The p99 queue wait of the Quorate controller {{ $labels.controller }} is {{ $value | humanizeDuration }}'
      description: 'The wait for a reconcile pass has been above 5 seconds for 15 minutes. The API server is slow, or the operator needs more CPU or workers.'
      runbook_url: docs/runbooks/QuorateQueueSlow.md
- name: quorate-registrator
  rules:
  - alert: RegistratorConflict
    expr: registrator_services{state="conflict"} > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Another writer owns {{ $value }} of the keys that the registrator at {{ $labels.instance }} needs'
      description: 'The registrator does not overwrite these keys, so the affected containers are not registered. The registrator log names each key.'
      runbook_url: docs/runbooks/RegistratorConflict.md
  - alert: RegistratorNotWriting
    expr: registrator_in_step == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: 'The registrator at {{ $labels.instance }} cannot sync its keys to etcd'
      description: 'The keys of this host have been out of sync for 2 minutes. If etcd is unreachable for longer than the lease TTL, all of them expire.'
      runbook_url: docs/runbooks/RegistratorNotWriting.md
  - alert: RegistratorNotLooking
    expr: time() - registrator_last_full_pass_timestamp_seconds > 600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The registrator at {{ $labels.instance }} has not completed a full sync for {{ $value | humanizeDuration }}'
      description: 'A full sync runs every 60 seconds unless -resync changes the interval. Without it, the keys are not corrected after a missed Docker event. Check the Docker daemon.'
      runbook_url: docs/runbooks/RegistratorNotLooking.md
  - alert: RegistratorDockerErrors
    expr: increase(registrator_docker_errors_total[10m]) > 5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'Docker API requests from the registrator at {{ $labels.instance }} are failing'
      description: 'More than 5 requests failed in 10 minutes. New containers may be missing from etcd, and stopped containers may remain registered.'
      runbook_url: docs/runbooks/RegistratorDockerErrors.md
  - alert: RegistratorTwin
    expr: registrator_twins == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Another registrator uses the same host name and prefix as the registrator at {{ $labels.instance }}'
      description: 'If the two registrators see different containers, they delete each other''s keys. Stop one of them, or give each a unique name with -host-name.'
      runbook_url: docs/runbooks/RegistratorTwin.md
  - alert: RegistratorLosesLease
    expr: increase(registrator_leases_lost_total[1h]) > 3
    labels: {severity: warning}
    annotations:
      summary: 'The registrator at {{ $labels.instance }} lost its lease {{ $value | humanize }} times in 1 hour'
      description: 'Each time, etcd deleted all keys of this host until the registrator wrote them again. Check the connection to etcd, or increase -lease-ttl.'
      runbook_url: docs/runbooks/RegistratorLosesLease.md
