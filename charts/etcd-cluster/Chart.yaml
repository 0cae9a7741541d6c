apiVersion: v2
name: etcd-cluster
description: One etcd cluster with its users, backups and monitoring, managed by the Quorate operator
type: application
# Both versions match Cargo.toml, because the chart is released together with the operator. spec.version selects etcd's version.
version: 0.1.0
appVersion: 0.1.0
# The same range as in the operator's chart.
kubeVersion: ">=1.33.0-0"
keywords: [etcd, quorate]
# scripts/release/run-step appends the annotations and fields that need the repository's URL.
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
