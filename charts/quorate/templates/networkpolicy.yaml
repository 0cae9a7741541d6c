{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quorate.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quorate.selectorLabels" . | nindent 6 }}
  policyTypes:
  - Ingress
  {{- if .Values.networkPolicy.egress.enabled }}
  - Egress
  {{- end }}
  ingress:
  - ports:
    - port: http
    {{- with .Values.networkPolicy.metricsFrom }}
    from:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  {{- with .Values.networkPolicy.egress }}
  {{- if .enabled }}
  egress:
  # DNS, to resolve the members' names.
  - ports:
    - {port: 53, protocol: UDP}
    - {port: 53, protocol: TCP}
  - ports:
    {{- range .apiServerPorts }}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
  # The members' ports: client, peer, metrics and health, guard, peer TLS and client TLS.
  - to:
    - namespaceSelector: {}
      podSelector:
        matchExpressions:
        - {key: quorate.dev/member, operator: Exists}
    ports:
    - {port: 2379, endPort: 2384, protocol: TCP}
  # The state of the change log recorders.
  - to:
    - namespaceSelector: {}
      podSelector:
        matchExpressions:
        - {key: quorate.dev/records, operator: Exists}
    ports:
    - {port: 9182, protocol: TCP}
  {{- with .extra }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- end }}
{{- end }}
