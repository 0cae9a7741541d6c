{{- if .Values.metrics.service.enabled }}
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (dict "root" . "annotations" .Values.metrics.service.annotations) | nindent 2 }}
spec:
  # The Service is headless, because each replica must be scraped separately.
  clusterIP: None
  ports:
  - name: http
    port: 9180
    targetPort: http
  selector:
    {{- include "quorate.selectorLabels" . | nindent 4 }}
{{- end }}
