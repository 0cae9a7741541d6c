{{- /*
What the operator does, and nothing else: tests/e2e_rights compares it with the API server's audit log.
*/ -}}
{{- define "quorate.rules" -}}
- apiGroups: [quorate.dev]
  resources: [etcdclusters]
  verbs: [get, list, watch, patch]
- apiGroups: [quorate.dev]
  resources: [etcdclusters/status]
  verbs: [patch]
- apiGroups: [quorate.dev]
  resources: [etcdbackups]
  verbs: [list, watch, create, delete]
- apiGroups: [quorate.dev]
  resources: [etcdbackups/status]
  verbs: [patch]
- apiGroups: [quorate.dev]
  resources: [etcdusers]
  verbs: [list, watch]
- apiGroups: [quorate.dev]
  resources: [etcdusers/status]
  verbs: [patch]
- apiGroups: [quorate.dev]
  resources: [etcdmembers]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [quorate.dev]
  resources: [etcdmembers/status]
  verbs: [patch]
# Where OwnerReferencesPermissionEnforcement is on, as on OpenShift: `kubectl delete --cascade=foreground` waits for what these own.
- apiGroups: [quorate.dev]
  resources: [etcdclusters/finalizers, etcdmembers/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [pods/resize, pods/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch]
# By name: it lists and watches none.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
# Of the mode CertManager.
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, create, patch]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end }}

{{- /* A role and who has it. Without a namespace it is for the whole cluster. */ -}}
{{- define "quorate.grant" }}
{{- $kind := ternary "Role" "ClusterRole" (hasKey . "namespace") }}
{{- $metadata := pick . "name" "namespace" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  {{- toYaml $metadata | nindent 2 }}
  {{- include "quorate.marks" (dict "root" .root) | nindent 2 }}
rules:
{{ .rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  {{- toYaml $metadata | nindent 2 }}
  {{- include "quorate.marks" (dict "root" .root) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ .name }}
subjects:
- kind: ServiceAccount
  name: {{ include "quorate.serviceAccountName" .root }}
  namespace: {{ .root.Release.Namespace }}
{{- end }}

{{- define "quorate.readRules" -}}
# What belongs to no namespace: is the node of a volume gone, can a storage class grow volumes.
- apiGroups: [""]
  resources: [nodes]
  verbs: [list]
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get]
{{- end }}

{{- define "quorate.ownRules" -}}
# By the Lease, replicas agree on who works.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, patch]
{{- if .Values.watchNamespaces }}
# The election is told as an Event beside its Lease.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end }}
{{- end }}

{{- if .Values.rbac.create }}
{{- $name := include "quorate.fullname" . }}
{{- $wide := include "quorate.clusterName" . }}
{{- $rules := include "quorate.rules" . }}
{{- range .Values.watchNamespaces }}
{{- /* Beside the role below. */ -}}
{{- $taken := and (eq . $.Release.Namespace) (eq $wide $name) }}
{{- $of := ternary (printf "%s-clusters" $name) $wide $taken }}
{{- include "quorate.grant" (dict "root" $ "name" $of "namespace" . "rules" $rules) }}
{{- else }}
{{- include "quorate.grant" (dict "root" $ "name" $wide "rules" $rules) }}
{{- end }}
{{- if .Values.rbac.clusterReads }}
{{- $reads := include "quorate.readRules" . }}
{{- include "quorate.grant" (dict "root" . "name" (printf "%s-reads" $wide) "rules" $reads) }}
{{- end }}
{{- $own := include "quorate.ownRules" . }}
{{- include "quorate.grant" (dict "root" . "name" $name "namespace" .Release.Namespace "rules" $own) }}
{{- end }}
