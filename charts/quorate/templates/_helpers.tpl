{{- define "quorate.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- /* The base name of the release's objects. */ -}}
{{- define "quorate.fullname" -}}
{{- $name := include "quorate.name" . -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride | trunc 53 | trimSuffix "-" }}
{{- else if contains $name .Release.Name -}}
{{ .Release.Name | trunc 53 | trimSuffix "-" }}
{{- else -}}
{{ printf "%s-%s" .Release.Name $name | trunc 53 | trimSuffix "-" }}
{{- end -}}
{{- end }}

{{- /*
The name of cluster-scoped objects, which must be unique to the release. The separator is a colon, which no namespace name can
contain. An existing release keeps the names from earlier chart versions, although those names were not always unique.
*/ -}}
{{- define "quorate.clusterName" -}}
{{- $name := include "quorate.fullname" . -}}
{{- $space := .Release.Namespace -}}
{{- $chosen := ternary $name (printf "%s:%s" $space $name) (eq $space (printf "%s-system" $name)) -}}
{{- $former := ternary $name (printf "%s-%s" $space $name) (hasPrefix $name $space) -}}
{{- $found := list -}}
{{- $api := "rbac.authorization.k8s.io/v1" -}}
{{- if .Values.rbac.clusterReads -}}
{{- $found = append $found (lookup $api "ClusterRole" "" (printf "%s-reads" $former)) -}}
{{- end -}}
{{- range .Values.watchNamespaces -}}
{{- $found = append $found (lookup $api "Role" . $former) -}}
{{- else -}}
{{- $found = append $found (lookup $api "ClusterRole" "" $former) -}}
{{- end -}}
{{- range $found -}}
{{- $of := dig "metadata" "annotations" (dict) . -}}
{{- if and (eq (get $of "meta.helm.sh/release-name") $.Release.Name) (eq (get $of "meta.helm.sh/release-namespace") $space) -}}
{{- $chosen = $former -}}
{{- end -}}
{{- end -}}
{{ $chosen }}
{{- end }}

{{- /*
The name of the leader election Lease. The first chart version always used `quorate`. An upgrade keeps the existing name, because
old and new replicas must use the same Lease.
*/ -}}
{{- define "quorate.leaseName" -}}
{{- $name := include "quorate.fullname" . -}}
{{- $lease := $name -}}
{{- with lookup "apps/v1" "Deployment" .Release.Namespace $name -}}
{{- $lease = "quorate" -}}
{{- range (first .spec.template.spec.containers).env -}}
{{- if eq .name "QUORATE_LEASE_NAME" -}}{{- $lease = .value -}}{{- end -}}
{{- end -}}
{{- end -}}
{{ .Values.leaseName | default $lease }}
{{- end }}

{{- define "quorate.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{ .Values.serviceAccount.name | default (include "quorate.fullname" .) }}
{{- else -}}
{{ .Values.serviceAccount.name | default "default" }}
{{- end -}}
{{- end }}

{{- define "quorate.image" -}}
{{- with .Values.image -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end -}}
{{- end }}

{{- /* These labels must not change during the life of a release, because selectors are immutable. */ -}}
{{- define "quorate.selectorLabels" -}}
app.kubernetes.io/name: {{ include "quorate.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* The labels from the values, without the chart's own. Takes a dict with `root`, and optional additional `labels`. */ -}}
{{- define "quorate.addedLabels" -}}
{{- $labels := merge (dict) (.labels | default dict) (.root.Values.commonLabels | default dict) -}}
{{- with omit $labels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/version" -}}
{{ toYaml . }}
{{- end -}}
{{- end }}

{{- /* An object's labels and annotations. Takes a dict with `root`, and optional additional `labels` and `annotations`. */ -}}
{{- define "quorate.marks" -}}
labels:
  {{- include "quorate.selectorLabels" .root | nindent 2 }}
  app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
  {{- with include "quorate.addedLabels" . }}
  {{- . | nindent 2 }}
  {{- end }}
{{- with merge (dict) (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "quorate.metadata" -}}
name: {{ include "quorate.fullname" .root }}
namespace: {{ .root.Release.Namespace }}
{{ include "quorate.marks" . }}
{{- end }}
