# Tests for the registrator alerts. Each alert has a case in which it fires and a case in which it does not.
# Run them with `promtool test rules tests/repository/alerts/registrator.yaml`.
rule_files: [../../../charts/quorate/files/rules.yaml]
evaluation_interval: 1m
tests:
- name: one of two hosts has key conflicts
  interval: 1m
  input_series:
  - {series: 'registrator_services{instance="host1:9100", job="registrator", state="conflict"}', values: '0 2x20'}
  - {series: 'registrator_services{instance="host1:9100", job="registrator", state="registered"}', values: '5x20'}
  - {series: 'registrator_services{instance="host2:9100", job="registrator", state="conflict"}', values: '0x20'}
  alert_rule_test:
  - {eval_time: 3m, alertname: RegistratorConflict}
  - eval_time: 10m
    alertname: RegistratorConflict
    exp_alerts:
    - exp_labels: {instance: 'host1:9100', job: registrator, state: conflict, severity: warning}
      exp_annotations:
        summary: 'Another writer owns 2 of the keys that the registrator at host1:9100 needs'
        description: 'The registrator does not overwrite these keys, so the affected containers are not registered. The registrator log names each key.'
        runbook_url: docs/runbooks/RegistratorConflict.md
- name: etcd is unreachable for a minute from one host, and for longer from another
  interval: 1m
  input_series:
  - {series: 'registrator_in_step{instance="host1:9100", job="registrator"}', values: '1 0x20'}
  - {series: 'registrator_in_step{instance="host2:9100", job="registrator"}', values: '1 0 1x20'}
  alert_rule_test:
  - {eval_time: 2m, alertname: RegistratorNotWriting}
  - eval_time: 5m
    alertname: RegistratorNotWriting
    exp_alerts:
    - exp_labels: {instance: 'host1:9100', job: registrator, severity: critical}
      exp_annotations:
        summary: 'The registrator at host1:9100 cannot sync its keys to etcd'
        description: 'The keys of this host have been out of sync for 2 minutes. If etcd is unreachable for longer than the lease TTL, all of them expire.'
        runbook_url: docs/runbooks/RegistratorNotWriting.md
- name: full syncs stop on one host, and continue on another
  interval: 1m
  input_series:
  - {series: 'registrator_last_full_pass_timestamp_seconds{instance="host1:9100", job="registrator"}', values: '0x30'}
  - {series: 'registrator_last_full_pass_timestamp_seconds{instance="host2:9100", job="registrator"}', values: '0+60x30'}
  alert_rule_test:
  - {eval_time: 10m, alertname: RegistratorNotLooking}
  - eval_time: 20m
    alertname: RegistratorNotLooking
    exp_alerts:
    - exp_labels: {instance: 'host1:9100', job: registrator, severity: warning}
      exp_annotations:
        summary: 'The registrator at host1:9100 has not completed a full sync for 20m 0s'
        description: 'A full sync runs every 60 seconds unless -resync changes the interval. Without it, the keys are not corrected after a missed Docker event. Check the Docker daemon.'
        runbook_url: docs/runbooks/RegistratorNotLooking.md
- name: one Docker daemon keeps failing, and another was restarted once
  interval: 1m
  input_series:
  - {series: 'registrator_docker_errors_total{instance="host1:9100", job="registrator"}', values: '0+3x40'}
  - {series: 'registrator_docker_errors_total{instance="host2:9100", job="registrator"}', values: '0x5 4x35'}
  alert_rule_test:
  - {eval_time: 8m, alertname: RegistratorDockerErrors}
  - eval_time: 30m
    alertname: RegistratorDockerErrors
    exp_alerts:
    - exp_labels: {instance: 'host1:9100', job: registrator, severity: warning}
      exp_annotations:
        summary: 'Docker API requests from the registrator at host1:9100 are failing'
        description: 'More than 5 requests failed in 10 minutes. New containers may be missing from etcd, and stopped containers may remain registered.'
        runbook_url: docs/runbooks/RegistratorDockerErrors.md
- name: a duplicate registrator persists on one host, and appears briefly on another
  interval: 1m
  input_series:
  - {series: 'registrator_twins{instance="host1:9100", job="registrator"}', values: '1x20'}
  - {series: 'registrator_twins{instance="host2:9100", job="registrator"}', values: '1 1 0x20'}
  alert_rule_test:
  - {eval_time: 3m, alertname: RegistratorTwin}
  - eval_time: 10m
    alertname: RegistratorTwin
    exp_alerts:
    - exp_labels: {instance: 'host1:9100', job: registrator, severity: warning}
      exp_annotations:
        summary: 'Another registrator uses the same host name and prefix as the registrator at host1:9100'
        description: 'If the two registrators see different containers, they delete each other''s keys. Stop one of them, or give each a unique name with -host-name.'
        runbook_url: docs/runbooks/RegistratorTwin.md
- name: one lease is lost six times in half an hour, and another once
  interval: 1m
  input_series:
  - {series: 'registrator_leases_lost_total{instance="host1:9100", job="registrator"}', values: '0x30 0+0.2x30'}
  - {series: 'registrator_leases_lost_total{instance="host2:9100", job="registrator"}', values: '0x30 1x30'}
  alert_rule_test:
  - {eval_time: 29m, alertname: RegistratorLosesLease}
  - eval_time: 60m
    alertname: RegistratorLosesLease
    exp_alerts:
    - exp_labels: {instance: 'host1:9100', job: registrator, severity: warning}
      exp_annotations:
        summary: 'The registrator at host1:9100 lost its lease 5.8 times in 1 hour'
        description: 'Each time, etcd deleted all keys of this host until the registrator wrote them again. Check the connection to etcd, or increase -lease-ttl.'
        runbook_url: docs/runbooks/RegistratorLosesLease.md
