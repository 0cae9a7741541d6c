# Tests for the cluster alerts that need a day of samples. The rules are evaluated every ten minutes, because evaluating
# them every minute makes the test take about a minute.
rule_files: [../../../charts/quorate/files/rules.yaml]
evaluation_interval: 10m
tests:
- name: one cluster is paused for more than a day, and another for an hour
  interval: 10m
  input_series:
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="demo", condition="Paused"}', values: '1x150'}
  - {series: 'quorate_cluster_condition{etcd_namespace="prod", etcd_cluster="brief", condition="Paused"}', values: '1x6 0x144'}
  alert_rule_test:
  - {eval_time: 23h, alertname: EtcdPausedLong}
  - eval_time: 24h10m
    alertname: EtcdPausedLong
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: info}
      exp_annotations:
        summary: 'etcd cluster demo in prod has been paused for 24 hours'
        description: 'Quorate does not repair or back up a paused cluster. Remove spec.paused when the manual work is finished.'
        runbook_url: docs/runbooks/EtcdPausedLong.md
- name: one backup is more than a day old, and another is recent
  interval: 10m
  input_series:
  - {series: 'quorate_backup_last_success_timestamp_seconds{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x170'}
  - {series: 'quorate_backup_last_success_timestamp_seconds{etcd_namespace="prod", etcd_cluster="fresh"}', values: '0+600x170'}
  alert_rule_test:
  - {eval_time: 25h, alertname: EtcdBackupTooOld}
  - eval_time: 27h
    alertname: EtcdBackupTooOld
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'The newest verified backup of etcd cluster demo in prod is 1d 3h 0m 0s old'
        description: 'If the cluster is lost, writes since that backup can be lost too. Check the backup schedule and the BackedUp condition.'
        runbook_url: docs/runbooks/EtcdBackupTooOld.md
- name: one change log is recorded, and another is not
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{condition="Recording", etcd_namespace="prod", etcd_cluster="demo"}', values: '1 0x20'}
  - {series: 'quorate_cluster_condition{condition="Recording", etcd_namespace="prod", etcd_cluster="fresh"}', values: '0 1x20'}
  alert_rule_test:
  - {eval_time: 10m, alertname: EtcdChangesNotRecorded}
  - eval_time: 20m
    alertname: EtcdChangesNotRecorded
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'The change log of etcd cluster demo in prod is not being recorded'
        description: 'spec.backup.continuous is set, but the recorder has failed or been behind for 10 minutes, so point-in-time recovery does not cover recent writes. Check the Recording condition.'
        runbook_url: docs/runbooks/EtcdChangesNotRecorded.md
- name: one backup fails, and another failure is followed by a success
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{condition="BackedUp", etcd_namespace="prod", etcd_cluster="demo"}', values: '1 0x20'}
  - {series: 'quorate_cluster_condition{condition="BackedUp", etcd_namespace="prod", etcd_cluster="fresh"}', values: '0 1x20'}
  alert_rule_test:
  - {eval_time: 10m, alertname: EtcdBackupFailed}
  - eval_time: 20m
    alertname: EtcdBackupFailed
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'The last backup of etcd cluster demo in prod failed'
        description: 'A backup could not be taken or failed verification, or the backup store no longer has it. The BackedUp condition gives the cause.'
        runbook_url: docs/runbooks/EtcdBackupFailed.md
- name: users change all the time, and the interim backups of one cluster stop
  interval: 1m
  input_series:
  - {series: 'quorate_cluster_condition{condition="BackedUp", etcd_namespace="prod", etcd_cluster="demo"}', values: '0x30'}
  - {series: 'quorate_cluster_condition{condition="BackedUp", etcd_namespace="prod", etcd_cluster="fresh"}', values: '0x30'}
  - {series: 'quorate_backup_outdated{etcd_namespace="prod", etcd_cluster="demo"}', values: '1x30'}
  - {series: 'quorate_backup_outdated{etcd_namespace="prod", etcd_cluster="fresh"}', values: '1x30'}
  - {series: 'quorate_backup_last_success_timestamp_seconds{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x30'}
  - {series: 'quorate_backup_last_success_timestamp_seconds{etcd_namespace="prod", etcd_cluster="fresh"}', values: '0+60x30'}
  alert_rule_test:
  - {eval_time: 15m, alertname: EtcdBackupFailed}
  - eval_time: 30m
    alertname: EtcdBackupFailed
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'The last backup of etcd cluster demo in prod failed'
        description: 'A backup could not be taken or failed verification, or the backup store no longer has it. The BackedUp condition gives the cause.'
        runbook_url: docs/runbooks/EtcdBackupFailed.md
- name: a sleeping cluster has no backup alerts until it wakes up
  interval: 10m
  input_series:
  - {series: 'quorate_cluster_condition{condition="Asleep", etcd_namespace="prod", etcd_cluster="demo"}', values: '1x165 0x10'}
  - {series: 'quorate_cluster_condition{condition="BackedUp", etcd_namespace="prod", etcd_cluster="demo"}', values: '0x165 1x10'}
  - {series: 'quorate_cluster_condition{condition="Recording", etcd_namespace="prod", etcd_cluster="demo"}', values: '0x165 1x10'}
  - {series: 'quorate_backup_last_success_timestamp_seconds{etcd_namespace="prod", etcd_cluster="demo"}', values: '0x176'}
  alert_rule_test:
  - {eval_time: 27h, alertname: EtcdBackupTooOld}
  - {eval_time: 27h, alertname: EtcdBackupFailed}
  - {eval_time: 27h, alertname: EtcdChangesNotRecorded}
  - eval_time: 29h
    alertname: EtcdBackupTooOld
    exp_alerts:
    - exp_labels: {etcd_namespace: prod, etcd_cluster: demo, severity: warning}
      exp_annotations:
        summary: 'The newest verified backup of etcd cluster demo in prod is 1d 5h 0m 0s old'
        description: 'If the cluster is lost, writes since that backup can be lost too. Check the backup schedule and the BackedUp condition.'
        runbook_url: docs/runbooks/EtcdBackupTooOld.md
