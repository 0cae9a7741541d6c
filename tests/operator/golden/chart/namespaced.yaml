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
kind: Role
metadata:
  name: quorate
  namespace: team-a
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
kind: Role
metadata:
  name: quorate
  namespace: team-b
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
# The operator records leader election Events in the namespace of its Lease.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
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
  namespace: team-a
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
# Source: quorate/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate
  namespace: team-b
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
  replicas: 1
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
        - name: QUORATE_NAMESPACES
          value: team-a,team-b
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
# Source: quorate/templates/podmonitor.yaml
# Scrapes the etcd members. The ServiceMonitor scrapes the operator.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.1.0"
spec:
  namespaceSelector:
    matchNames:
      - team-a
      - team-b
  selector:
    matchExpressions:
    - {key: quorate.dev/cluster, operator: Exists}
  podMetricsEndpoints:
  - port: metrics
    relabelings:
    # The alerts and the dashboard need these labels.
    - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: etcd_namespace}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_cluster], targetLabel: etcd_cluster}
    - {sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_member], targetLabel: etcd_member}
