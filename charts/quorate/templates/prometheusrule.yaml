{{- if .Values.metrics.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "quorate.metadata" (dict "root" . "labels" .Values.metrics.prometheusRule.labels) | nindent 2 }}
spec:
  {{- $age := printf "> %d * 3600" (int (.Values.metrics.prometheusRule.backupMaxAgeHours | default 26)) }}
  {{- .Files.Get "files/rules.yaml" | replace "> 26 * 3600" $age | nindent 2 }}
{{- end }}
