{{- with .Values.metrics.podMonitor }}
{{- if .enabled }}
# Scrapes the etcd members. The ServiceMonitor scrapes the operator.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "quorate.metadata" (dict "root" $ "labels" .labels) | nindent 2 }}
spec:
  namespaceSelector:
    {{- with $.Values.watchNamespaces }}
    matchNames:
      {{- toYaml . | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchExpressions:
    - {key: quorate.dev/cluster, operator: Exists}
  podMetricsEndpoints:
  - port: metrics
    {{- with .interval }}
    interval: {{ . }}
    {{- end }}
    relabelings:
    # The alerts and the dashboard need these labels.
    - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: etcd_namespace}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_cluster], targetLabel: etcd_cluster}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_member], targetLabel: etcd_member}
{{- end }}
{{- end }}
