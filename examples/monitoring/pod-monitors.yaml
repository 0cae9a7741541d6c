# Scrapes the operator and the members with the Prometheus Operator, which provides the PodMonitor CRD. For the alerts, create
# a PrometheusRule whose `spec` is charts/quorate/files/rules.yaml. Import charts/quorate/files/dashboard.json into Grafana.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate
  namespace: quorate-system
spec:
  selector: { matchLabels: { app.kubernetes.io/name: quorate } }
  podMetricsEndpoints:
    - targetPort: 9180
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: etcd
  namespace: quorate-system
spec:
  # Clusters may be in any namespace.
  namespaceSelector: { any: true }
  selector: { matchExpressions: [{ key: quorate.dev/cluster, operator: Exists }] }
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The alerts and the dashboard need these labels. The operator's own series already have them.
        - { sourceLabels: [__meta_kubernetes_namespace], targetLabel: etcd_namespace }
        - { sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_cluster], targetLabel: etcd_cluster }
        - { sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_member], targetLabel: etcd_member }
