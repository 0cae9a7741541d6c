{{- if .Values.enabled }}
{{- $spec := deepCopy .Values.spec }}
{{- if .Values.backupVolume.enabled }}
{{- if not ($spec.backup).schedule }}
{{- fail "backupVolume.enabled requires spec.backup.schedule, such as \"0 3 * * *\"" }}
{{- end }}
{{- $store := $spec.backup.store | default dict }}
{{- if or $store.url $store.claimName }}
{{- fail "backupVolume.enabled and spec.backup.store both name a backup store; remove one of them" }}
{{- end }}
{{- $_ := set $spec.backup "store" (set $store "claimName" (include "etcd-cluster.backupClaim" .)) }}
{{- $from := ($spec.bootstrap).from }}
{{- if and $from (not $from.store) }}
{{- $_ := set $from "store" $store }}
{{- end }}
{{- end }}
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  {{- include "etcd-cluster.metadata" (dict "root" . "name" (include "etcd-cluster.name" .)) | nindent 2 }}
spec:
  {{- toYaml $spec | nindent 2 }}
{{- end }}
