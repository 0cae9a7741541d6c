{{- if and .Values.enabled .Values.backupVolume.enabled }}
{{- /* Backups are needed most after the cluster was deleted, so neither Helm, Flux nor Argo CD may delete them. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "etcd-cluster.metadata" (dict "root" . "name" (include "etcd-cluster.backupClaim" .) "annotations" $keep) | nindent 2 }}
spec:
  {{- with .Values.backupVolume }}
  accessModes: {{ .accessModes | default (list "ReadWriteOnce") | toJson }}
  {{- with .storageClassName }}
  storageClassName: {{ . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ .size | quote }}
  {{- end }}
{{- end }}
