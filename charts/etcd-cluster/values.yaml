# `make deploy` generates the table in README.md from the comments that start with `# --`. values.schema.json rejects
# unknown values. The CRDs validate `spec` and each user's `spec`.

# -- Create the cluster. Setting this to false on an existing release deletes the cluster, as `helm uninstall` does.
enabled: true

# -- The cluster's name, at most 40 characters. Defaults to the release name, or to `RELEASE-ALIAS` in a subchart.
# Changing the name deletes the cluster and creates an empty one.
fullnameOverride: ""

# -- The spec of the EtcdCluster, passed through unchanged.
spec:
  size: 3

# -- The EtcdUsers, by a key of your choice. Each has a `spec`, which is passed through and needs no `cluster`, and
# optionally `name` (default: `CLUSTER-KEY`) and `enabled`. Requires `spec.auth.mode`.
users: {}

backupVolume:
  # -- Create the PVC `CLUSTER-backups`, and use it as `spec.backup.store`, and for a `spec.bootstrap.from` that
  # names no store. Requires `spec.backup.schedule`. The chart never deletes this PVC.
  enabled: false
  # -- The size of the PVC.
  size: 10Gi
  # -- The StorageClass of the PVC. Defaults to the default StorageClass.
  storageClassName: ""
  # -- The access modes of the PVC.
  accessModes: [ReadWriteOnce]

metrics:
  podMonitor:
    # -- Create a PodMonitor for this cluster's members. Requires the Prometheus Operator. Leave it disabled if the
    # operator's chart has `metrics.podMonitor.enabled`, which covers all clusters.
    enabled: false
    # -- Labels for the PodMonitor, to match your Prometheus's selector.
    labels: {}
    # -- The scrape interval, such as `30s`. Defaults to your Prometheus's interval.
    interval: ""
    # -- The scrape timeout. Defaults to your Prometheus's timeout.
    scrapeTimeout: ""
    # -- Additional relabeling rules for the targets.
    relabelings: []
    # -- Relabeling rules for the scraped series.
    metricRelabelings: []

# -- Labels for the chart's objects. For the others, use `spec.commonMetadata`. The label
# `quorate.dev/protected: "true"` protects the cluster and its release.
commonLabels: {}
# -- Annotations for the chart's objects. For the others, use `spec.commonMetadata`.
commonAnnotations: {}
