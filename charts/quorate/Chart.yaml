apiVersion: v2
name: quorate
description: A Kubernetes operator for etcd clusters
type: application
# Both versions match Cargo.toml, because the chart and the image are released together.
version: 0.1.0
appVersion: 0.1.0
# The first version that can resize running Pods by default.
kubeVersion: ">=1.33.0-0"
keywords: [etcd, operator]
# scripts/release/run-step appends the annotations and fields that need the repository's URL.
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/crds: |
    - {kind: EtcdCluster, version: v1alpha1, name: etcdclusters.quorate.dev, displayName: EtcdCluster, description: An etcd cluster}
    - {kind: EtcdUser, version: v1alpha1, name: etcdusers.quorate.dev, displayName: EtcdUser, description: An etcd user and its permissions}
    - {kind: EtcdBackup, version: v1alpha1, name: etcdbackups.quorate.dev, displayName: EtcdBackup, description: A verified backup}
    - {kind: EtcdMember, version: v1alpha1, name: etcdmembers.quorate.dev, displayName: EtcdMember, description: One member of a cluster}
  artifacthub.io/crdsExamples: |
    - {apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster, metadata: {name: demo}, spec: {size: 3}}
