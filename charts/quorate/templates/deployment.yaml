{{- $root := . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quorate.metadata" (dict "root" .) | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      {{- include "quorate.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      {{- include "quorate.marks" (dict "root" . "labels" .Values.podLabels "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "quorate.serviceAccountName" . }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              labelSelector:
                matchLabels:
                  {{- include "quorate.selectorLabels" . | nindent 18 }}
              topologyKey: kubernetes.io/hostname
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
      {{- range . }}
      {{- $own := dict "matchLabels" (include "quorate.selectorLabels" $root | fromYaml) }}
      - {{ toYaml (set (deepCopy .) "labelSelector" (.labelSelector | default $own)) | nindent 8 | trim }}
      {{- end }}
      {{- end }}
      containers:
      - name: quorate
        image: {{ include "quorate.image" . }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
        - operator
        {{- if ne .Values.log.format "text" }}
        - --log-format={{ .Values.log.format }}
        {{- end }}
        {{- with .Values.clusterDomain }}
        - --cluster-domain={{ . }}
        {{- end }}
        {{- /* `helm upgrade --reuse-values` does not add etcdImage to the values of an earlier version. */}}
        {{- with (.Values.etcdImage).repository }}
        - --etcd-repository={{ . }}
        {{- end }}
        {{- range (.Values.etcdImage).pullSecrets }}
        - --image-pull-secret={{ .name }}
        {{- end }}
        {{- with .Values.extraArgs }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        # Member Pods copy the guard binary from this image.
        - name: QUORATE_IMAGE
          value: {{ include "quorate.image" . }}
        - name: QUORATE_LEASE_NAME
          value: {{ include "quorate.leaseName" . }}
        {{- if or .Values.commonLabels .Values.commonAnnotations }}
        - name: QUORATE_LEASE_METADATA
          value: {{ include "quorate.marks" (dict "root" .) | fromYaml | toJson | replace "$" "$$" | quote }}
        {{- end }}
        {{- with .Values.watchNamespaces }}
        - name: QUORATE_NAMESPACES
          value: {{ join "," . }}
        {{- end }}
        {{- with .Values.log.level }}
        - name: RUST_LOG
          value: {{ . | quote }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: http
          containerPort: 9180
        livenessProbe:
          httpGet: {path: /healthz, port: http}
          periodSeconds: 10
          timeoutSeconds: 3
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          {{- toYaml .Values.securityContext | nindent 10 }}
        terminationMessagePolicy: FallbackToLogsOnError
