{{- /*
Only the permissions that the operator uses. tests/kubernetes/permissions compares them with the API server's audit log.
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
  verbs: [list, watch, create, patch, delete]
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
# Required for `kubectl delete --cascade=foreground` if OwnerReferencesPermissionEnforcement is enabled, as on OpenShift.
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
# OwnerReferencesPermissionEnforcement requires `delete` on the next four resources for adopting an object that has no owner,
# as after a restore by Velero or `kubectl delete --cascade=orphan`. The operator deletes only the Secrets of CAs that are no longer used.
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch, delete]
# The operator accesses Secrets by name, and cannot list or watch them.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch, delete]
# Checks that the ConfigMaps in spec.podTemplate exist before a member is restarted.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get]
# Finds out why a member's volume is not attached or mounted.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
# For the TLS mode CertManager.
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, create, patch, delete]
# Requests the renewal of a certificate that would outlive its CA.
- apiGroups: [cert-manager.io]
  resources: [certificates/status]
  verbs: [patch]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end }}

{{- /* A Role and its RoleBinding, or a ClusterRole and its ClusterRoleBinding if no namespace is given. */ -}}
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
# Cluster-scoped reads, to detect failed nodes, zones, local volumes, and StorageClasses that cannot expand volumes.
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
# For leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, patch]
{{- if .Values.watchNamespaces }}
# The operator records leader election Events in the namespace of its Lease.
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
{{- /* In the release's namespace, avoid a name collision with the leader election Role below. */ -}}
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
