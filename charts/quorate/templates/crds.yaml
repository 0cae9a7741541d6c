{{- /*
The CRDs are templates, because Helm never upgrades the CRDs in a chart's crds/ directory. By default, uninstalling keeps them,
because deleting a CRD deletes every object of its kind.
*/ -}}
{{- if .Values.crds.install }}
{{- $mark := "metadata:" }}
{{- if .Values.crds.keep }}
{{- $mark = "metadata:\n  annotations:\n    helm.sh/resource-policy: keep" }}
{{- end }}
{{- $files := .Files.Glob "files/crds/quorate.dev_*.yaml" }}
{{- if not $files }}
{{- fail "this copy of the chart has no CRDs in files/crds; use a complete copy, or install the CRDs yourself and set crds.install=false" }}
{{- end }}
{{- range $path, $_ := $files }}
---
{{ regexReplaceAll "(?m)^metadata:$" ($.Files.Get $path) $mark }}
{{- end }}
{{- end }}
