# Values of the chart etcd-cluster for the cluster and the user of ../kubernetes/production.yaml. Set the StorageClass, the bucket
# and the age recipient, create the Secret backup-keys (docs/reference/backup-stores.md), and run:
#
#   kubectl apply -n etcd-demo -f examples/helm/production-objects.yaml
#   helm install production charts/etcd-cluster -n etcd-demo -f examples/helm/production-values.yaml

# The anti-affinity rule below and the NetworkPolicy select the members by this name.
fullnameOverride: production
# Kubernetes refuses to delete the cluster, its namespace or this release while they have this label.
commonLabels: { quorate.dev/protected: "true" }
spec:
  # Tolerates two failed members, or one failure during a rolling update. Every write waits for three disks.
  size: 5
  # Pin the version, so that it does not depend on Quorate's default.
  version: 3.6.18
  # TLS is on by default. With authentication, each application can access only the keys of its EtcdUser.
  auth: { mode: Enabled }
  backup:
    # Use a bucket outside the cluster's failure domain.
    store: { url: s3://my-bucket/etcd, secretName: backup-keys }
    schedule: "0 3 * * *"
    keep: 14d
    continuous: true # enables point-in-time recovery
    compression: zstd
    encryption:
      # Replace this with the public key that `age-keygen -o key.txt` prints, and keep key.txt safe.
      recipients: [PUBLIC_KEY]
      includeCredentials: true # clients keep their certificates after a total loss
  # If this object is created again, the cluster returns from its PVCs, or else from its backups. On the first day it starts empty.
  bootstrap:
    adopt: true
    from:
      store: { url: s3://my-bucket/etcd, secretName: backup-keys }
      optional: true
      # Needed only for a restore: kubectl create secret generic backup-identity --from-file=key.txt
      identity: { secretName: backup-identity }
  storage:
    volumeClaimTemplate:
      spec:
        # Every write waits for this disk. Use a fast, expandable class that is local to the node or the zone.
        storageClassName: fast
        accessModes: [ReadWriteOncePod] # prevents a second Pod from mounting the volume
        resources: { requests: { storage: 15Gi } } # three times the quota for an upgrade, plus the WAL
  # Keep the PVCs when the cluster is deleted. This is the default.
  deletionPolicy: Retain
  etcd:
    quotaBackendBytes: 4294967296 # 4 GiB; EtcdDatabaseNearQuota fires at 80%
    # Compaction discards old revisions, which would otherwise fill the database.
    autoCompactionMode: periodic
    autoCompactionRetention: "8h"
  podTemplate:
    spec:
      # Under resource pressure, Kubernetes evicts other Pods before the members.
      priorityClassName: production-etcd
      containers:
        - name: etcd
          resources:
            # The memory holds a full database and the recent writes. A member that is starved of CPU causes elections.
            requests: { cpu: "2", memory: 8Gi }
            # Limit memory but not CPU, because CPU throttling has the same effect as a slow disk.
            limits: { memory: 8Gi }
      affinity:
        podAntiAffinity:
          # By default, one member per node is only a preference. This rule requires it, so provide five nodes and a spare.
          # zones.yaml shows the same for zones.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { quorate.dev/cluster: production } }
users:
  # One user for each application. With this name, its credentials are in the Secret app-etcd, which ../kubernetes/client.yaml mounts.
  app:
    name: app
    spec:
      access: [{ prefix: /app/, may: ReadWrite }]
