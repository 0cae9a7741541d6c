{{- /*
A policy that denies deletions, and its binding. Takes a dict with `root` and `resource`.
A policy's name cannot contain the colon of quorate.clusterName, but no namespace name can contain a dot either.
*/ -}}
{{- define "quorate.denyDeletion" }}
{{- $name := printf "%s-%s.%s" (include "quorate.fullname" .root) .resource .root.Release.Namespace }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "quorate.marks" (dict "root" .root) | nindent 2 }}
spec:
  {{- include (printf "quorate.protect.%s" .resource) (dict "root" .root "name" $name) | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "quorate.marks" (dict "root" .root) | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  {{- if has .resource (list "namespaces" "dependents") }}
  paramRef:
    selector: {matchLabels: {quorate.dev/protected: "true"}}
    parameterNotFoundAction: Allow
  {{- /* DigitalOcean's upgrade check reports an error for a policy that can deny core resources in kube-system. */}}
  {{- if or (eq .resource "namespaces") (not .root.Values.deletionProtection) }}
  matchResources:
    namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}]}
  {{- end }}
  {{- end }}
{{- end }}

{{- /*
A CEL expression for whether an EtcdCluster has no data, so that a failed first installation can be rolled back. The
operator writes the annotations before a cluster gets data, whereas the status may be late.
*/ -}}
{{- define "quorate.isEmpty" -}}
{{ . }}.?status.?empty.orValue(false) && !{{ . }}.metadata.?annotations.orValue({}).exists(key, key in ["quorate.dev/formed", "quorate.dev/join"])
{{- end }}

{{- /* A CEL expression for the command that ends the protection of an EtcdCluster. */ -}}
{{- define "quorate.unprotect" -}}
"`kubectl label etcdcluster " + {{ . }}.metadata.name + " -n " + {{ . }}.metadata.namespace + " quorate.dev/protected-`"
{{- end }}

{{- define "quorate.protect.clusters" -}}
matchConstraints:
  objectSelector: {matchLabels: {quorate.dev/protected: "true"}}
  resourceRules:
  - {operations: [DELETE], apiGroups: [quorate.dev], apiVersions: ["*"], resources: [etcdclusters]}
  # Without their PriorityClass, member Pods cannot be recreated. It has no namespace in which to find its cluster.
  - {operations: [DELETE], apiGroups: [scheduling.k8s.io], apiVersions: ["*"], resources: [priorityclasses]}
validations:
- expression: 'request.kind.kind != "EtcdCluster" || {{ include "quorate.isEmpty" "oldObject" }}'
  reason: Forbidden
  messageExpression: '"the object is protected; to delete it, first remove its label quorate.dev/protected with " + {{ include "quorate.unprotect" "oldObject" }}'
- expression: request.kind.kind != "PriorityClass"
  reason: Forbidden
  messageExpression: '"the object is protected; to delete it, first remove its label with `kubectl label priorityclass " + oldObject.metadata.name
    + " quorate.dev/protected-`"'
{{- end }}

{{- /*
Helm, kubectl and GitOps tools go on to delete the other objects after one refusal. This label differs from the cluster's,
which commonLabels also puts on every EtcdUser: removing a user from a release must revoke its access.
*/ -}}
{{- define "quorate.protect.dependents" -}}
paramKind: {apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster}
failurePolicy: Ignore
matchConstraints:
  objectSelector: {matchExpressions: [{key: quorate.dev/protected-with, operator: Exists}]}
  resourceRules:
  - {operations: [DELETE], apiGroups: ["*"], apiVersions: ["*"], resources: ["*"], scope: Namespaced}
validations:
- expression: 'oldObject.metadata.labels["quorate.dev/protected-with"] != params.metadata.name || {{ include "quorate.isEmpty" "params" }}'
  reason: Forbidden
  messageExpression: '"the EtcdCluster " + params.metadata.name + " is protected; first run " + {{ include "quorate.unprotect" "params" }}
    + (request.kind.kind == "EtcdCluster" ? "" : oldObject.metadata.name.endsWith("-deletion-check") ? "; to keep the release instead, run `helm rollback`" :
    ", or to delete only this object, run `kubectl label " + request.resource.resource + " " + oldObject.metadata.name + " -n "
    + params.metadata.namespace + " quorate.dev/protected-with-`")'
{{- end }}

{{- /* A namespace that is being deleted would keep its protected EtcdCluster, but lose the Pods, PVCs and Secrets. */ -}}
{{- define "quorate.protect.namespaces" -}}
# The parameters are the protected clusters in the namespace. Without their CRD, every namespace must remain deletable.
paramKind: {apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster}
failurePolicy: Ignore
matchConstraints:
  resourceRules:
  - {operations: [DELETE], apiGroups: [""], apiVersions: [v1], resources: [namespaces]}
validations:
- expression: "false"
  reason: Forbidden
  messageExpression: '"the EtcdCluster " + params.metadata.name + " is protected; to delete the namespace, first run " + {{ include "quorate.unprotect" "params" }}'
{{- end }}

{{- /* Kubernetes deletes the objects of a deleted CRD without admission control. */ -}}
{{- define "quorate.protect.crds" -}}
matchConstraints:
  resourceRules:
  - operations: [DELETE]
    apiGroups: [apiextensions.k8s.io]
    apiVersions: ["*"]
    resources: [customresourcedefinitions]
    resourceNames: [etcdbackups.quorate.dev, etcdclusters.quorate.dev, etcdmembers.quorate.dev, etcdusers.quorate.dev]
validations:
- expression: "false"
  reason: Forbidden
  message: deleting this CRD would delete all of its objects; first uninstall Quorate's operator, or set deletionProtection=false in its chart;
    if that release is gone, run `kubectl delete validatingadmissionpolicybinding {{ .name }}`
{{- end }}

{{- $resources := list "clusters" "dependents" "namespaces" "crds" }}
{{- $enabled := .Values.deletionProtection }}
{{- if kindIs "invalid" $enabled }}
{{- /* Whoever installs a release without other cluster-wide objects may not be allowed to create policies. */}}
{{- $enabled = or .Values.crds.install (and .Values.rbac.create (or .Values.rbac.clusterReads (not .Values.watchNamespaces))) }}
{{- if not .Values.crds.keep }}
{{- $resources = without $resources "crds" }}
{{- end }}
{{- end }}
{{- if $enabled }}
{{- range $resources }}
{{- include "quorate.denyDeletion" (dict "root" $ "resource" .) }}
{{- end }}
{{- end }}
