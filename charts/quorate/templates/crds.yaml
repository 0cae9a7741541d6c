{{- /*
The CRDs are templates, because Helm never upgrades the CRDs in a chart's crds/ directory. By default, uninstalling keeps them,
because deleting a CRD deletes every object of its kind.
*/ -}}
{{- if .Values.crds.install }}
{{- $annotations := merge (dict) (.Values.commonAnnotations | default dict) }}
{{- if .Values.crds.keep }}
{{- $_ := set $annotations "helm.sh/resource-policy" "keep" }}
{{- end }}
{{- $mark := "metadata:" }}
{{- with include "quorate.addedLabels" (dict "root" .) }}
{{- $mark = printf "%s\n  labels:%s" $mark (nindent 4 .) }}
{{- end }}
{{- with $annotations }}
{{- $mark = printf "%s\n  annotations:%s" $mark (toYaml . | nindent 4) }}
{{- end }}
{{- $files := .Files.Glob "files/crds/quorate.dev_*.yaml" }}
{{- if not $files }}
{{- fail "this copy of the chart has no CRDs in files/crds; use a complete copy, or install the CRDs yourself and set crds.install=false" }}
{{- end }}
{{- range $path, $_ := $files }}
---
{{ regexReplaceAllLiteral "(?m)^metadata:$" ($.Files.Get $path) $mark }}
{{- end }}
{{- end }}
