{{- /*
Roles for the teams that use clusters. A release that otherwise creates no ClusterRole omits them, because whoever installs it may
lack that permission.
*/ -}}
{{- if and .Values.rbac.create (or .Values.rbac.clusterReads .Values.rbac.aggregateEditTo (not .Values.watchNamespaces)) }}
{{- $editors := dict }}
{{- range .Values.rbac.aggregateEditTo }}
{{- $_ := set $editors (printf "rbac.authorization.k8s.io/aggregate-to-%s" .) "true" }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "quorate.clusterName" . }}-view
  {{- include "quorate.marks" (dict "root" . "labels" (dict "rbac.authorization.k8s.io/aggregate-to-view" "true")) | nindent 2 }}
rules:
- apiGroups: [quorate.dev]
  resources: [etcdclusters, etcdbackups, etcdusers]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "quorate.clusterName" . }}-edit
  {{- include "quorate.marks" (dict "root" . "labels" $editors) | nindent 2 }}
rules:
- apiGroups: [quorate.dev]
  resources: [etcdclusters, etcdbackups, etcdusers]
  verbs: [get, list, watch, create, update, patch, delete, deletecollection]
- apiGroups: [quorate.dev]
  resources: [etcdclusters/scale]
  verbs: [get, update, patch]
# Restarts and replacements are requested with annotations.
- apiGroups: [quorate.dev]
  resources: [etcdmembers]
  verbs: [get, list, watch, patch]
{{- end }}
{{- /* A role in a team's namespace cannot grant access to the Lease, whose age tells whether a status is current. */}}
{{- if and .Values.rbac.create .Values.rbac.leaseReaders }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "quorate.fullname" . }}-lease
  namespace: {{ .Release.Namespace }}
  {{- include "quorate.marks" (dict "root" .) | nindent 2 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "quorate.leaseName" . | quote }}]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "quorate.fullname" . }}-lease
  namespace: {{ .Release.Namespace }}
  {{- include "quorate.marks" (dict "root" .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "quorate.fullname" . }}-lease
subjects:
{{- range .Values.rbac.leaseReaders }}
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: {{ quote . }}
{{- end }}
{{- end }}
