{{- /* The enabled users, as JSON. A user is null if an override has removed it. */ -}}
{{- define "etcd-cluster.users" -}}
{{- $enabled := dict -}}
{{- range $key, $user := .Values.users -}}
{{- if and $user (dig "enabled" true $user) -}}
{{- $_ := set $enabled $key $user -}}
{{- end -}}
{{- end -}}
{{ toJson $enabled }}
{{- end }}

{{- define "etcd-cluster.backupClaim" -}}
{{ include "etcd-cluster.name" . }}-backups
{{- end }}

{{- /* An object's metadata. Takes a dict with `root`, `name`, and optional additional `labels` and `annotations`. */ -}}
{{- define "etcd-cluster.metadata" -}}
{{- $own := dict "app.kubernetes.io/name" "etcd-cluster" "app.kubernetes.io/instance" .root.Release.Name -}}
name: {{ .name | quote }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- merge (dict) (.labels | default dict) (.root.Values.commonLabels | default dict) $own | toYaml | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
