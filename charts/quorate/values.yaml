# `make deploy` generates the table in README.md from the comments that start with `# --`. values.schema.json rejects
# unknown values.

# -- The number of operator replicas. One replica is the leader, and a standby takes over within seconds if it fails.
replicas: 2

image:
  # -- The operator's image. Member Pods copy their guard from this image, so every namespace with clusters must be able
  # to pull it.
  repository: quorate
  # -- The image tag. Defaults to the chart's `appVersion`.
  tag: ""
  # -- The image digest, as `sha256:…`. Takes precedence over the tag.
  digest: ""
  # -- The image pull policy of the operator's Pods.
  pullPolicy: IfNotPresent

# -- Image pull Secrets for the operator's Pods, such as `[{name: registry}]`. For member Pods, use
# `etcdImage.pullSecrets`.
imagePullSecrets: []

etcdImage:
  # -- A mirror of `quay.io/coreos/etcd` for all clusters, such as `registry.example.com/coreos/etcd`. Applies to new Pods,
  # and restarts no member.
  repository: ""
  # -- Image pull Secrets for member and backup Pods, such as `[{name: registry}]`. These Pods pull both the etcd image and
  # the operator's image. The Secrets must exist in each cluster's namespace.
  pullSecrets: []

# -- Overrides the chart name in object names and labels.
nameOverride: ""
# -- Overrides the name of the release's objects, which is otherwise derived from the release name.
fullnameOverride: ""

# -- The namespaces in which the operator manages EtcdClusters. Empty means all namespaces. The listed namespaces must
# exist, and the operator gets a Role in each instead of a ClusterRole.
watchNamespaces: []

# -- The DNS domain of the Kubernetes cluster. By default, it is detected from the Pod's `/etc/resolv.conf`.
clusterDomain: ""

# -- The name of the leader election Lease. By default, an existing release keeps its Lease, and a new release uses the
# name of its other objects.
leaseName: ""

crds:
  # -- Install the CRDs, and update them on every upgrade.
  install: true
  # -- Keep the CRDs when the release is uninstalled. If false, uninstalling deletes the CRDs and every EtcdCluster.
  keep: true

rbac:
  # -- Create the RBAC roles and bindings. If false, grant the ServiceAccount the permissions in `templates/rbac.yaml`.
  create: true
  # -- Allow the operator to read Nodes, PersistentVolumes and StorageClasses. If false, it cannot detect failed nodes,
  # zones or local volumes, and does not expand volumes.
  clusterReads: true
  # -- The built-in roles that may create, change and delete clusters, backups and users: `[admin]`, or `[edit]` for both
  # `edit` and `admin`. By default, they and `view` can only read them.
  aggregateEditTo: []
  # -- The groups that may read the operator's Lease, from which `quorate status` learns whether a status is current.
  leaseReaders: ["system:authenticated"]

# -- (bool) Refuse to delete an EtcdCluster with the label `quorate.dev/protected: "true"`, its namespace, its Helm release, the
# objects with the label `quorate.dev/protected-with: CLUSTER`, and the CRDs. By default, it is on unless the release has no
# other cluster-wide object, and it leaves out the CRDs if `crds.keep` is false.
deletionProtection: null

serviceAccount:
  # -- Create the ServiceAccount.
  create: true
  # -- The ServiceAccount's name. Defaults to the name of the release's objects, or to `default` if `create` is false.
  name: ""
  # -- Annotations for the ServiceAccount.
  annotations: {}

namespace:
  # -- Create the release's namespace, with the `restricted` Pod Security Standard. Use this with `helm template`. With
  # `helm install`, use `--create-namespace` instead.
  create: false

log:
  # -- The log format: `text`, or `json` for one JSON object per line.
  format: text
  # -- The log filter, in `RUST_LOG` syntax, such as `debug` or `info,kube=debug`. Defaults to the info level.
  level: ""

# -- Additional arguments for `quorate operator`, such as `[--workers=32]`.
extraArgs: []
# -- Additional environment variables for the operator's container, in the format of a container's `env`.
extraEnv: []

# -- The operator's resource requests and limits. It uses about 30 MiB, plus 11 MiB and 20m of CPU per 100 idle clusters. An outage of many members adds up to 55 MiB. Raise both above 300 clusters.
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 128Mi}

# -- Labels for all objects of the release, and for the operator's Lease.
commonLabels: {}
# -- Annotations for all objects of the release, and for the operator's Lease.
commonAnnotations: {}
# -- Labels for the operator's Pods.
podLabels: {}
# -- Annotations for the operator's Pods.
podAnnotations: {}

# -- The PriorityClass of the operator's Pods. Some providers reject `system-cluster-critical` outside `kube-system`.
priorityClassName: ""
# -- The node selector of the operator's Pods.
nodeSelector: {}
# -- The tolerations of the operator's Pods.
tolerations: []
# -- The affinity of the operator's Pods. By default, the replicas prefer different nodes.
affinity: {}
# -- Topology spread constraints for the operator's Pods. A constraint without a `labelSelector` selects those Pods.
topologySpreadConstraints: []

# -- The security context of the operator's Pods. The image runs as user 65532, unless OpenShift assigns another.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
# -- The security context of the operator's container.
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true

podDisruptionBudget:
  # -- Create a PodDisruptionBudget that keeps one replica available during node drains. Ignored with a single replica.
  enabled: true

networkPolicy:
  # -- Create a NetworkPolicy that admits only `metricsFrom` to the operator's Pods, which serve only metrics and health checks.
  enabled: false
  # -- The sources that may read the metrics, in the format of a NetworkPolicy's `from`. Empty means all sources.
  metricsFrom: []
  egress:
    # -- Restrict the operator's egress to DNS, the API server and the etcd members.
    enabled: false
    # -- The API server's ports. List the ports of both the `kubernetes` Service and its endpoints.
    apiServerPorts: [443, 6443]
    # -- Additional egress rules.
    extra: []

metrics:
  service:
    # -- Create a Service for the operator's metrics on port 9180.
    enabled: true
    # -- Annotations for the Service, for example for discovery without the Prometheus Operator.
    annotations: {}
  serviceMonitor:
    # -- Create a ServiceMonitor for the operator. Requires the Prometheus Operator and `metrics.service.enabled`.
    enabled: false
    # -- Labels for the ServiceMonitor, to match your Prometheus's selector.
    labels: {}
    # -- The scrape interval, such as `30s`. Defaults to your Prometheus's interval.
    interval: ""
    # -- The scrape timeout. Defaults to your Prometheus's timeout.
    scrapeTimeout: ""
    # -- Relabeling rules for the targets.
    relabelings: []
    # -- Relabeling rules for the scraped series.
    metricRelabelings: []
  podMonitor:
    # -- Create a PodMonitor for all etcd members, which adds the labels that the alerts and the dashboard need. Requires
    # the Prometheus Operator.
    enabled: false
    # -- Labels for the PodMonitor, to match your Prometheus's selector.
    labels: {}
    # -- The scrape interval, such as `30s`. Defaults to your Prometheus's interval.
    interval: ""
  prometheusRule:
    # -- Create a PrometheusRule with the alerts in `files/rules.yaml`. Requires the Prometheus Operator.
    enabled: false
    # -- Labels for the PrometheusRule, to match your Prometheus's selector.
    labels: {}
    # -- The age of the newest verified backup, in hours, above which `EtcdBackupTooOld` fires. Defaults to 26.
    backupMaxAgeHours:
    # -- The URL at which you browse Quorate's repository, such as `https://git.example.com/quorate/blob/main`. It turns
    # the `runbook_url` of each alert, a path in that repository, into a link.
    runbookBaseUrl: ""
  dashboard:
    # -- Create a ConfigMap with `files/dashboard.json`, which Grafana's sidecar discovers by its label.
    enabled: false
    # -- Labels for the dashboard's ConfigMap.
    labels: {grafana_dashboard: "1"}
    # -- Annotations for the dashboard's ConfigMap, for example to select a Grafana folder.
    annotations: {}

tests:
  # -- Create the Pod for `helm test`. The test lists EtcdClusters in all namespaces with the operator's ServiceAccount,
  # so it is omitted if `watchNamespaces` is set.
  enabled: true
