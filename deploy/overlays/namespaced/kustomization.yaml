# Installs the operator for the namespace `default` only, and binds its ClusterRole only there. For a different namespace,
# change the name here and in rolebinding.yaml. For several namespaces, create a RoleBinding in each, and list the names in
# QUORATE_NAMESPACES, separated by commas.
resources:
- ../default
- rolebinding.yaml
patches:
- patch: |
    $patch: delete
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: quorate}
- target: {kind: Deployment, name: quorate}
  patch: |
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value: {name: QUORATE_NAMESPACES, value: default}
# The operator records leader election Events in the namespace of its Lease.
- target: {kind: Role, name: quorate}
  patch: |
    - op: add
      path: /rules/-
      value: {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
