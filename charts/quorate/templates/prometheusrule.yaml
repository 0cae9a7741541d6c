{{- if .Values.metrics.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "quorate.metadata" (dict "root" . "labels" .Values.metrics.prometheusRule.labels) | nindent 2 }}
spec:
  {{- $age := printf "> %d * 3600" (int (.Values.metrics.prometheusRule.backupMaxAgeHours | default 26)) }}
  {{- $rules := .Files.Get "files/rules.yaml" | replace "> 26 * 3600" $age }}
  {{- with .Values.metrics.prometheusRule.runbookBaseUrl }}
  {{- $rules = replace "runbook_url: " (printf "runbook_url: %s/" (trimSuffix "/" .)) $rules }}
  {{- end }}
  {{- $rules | nindent 2 }}
{{- end }}
