# Tests of the alerts about clusters that take a day, evaluated every ten minutes: every minute, all rules took one.
rule_files: [../../charts/quorate/files/rules.yaml]
evaluation_interval: 10m
tests:
- name: a cluster that is paused for more than a day, and one that was for an hour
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
        summary: 'demo in prod has been paused for a day'
        description: 'Nobody repairs a paused cluster. Take spec.paused out when the work is done.'
        runbook_url: docs/runbooks/EtcdPausedLong.md
- name: 'backups: one of the start of time, one of an hour ago'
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
        summary: 'The last backup of demo in prod is 1d 3h 0m 0s old'
        description: 'No backup has succeeded for too long. What was written since would be lost with the cluster.'
        runbook_url: docs/runbooks/EtcdBackupTooOld.md
- name: 'changes between backups: recorded, and not'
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
        summary: 'Changes of demo in prod are not recorded'
        description: 'spec.backup.continuous asks for it, and for ten minutes it has not worked. If the cluster were lost now, what was written since would be lost with it.'
        runbook_url: docs/runbooks/EtcdChangesNotRecorded.md
- name: a backup that failed, and one after which the next went well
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
        summary: 'The last backup of demo in prod failed'
        description: 'It did not get into the store, or it failed its verification. The condition BackedUp says why.'
        runbook_url: docs/runbooks/EtcdBackupFailed.md
