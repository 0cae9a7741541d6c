{{- /*
The CRDs are templates, because Helm never upgrades the CRDs in a chart's crds/ directory. By default, uninstalling keeps them,
because deleting a CRD deletes every object of its kind.
*/ -}}
{{- if .Values.crds.install }}
{{- $mark := "metadata:" }}
{{- if .Values.crds.keep }}
{{- $mark = "metadata:\n  annotations:\n    helm.sh/resource-policy: keep" }}
{{- end }}
{{- range $path, $_ := .Files.Glob "files/crds/quorate.dev_*.yaml" }}
---
{{ regexReplaceAll "(?m)^metadata:$" ($.Files.Get $path) $mark }}
{{- end }}
{{- end }}
