---
# Source: quorate/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  minAvailable: 1
  # A replica that never becomes ready must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/instance: quorate
---
# Source: quorate/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
rules:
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
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-reads
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
rules:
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
---
# Source: quorate/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-view
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [quorate.dev]
  resources: [etcdclusters, etcdbackups, etcdusers]
  verbs: [get, list, watch]
---
# Source: quorate/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-edit
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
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
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate
subjects:
- kind: ServiceAccount
  name: quorate
  namespace: quorate-system
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-reads
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-reads
subjects:
- kind: ServiceAccount
  name: quorate
  namespace: quorate-system
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
rules:
# For leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, patch]
---
# Source: quorate/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: ["quorate"]
  verbs: [get]
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate
subjects:
- kind: ServiceAccount
  name: quorate
  namespace: quorate-system
---
# Source: quorate/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-lease
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: "system:authenticated"
---
# Source: quorate/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: quorate
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  # The Service is headless, because each replica must be scraped separately.
  clusterIP: None
  ports:
  - name: http
    port: 9180
    targetPort: http
  selector:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
---
# Source: quorate/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  replicas: 2
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/instance: quorate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/version: "0.1.0"
    spec:
      serviceAccountName: quorate
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: quorate
                  app.kubernetes.io/instance: quorate
              topologyKey: kubernetes.io/hostname
      containers:
      - name: quorate
        image: quorate:0.1.0
        imagePullPolicy: IfNotPresent
        args:
        - operator
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        # Member Pods copy the guard binary from this image.
        - name: QUORATE_IMAGE
          value: quorate:0.1.0
        - name: QUORATE_LEASE_NAME
          value: quorate
        ports:
        - name: http
          containerPort: 9180
        livenessProbe:
          httpGet: {path: /healthz, port: http}
          periodSeconds: 10
          timeoutSeconds: 3
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-clusters.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  matchConstraints:
    objectSelector: {matchLabels: {quorate.dev/protected: "true"}}
    resourceRules:
    - {operations: [DELETE], apiGroups: [quorate.dev], apiVersions: ["*"], resources: [etcdclusters]}
    # Without their PriorityClass, member Pods cannot be recreated. It has no namespace in which to find its cluster.
    - {operations: [DELETE], apiGroups: [scheduling.k8s.io], apiVersions: ["*"], resources: [priorityclasses]}
  validations:
  - expression: 'request.kind.kind != "EtcdCluster" || oldObject.?status.?empty.orValue(false) && !oldObject.metadata.?annotations.orValue({}).exists(key, key in ["quorate.dev/formed", "quorate.dev/join"])'
    reason: Forbidden
    messageExpression: '"the object is protected; to delete it, first remove its label quorate.dev/protected with " + "`kubectl label etcdcluster " + oldObject.metadata.name + " -n " + oldObject.metadata.namespace + " quorate.dev/protected-`"'
  - expression: request.kind.kind != "PriorityClass"
    reason: Forbidden
    messageExpression: '"the object is protected; to delete it, first remove its label with `kubectl label priorityclass " + oldObject.metadata.name
      + " quorate.dev/protected-`"'
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-dependents.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  paramKind: {apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster}
  failurePolicy: Ignore
  matchConstraints:
    objectSelector: {matchExpressions: [{key: quorate.dev/protected-with, operator: Exists}]}
    resourceRules:
    - {operations: [DELETE], apiGroups: ["*"], apiVersions: ["*"], resources: ["*"], scope: Namespaced}
  validations:
  - expression: 'oldObject.metadata.labels["quorate.dev/protected-with"] != params.metadata.name || params.?status.?empty.orValue(false) && !params.metadata.?annotations.orValue({}).exists(key, key in ["quorate.dev/formed", "quorate.dev/join"])'
    reason: Forbidden
    messageExpression: '"the EtcdCluster " + params.metadata.name + " is protected; first run " + "`kubectl label etcdcluster " + params.metadata.name + " -n " + params.metadata.namespace + " quorate.dev/protected-`"
      + (request.kind.kind == "EtcdCluster" ? "" : oldObject.metadata.name.endsWith("-deletion-check") ? "; to keep the release instead, run `helm rollback`" :
      ", or to delete only this object, run `kubectl label " + request.resource.resource + " " + oldObject.metadata.name + " -n "
      + params.metadata.namespace + " quorate.dev/protected-with-`")'
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-namespaces.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  # The parameters are the protected clusters in the namespace. Without their CRD, every namespace must remain deletable.
  paramKind: {apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster}
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - {operations: [DELETE], apiGroups: [""], apiVersions: [v1], resources: [namespaces]}
  validations:
  - expression: "false"
    reason: Forbidden
    messageExpression: '"the EtcdCluster " + params.metadata.name + " is protected; to delete the namespace, first run " + "`kubectl label etcdcluster " + params.metadata.name + " -n " + params.metadata.namespace + " quorate.dev/protected-`"'
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-crds.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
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
      if that release is gone, run `kubectl delete validatingadmissionpolicybinding quorate-crds.quorate-system`
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-clusters.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  policyName: quorate-clusters.quorate-system
  validationActions: [Deny]
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-dependents.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  policyName: quorate-dependents.quorate-system
  validationActions: [Deny]
  paramRef:
    selector: {matchLabels: {quorate.dev/protected: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}]}
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-namespaces.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  policyName: quorate-namespaces.quorate-system
  validationActions: [Deny]
  paramRef:
    selector: {matchLabels: {quorate.dev/protected: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}]}
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-crds.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  policyName: quorate-crds.quorate-system
  validationActions: [Deny]
---
# Source: quorate/templates/tests/status.yaml
# Checks that the image runs, that the CRDs are installed, and that the operator's ServiceAccount can list EtcdClusters.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-test
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-test
    app.kubernetes.io/instance: quorate
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  serviceAccountName: quorate
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
  containers:
  - name: status
    image: quorate:0.1.0
    imagePullPolicy: IfNotPresent
    args: [status, --all-namespaces]
    resources:
      limits:
        memory: 128Mi
      requests:
        cpu: 50m
        memory: 64Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
