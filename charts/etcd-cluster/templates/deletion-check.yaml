{{- if .Values.enabled }}
{{- /*
Helm creates and deletes this hook before it uninstalls anything. For a protected cluster, the operator's deletion
protection refuses that deletion, so the whole release stays, including the objects of a parent chart.
The hook does not depend on commonLabels, because the cluster can also be labeled with kubectl.
*/}}
{{- $name := include "etcd-cluster.name" . }}
{{- $labels := dict "quorate.dev/protected-with" $name }}
{{- $hook := dict "helm.sh/hook" "pre-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "etcd-cluster.metadata" (dict "root" . "name" (printf "%s-deletion-check" $name) "labels" $labels "annotations" $hook) | nindent 2 }}
{{- end }}
