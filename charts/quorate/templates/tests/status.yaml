{{- if and .Values.tests.enabled (not .Values.watchNamespaces) }}
# Checks that the image runs, that the CRDs are installed, and that the operator's ServiceAccount can list EtcdClusters.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "quorate.fullname" . }}-test
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: {{ include "quorate.name" . }}-test
    app.kubernetes.io/instance: {{ .Release.Name }}
    {{- with include "quorate.addedLabels" (dict "root" .) }}
    {{- . | nindent 4 }}
    {{- end }}
  annotations:
    {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
    {{- merge $hook (.Values.commonAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  restartPolicy: Never
  serviceAccountName: {{ include "quorate.serviceAccountName" . }}
  enableServiceLinks: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
  - name: status
    image: {{ include "quorate.image" . }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    args: [status, --all-namespaces]
    resources:
      {{- toYaml .Values.resources | nindent 6 }}
    securityContext:
      {{- toYaml .Values.securityContext | nindent 6 }}
{{- end }}
