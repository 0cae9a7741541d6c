{{- if and .Values.enabled .Values.metrics.podMonitor.enabled }}
{{- $name := include "etcd-cluster.name" . }}
{{- with .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "etcd-cluster.metadata" (dict "root" $ "name" $name "labels" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      quorate.dev/cluster: {{ $name | quote }}
  podMetricsEndpoints:
  - port: metrics
    {{- with .interval }}
    interval: {{ . }}
    {{- end }}
    {{- with .scrapeTimeout }}
    scrapeTimeout: {{ . }}
    {{- end }}
    relabelings:
    # The alerts and the dashboard of the operator's chart need these labels.
    - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: etcd_namespace}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_cluster], targetLabel: etcd_cluster}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_member], targetLabel: etcd_member}
    {{- with .relabelings }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- with .metricRelabelings }}
    metricRelabelings:
      {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end }}
{{- end }}
