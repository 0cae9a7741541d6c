{{- /*
Parent charts call these templates with `.Subcharts.ALIAS`, so their names and results must not change. README.md lists them.
*/ -}}

{{- /* The name is never truncated, because two aliases could then name the same cluster. */ -}}
{{- define "etcd-cluster.name" -}}
{{- $alias := .Chart.Name | lower | replace "_" "-" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $alias) .Chart.IsRoot) -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) -}}
{{- fail (printf "%q is not a valid cluster name: it must be at most 40 lowercase letters, digits or dashes, and begin with a letter; set fullnameOverride of the chart %s" $name .Chart.Name) -}}
{{- end -}}
{{ $name }}
{{- end }}

{{- define "etcd-cluster.scheme" -}}
{{ ternary "http" "https" (eq (((.Values.spec.tls).client).mode | toString) "Disabled") }}
{{- end }}

{{- /* Port 2384 always uses TLS, whereas port 2379 does not with spec.tls.client.plaintext. */ -}}
{{- define "etcd-cluster.hostPort" -}}
{{ include "etcd-cluster.name" . }}.{{ .Release.Namespace }}.svc:{{ ternary 2379 2384 (eq (include "etcd-cluster.scheme" .) "http") }}
{{- end }}

{{- define "etcd-cluster.endpoint" -}}
{{ include "etcd-cluster.scheme" . }}://{{ include "etcd-cluster.hostPort" . }}
{{- end }}

{{- define "etcd-cluster.clientSecret" -}}
{{ include "etcd-cluster.name" . }}-client
{{- end }}

{{- /* Takes a list of the chart's context and a key of `users`. */ -}}
{{- define "etcd-cluster.userName" -}}
{{- $root := first . -}}
{{- $key := last . -}}
{{- if not (hasKey (include "etcd-cluster.users" $root | fromJson) $key) -}}
{{- fail (printf "the chart %s has no enabled user %q; add it to users" $root.Chart.Name $key) -}}
{{- end -}}
{{- $name := (get $root.Values.users $key).name | default (printf "%s-%s" (include "etcd-cluster.name" $root) $key) -}}
{{- if gt (len $name) 63 -}}
{{- fail (printf "the user name %q is longer than 63 characters; set users.%s.name" $name $key) -}}
{{- end -}}
{{ $name }}
{{- end }}

{{- /* Takes the same list as etcd-cluster.userName. */ -}}
{{- define "etcd-cluster.userSecret" -}}
{{- $name := include "etcd-cluster.userName" . -}}
{{ ((get (first .).Values.users (last .)).spec.secret).name | default (printf "%s-etcd" $name) }}
{{- end }}
