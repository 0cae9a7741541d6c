---
# Source: quorate/templates/namespace.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
    pod-security.kubernetes.io/enforce: restricted
  annotations:
    example.com/contact: storage
---
# Source: quorate/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/instance: quorate
  policyTypes:
  - Ingress
  - Egress
  ingress:
  - ports:
    - port: http
    from:
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: monitoring
  egress:
  # DNS, to resolve the members' names.
  - ports:
    - {port: 53, protocol: UDP}
    - {port: 53, protocol: TCP}
  - ports:
    - {port: 6443, protocol: TCP}
  # The members' ports: client, peer, metrics and health, guard, peer TLS and client TLS.
  - to:
    - namespaceSelector: {}
      podSelector:
        matchExpressions:
        - {key: quorate.dev/member, operator: Exists}
    ports:
    - {port: 2379, endPort: 2384, protocol: TCP}
  # The state of the change log recorders.
  - to:
    - namespaceSelector: {}
      podSelector:
        matchExpressions:
        - {key: quorate.dev/records, operator: Exists}
    ports:
    - {port: 9182, protocol: TCP}
  - ports:
    - port: 4317
    to:
    - ipBlock:
        cidr: 10.0.0.0/8
---
# Source: quorate/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
  name: etcd
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
    example.com/role: etcd
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-system:etcd-operator
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
  name: quorate-system:etcd-operator-reads
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
  name: quorate-system:etcd-operator-view
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
    rbac.authorization.k8s.io/aggregate-to-view: "true"
  annotations:
    example.com/contact: storage
rules:
- apiGroups: [quorate.dev]
  resources: [etcdclusters, etcdbackups, etcdusers]
  verbs: [get, list, watch]
---
# Source: quorate/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-system:etcd-operator-edit
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
  annotations:
    example.com/contact: storage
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
  name: quorate-system:etcd-operator
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-system:etcd-operator
subjects:
- kind: ServiceAccount
  name: etcd
  namespace: quorate-system
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-system:etcd-operator-reads
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-system:etcd-operator-reads
subjects:
- kind: ServiceAccount
  name: etcd
  namespace: quorate-system
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
  name: etcd-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: ["etcd-operator"]
  verbs: [get]
---
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: etcd-operator
subjects:
- kind: ServiceAccount
  name: etcd
  namespace: quorate-system
---
# Source: quorate/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-operator-lease
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: etcd-operator-lease
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: "system:authenticated"
---
# Source: quorate/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
    prometheus.io/scrape: "true"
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
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
spec:
  replicas: 3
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
        example.com/team: storage
        example.com/tier: control
      annotations:
        example.com/contact: storage
        example.com/scrape: "true"
    spec:
      serviceAccountName: etcd
      enableServiceLinks: false
      imagePullSecrets:
        - name: registry
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - effect: NoSchedule
          key: node-role.kubernetes.io/control-plane
          operator: Exists
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: quorate
            app.kubernetes.io/name: quorate
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels:
            example.com/tier: control
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
      containers:
      - name: quorate
        image: registry.example.com/etcd/quorate@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
        imagePullPolicy: Always
        args:
        - operator
        - --log-format=json
        - --cluster-domain=example.internal
        - --etcd-repository=registry.example.com:5000/coreos/etcd
        - --image-pull-secret=registry
        - --image-pull-secret=mirror
        - --workers=32
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        # Member Pods copy the guard binary from this image.
        - name: QUORATE_IMAGE
          value: registry.example.com/etcd/quorate@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
        - name: QUORATE_LEASE_NAME
          value: etcd-operator
        - name: QUORATE_LEASE_METADATA
          value: "{\"annotations\":{\"example.com/contact\":\"storage\"},\"labels\":{\"app.kubernetes.io/instance\":\"quorate\",\"app.kubernetes.io/name\":\"quorate\",\"app.kubernetes.io/version\":\"0.1.0\",\"example.com/team\":\"storage\"}}"
        - name: RUST_LOG
          value: "info,kube=debug"
        - name: TZ
          value: UTC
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
            cpu: "1"
            memory: 64Mi
          requests:
            cpu: 100m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
---
# Source: quorate/templates/podmonitor.yaml
# Scrapes the etcd members. The ServiceMonitor scrapes the operator.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
    release: prometheus
  annotations:
    example.com/contact: storage
spec:
  namespaceSelector:
    any: true
  selector:
    matchExpressions:
    - {key: quorate.dev/cluster, operator: Exists}
  podMetricsEndpoints:
  - port: metrics
    interval: 30s
    relabelings:
    # The alerts and the dashboard need these labels.
    - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: etcd_namespace}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_cluster], targetLabel: etcd_cluster}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_member], targetLabel: etcd_member}
---
# Source: quorate/templates/servicemonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: etcd-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
    release: prometheus
  annotations:
    example.com/contact: storage
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/instance: quorate
  endpoints:
  - port: http
    interval: 30s
    scrapeTimeout: 10s
    relabelings:
      - action: labeldrop
        regex: pod
    metricRelabelings:
      - action: drop
        regex: quorate_events_total
        sourceLabels:
        - __name__
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: etcd-operator-clusters.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
  name: etcd-operator-dependents.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
  name: etcd-operator-namespaces.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
  name: etcd-operator-crds.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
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
      if that release is gone, run `kubectl delete validatingadmissionpolicybinding etcd-operator-crds.quorate-system`
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: etcd-operator-clusters.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
spec:
  policyName: etcd-operator-clusters.quorate-system
  validationActions: [Deny]
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: etcd-operator-dependents.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
spec:
  policyName: etcd-operator-dependents.quorate-system
  validationActions: [Deny]
  paramRef:
    selector: {matchLabels: {quorate.dev/protected: "true"}}
    parameterNotFoundAction: Allow
---
# Source: quorate/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: etcd-operator-namespaces.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
spec:
  policyName: etcd-operator-namespaces.quorate-system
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
  name: etcd-operator-crds.quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
    example.com/team: storage
  annotations:
    example.com/contact: storage
spec:
  policyName: etcd-operator-crds.quorate-system
  validationActions: [Deny]
---
# Source: quorate/templates/tests/status.yaml
# Checks that the image runs, that the CRDs are installed, and that the operator's ServiceAccount can list EtcdClusters.
apiVersion: v1
kind: Pod
metadata:
  name: etcd-operator-test
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-test
    app.kubernetes.io/instance: quorate
    example.com/team: storage
  annotations:
    example.com/contact: storage
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  serviceAccountName: etcd
  enableServiceLinks: false
  imagePullSecrets:
    - name: registry
  securityContext:
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
  nodeSelector:
    kubernetes.io/os: linux
  tolerations:
    - effect: NoSchedule
      key: node-role.kubernetes.io/control-plane
      operator: Exists
  containers:
  - name: status
    image: registry.example.com/etcd/quorate@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    imagePullPolicy: Always
    args: [status, --all-namespaces]
    resources:
      limits:
        cpu: "1"
        memory: 64Mi
      requests:
        cpu: 100m
        memory: 64Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
