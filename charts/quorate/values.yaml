# The comments that begin with `# --` become the table of README.md (`make deploy`); values.schema.json refuses what is
# not here.

# -- How many copies of the operator run. One works; the others take over within seconds when it goes.
replicas: 2

image:
  # -- The image of the operator. The Pods of members get their guard from it too, so every namespace with clusters must
  # be able to pull it.
  repository: quorate
  # -- Its tag; without one, the appVersion of the chart.
  tag: ""
  # -- Its digest, `sha256:…`; counts instead of the tag.
  digest: ""
  # -- When the operator's own Pods pull it.
  pullPolicy: IfNotPresent

# -- Secrets to pull the operator's image with: `[{name: registry}]`. Members' Pods name theirs in `spec.podTemplate`.
imagePullSecrets: []

# -- Instead of the chart's name in names and labels.
nameOverride: ""
# -- The name of all objects, instead of one made from the release's name.
fullnameOverride: ""

# -- The namespaces whose EtcdClusters are looked after; none means all. With names, the operator gets a Role in each
# instead of a ClusterRole, and the namespaces have to be there.
watchNamespaces: []

# -- The domain of the Kubernetes cluster; without it, what the Pod's /etc/resolv.conf says.
clusterDomain: ""

# -- The Lease by which replicas agree on who works. Without a name here, it is called as all objects are, and one that the
# release has already stays.
leaseName: ""

crds:
  # -- Install the CustomResourceDefinitions, and bring them up to date on every upgrade.
  install: true
  # -- Keep them when the release is uninstalled. Without them, every EtcdCluster is deleted too.
  keep: true

rbac:
  # -- Make the roles and bindings. Without it, give the ServiceAccount the rights of this chart's `templates/rbac.yaml`.
  create: true
  # -- Let it read Nodes, PersistentVolumes and StorageClasses, which belong to no namespace. Without it, a volume that
  # went with its node is not found out about, and volumes do not grow.
  clusterReads: true

serviceAccount:
  # -- Make the ServiceAccount.
  create: true
  # -- Its name; without one, that of all objects, or `default` when it is not made.
  name: ""
  # -- Annotations on it.
  annotations: {}

namespace:
  # -- Make the release's namespace too, with Pod Security *restricted*; for `helm template`. Helm itself has
  # `--create-namespace`.
  create: false

log:
  # -- `text`, or `json` for one object a line.
  format: text
  # -- What is logged, in the form of `RUST_LOG`, for instance `debug` or `info,kube=debug`. Without it, all from info up.
  level: ""

# -- Further arguments of `quorate operator`, for instance `[--workers=32]`.
extraArgs: []
# -- Further environment variables of the container, as in a Pod.
extraEnv: []

# -- Requests and limits. One cluster takes 17 MiB, 300 take 39.
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 128Mi}

# -- Labels on all objects but the definitions and the test.
commonLabels: {}
# -- Annotations on all objects but the definitions and the test.
commonAnnotations: {}
# -- Labels on the operator's Pods.
podLabels: {}
# -- Annotations on the operator's Pods.
podAnnotations: {}

# -- The priority of the operator's Pods. Some providers refuse `system-cluster-critical` outside of kube-system.
priorityClassName: ""
# -- Where they may run.
nodeSelector: {}
# -- Which taints they tolerate.
tolerations: []
# -- Near or far from what; without it, replicas prefer different nodes.
affinity: {}
# -- How they spread. A constraint without a `labelSelector` gets that of the operator's Pods.
topologySpreadConstraints: []

# -- What the Pods run as. On OpenShift, set `runAsUser` and `runAsGroup` to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
# -- What the container may do.
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true

podDisruptionBudget:
  # -- Let drains of nodes leave one replica, if there are several.
  enabled: true

networkPolicy:
  # -- Let nobody but `metricsFrom` reach the operator's Pods, which only serve metrics and health.
  enabled: false
  # -- Who may read metrics, as `from` of a NetworkPolicy; none means everybody.
  metricsFrom: []
  egress:
    # -- Let the operator reach DNS, the API server and members, and nothing else.
    enabled: false
    # -- The ports of the API server: those of the Service and of its endpoints.
    apiServerPorts: [443, 6443]
    # -- Further rules.
    extra: []

metrics:
  service:
    # -- Make a Service for the metrics on port 9180.
    enabled: true
    # -- Annotations on it, for instance for discovery without the Prometheus Operator.
    annotations: {}
  serviceMonitor:
    # -- Make a ServiceMonitor; needs the Prometheus Operator, and the Service.
    enabled: false
    # -- Labels by which your Prometheus finds it.
    labels: {}
    # -- How often, for instance `30s`; without it, what your Prometheus does.
    interval: ""
    # -- How long an answer may take.
    scrapeTimeout: ""
    # -- Relabelings of targets.
    relabelings: []
    # -- Relabelings of series.
    metricRelabelings: []
  podMonitor:
    # -- Make a PodMonitor of all members, with the labels that alerts and dashboard go by; needs the Prometheus Operator.
    enabled: false
    # -- Labels by which your Prometheus finds it.
    labels: {}
    # -- How often, for instance `30s`; without it, what your Prometheus does.
    interval: ""
  prometheusRule:
    # -- Make a PrometheusRule of `files/rules.yaml`: the alerts.
    enabled: false
    # -- Labels by which your Prometheus finds it.
    labels: {}
    # -- From which age of a cluster's newest verified backup `EtcdBackupTooOld` fires; without it, 26.
    backupMaxAgeHours:
  dashboard:
    # -- Make a ConfigMap of `files/dashboard.json`, which Grafana's sidecar finds by its label.
    enabled: false
    # -- Labels of that ConfigMap.
    labels: {grafana_dashboard: "1"}
    # -- Annotations on it, for instance the folder.
    annotations: {}

tests:
  # -- Make the Pod of `helm test`. It asks the API server for all EtcdClusters with the operator's rights, so there is
  # none with `watchNamespaces`.
  enabled: true
