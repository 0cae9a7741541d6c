{{- if .Values.enabled }}
{{- $keys := dict }}
{{- range $key, $user := include "etcd-cluster.users" . | fromJson }}
{{- if or $user.spec.cluster $user.spec.clusterNamespace }}
{{- fail (printf "users.%s always belongs to this chart's cluster; remove cluster and clusterNamespace from its spec" $key) }}
{{- end }}
{{- $name := include "etcd-cluster.userName" (list $ $key) }}
{{- range list (printf "name %s" $name) (printf "Secret %s" (include "etcd-cluster.userSecret" (list $ $key))) }}
{{- if hasKey $keys . }}
{{- fail (printf "users.%s and users.%s both have the %s; change one of them" (get $keys .) $key .) }}
{{- end }}
{{- $_ := set $keys . $key }}
{{- end }}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata:
  {{- include "etcd-cluster.metadata" (dict "root" $ "name" $name) | nindent 2 }}
spec:
  {{- set $user.spec "cluster" (include "etcd-cluster.name" $) | toYaml | nindent 2 }}
{{- end }}
{{- if and $keys (not (.Values.spec.auth).mode) }}
{{- fail "`users` requires spec.auth.mode; set it to Enabled, or to Disabled if every client may access all keys" }}
{{- end }}
{{- end }}
