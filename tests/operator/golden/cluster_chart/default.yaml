---
# Source: etcd-cluster/templates/etcdcluster.yaml
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: "demo"
  namespace: "prod"
  labels:
    app.kubernetes.io/instance: demo
    app.kubernetes.io/name: etcd-cluster
spec:
  size: 3
---
# Source: etcd-cluster/templates/deletion-check.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "demo-deletion-check"
  namespace: "prod"
  labels:
    app.kubernetes.io/instance: demo
    app.kubernetes.io/name: etcd-cluster
    quorate.dev/protected-with: demo
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
